import type { Random } from '@trunkline/proto/internal';
import { AmqpError } from '../codec/reply.js';
import { canonicalText, fitsShortString, MAX_SHORT } from '../codec/text.js';
import type { AmqpDrain } from './drain.js';
import type { PermissionCheck, VirtualHostRight } from './ports.js';

const LETTERS = 'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_';

/** Prefix of the queue names that the server generates. Clients cannot declare names with it. */
export const GENERATED_PREFIX = 'amq.gen-';

export type NamedKind = 'queue' | 'exchange';

/** An AMQP connection that can own exclusive queues. */
export interface QueueOwner {
  readonly currentDrain?: AmqpDrain | undefined;
  readonly owned: Set<{ readonly name: string }>;
}

/** The user that performs a broker operation, with its permissions. */
export interface BrokerUser {
  /** Authenticated name of the user. */
  readonly name: string;
  /** The user's connection, which owns the exclusive queues that the user declares. */
  readonly connection: QueueOwner | undefined;
  /** Permission check. If undefined, the user has all permissions. */
  readonly allows?: PermissionCheck | undefined;
}

/** An ACCESS_REFUSED error that the user's role causes, as opposed to a reserved name, for example. */
export class PermissionError extends AmqpError {
  constructor(text: string) {
    super('ACCESS_REFUSED', text);
  }
}

/** @throws PermissionError */
export function checkRight(
  { name: user, allows }: BrokerUser,
  vhost: string,
  right: VirtualHostRight,
  [kind, given]: readonly [kind: NamedKind, name: string],
): void {
  const name = given === '' ? 'amq.default' : given;
  if (allows === undefined || allows(right, name, kind)) return;
  throw new PermissionError(`${right} access to ${describeResource(kind, name, vhost)} refused for user '${user}'`);
}

/** Built-in user with all permissions, used for declarations that the configuration or an earlier check authorizes. */
export const OPERATOR: BrokerUser = Object.freeze({ name: '', connection: undefined });

/** Describes a queue or exchange for an error message. Uses RabbitMQ's wording, because some clients parse the text. */
export function describeResource(kind: NamedKind, name: string, vhost: string): string {
  return `${kind} '${name}' in vhost '${vhost}'`;
}

/**
 * Removes CR and LF from a name, as RabbitMQ does.
 * @throws AmqpError PRECONDITION_FAILED if the name is too long or is not valid UTF-8.
 */
export function cleanName(name: string): string {
  if (!name.isWellFormed()) throw new AmqpError('PRECONDITION_FAILED', 'a name must be valid UTF-8');
  return shortString(/[\r\n]/.test(name) ? name.replace(/[\r\n]/g, '') : name, 'a name');
}

/**
 * Validates a string that will be stored or sent as an AMQP short string. Only strings from HTTP requests, admin
 * actions and the configuration can be too long.
 * @param what Description of the string for the error message.
 * @throws AmqpError PRECONDITION_FAILED
 */
export function shortString(text: string, what: string): string {
  if (fitsShortString(text)) return canonicalText(text);
  throw new AmqpError('PRECONDITION_FAILED', `${what} must not be longer than ${MAX_SHORT} bytes`);
}

/** @throws AmqpError ACCESS_REFUSED */
export function checkReserved(kind: NamedKind, name: string): void {
  if (!name.startsWith('amq.')) return;
  throw new AmqpError('ACCESS_REFUSED', `${kind} name '${name}' contains reserved prefix 'amq.*'`);
}

/** Generates an unguessable name with the given prefix. */
export function randomName(prefix: string, random: Random): string {
  const letters = Array.from(random.bytes(22), (byte) => LETTERS[byte & 63]);
  return `${prefix}${letters.join('')}`;
}
