import type { DeliveryTerms } from '../../../queues/index.js';
import { AmqpError } from '../../codec/reply.js';
import { EMPTY_TABLE, type FieldTable, type FieldValue, textOf } from '../../codec/table.js';
import { sameTable, sameValue } from '../routing/header-match.js';

/** Values of `x-overflow`, which sets the behaviour when a queue reaches its length limit. */
const OVERFLOWS = ['drop-head', 'reject-publish', 'reject-publish-dlx'] as const;
export type QueueOverflow = (typeof OVERFLOWS)[number];

const MAX_PRIORITY = 255;
/** Maximum TTL or expiry in milliseconds (ten years), the same as in RabbitMQ. */
const MAX_TIME = 315_360_000_000;

/** RabbitMQ's names for the field types, used in error messages. */
const typeNames: Readonly<Record<FieldValue['type'], string>> = {
  S: 'longstr',
  x: 'binary',
  t: 'bool',
  V: 'void',
  F: 'table',
  A: 'array',
  b: 'byte',
  B: 'unsignedbyte',
  s: 'short',
  u: 'unsignedshort',
  I: 'signedint',
  i: 'unsignedint',
  l: 'long',
  L: 'long',
  T: 'timestamp',
  f: 'float',
  d: 'double',
  D: 'decimal',
};

type ArgumentFault = string | undefined;
type ArgumentCheck = (value: FieldValue, args: FieldTable) => ArgumentFault;

const isInteger = ({ type }: FieldValue) => 'bBsuIilL'.includes(type);
const integer: ArgumentCheck = (field) =>
  isInteger(field) ? undefined : `expected integer, got ${typeNames[field.type]}`;
const count: ArgumentCheck = (field, args) =>
  integer(field, args) ?? (Number(field.value) < 0 ? `{value_negative,${field.value}}` : undefined);
const flag: ArgumentCheck = ({ type }) => (type === 't' ? undefined : `{unacceptable_type,${typeNames[type]}}`);
const time: ArgumentCheck = (field, args) =>
  count(field, args) ?? (Number(field.value) > MAX_TIME ? `{value_too_large,${field.value}}` : undefined);
const text: ArgumentCheck = ({ type }) => (type === 'S' ? undefined : `{unacceptable_type,${typeNames[type]}}`);
const oneOf =
  (...known: readonly (string | number)[]): ArgumentCheck =>
  ({ type, value }) =>
    known.some((each) => each === value) ? undefined : `unsupported value '${type === 'F' ? 'table' : value}'`;

type ArgumentChecks = ReadonlyMap<string, ArgumentCheck>;

/** Validators for the arguments of both queue types. Arguments that RabbitMQ does not know are ignored. */
const commonChecks: ArgumentChecks = new Map<string, ArgumentCheck>([
  ['x-expires', (field, args) => time(field, args) ?? (Number(field.value) === 0 ? '{value_zero,0}' : undefined)],
  ['x-message-ttl', time],
  ['x-max-length', count],
  ['x-max-length-bytes', count],
  ['x-overflow', oneOf(...OVERFLOWS)],
  ['x-dead-letter-exchange', text],
  [
    'x-dead-letter-routing-key',
    (field, args) =>
      text(field, args) ?? (args.has('x-dead-letter-exchange') ? undefined : 'routing_key_but_no_dlx_defined'),
  ],
  ['x-queue-type', oneOf('classic', 'quorum')],
  ['x-single-active-consumer', flag],
]);

const classicChecks: ArgumentChecks = new Map<string, ArgumentCheck>([
  ...commonChecks,
  [
    'x-max-priority',
    (field, args) =>
      count(field, args) ?? (Number(field.value) > MAX_PRIORITY ? `{max_value_exceeded,${field.value}}` : undefined),
  ],
  ['x-queue-mode', oneOf('default', 'lazy')],
  ['x-queue-version', (field, args) => integer(field, args) ?? oneOf(1, 2)(field, args)],
  // This argument selects a node in a RabbitMQ cluster, and RabbitMQ accepts any value.
  ['x-queue-master-locator', () => undefined],
]);

const quorumChecks: ArgumentChecks = new Map<string, ArgumentCheck>([
  ...commonChecks,
  // A negative limit means no limit.
  ['x-delivery-limit', integer],
  ['x-dead-letter-strategy', oneOf('at-most-once', 'at-least-once')],
  // The remaining arguments place replicas and size RabbitMQ's cache, and have no effect here.
  ['x-max-in-memory-bytes', count],
  ['x-max-in-memory-length', count],
  ['x-queue-leader-locator', oneOf('client-local', 'balanced', 'random', 'least-leaders')],
  ['x-quorum-initial-group-size', count],
]);

export const isQueueArgument = (name: string): boolean => classicChecks.has(name) || quorumChecks.has(name);

const streamArguments = ['x-initial-cluster-size', 'x-max-age', 'x-stream-max-segment-size-bytes'];

/** The arguments that a queue type or a consumer accepts, and those that belong to another queue type. */
interface ArgumentRules {
  readonly checks: ArgumentChecks;
  readonly rejected: readonly string[];
}

function rulesOf(checks: ArgumentChecks, other: ArgumentChecks): ArgumentRules {
  return { checks, rejected: [...other.keys(), ...streamArguments].filter((name) => !checks.has(name)).sort() };
}

export type QueueType = 'classic' | 'quorum';
const queueRules = { classic: rulesOf(classicChecks, quorumChecks), quorum: rulesOf(quorumChecks, classicChecks) };

function typeOf(table: FieldTable): QueueType {
  return table.get('x-queue-type')?.value === 'quorum' ? 'quorum' : 'classic';
}

const consumerChecks: ArgumentChecks = new Map([
  ['x-priority', integer],
  ['x-cancel-on-ha-failover', flag],
]);

/** @throws AmqpError PRECONDITION_FAILED */
function validate(table: FieldTable, queue: string, type: QueueType, { checks, rejected }: ArgumentRules): void {
  for (const [name, check] of checks) {
    const field = table.get(name);
    const fault = field && check(field, table);
    if (fault !== undefined) throw new AmqpError('PRECONDITION_FAILED', `invalid arg '${name}' for ${queue}: ${fault}`);
  }
  const name = rejected.find((each) => table.has(each));
  if (name === undefined) return;
  throw new AmqpError('PRECONDITION_FAILED', `invalid arg '${name}' for ${queue} of queue type rabbit_${type}_queue`);
}

/**
 * Validates the arguments of `basic.consume` and returns the consumer's priority.
 * @param queue Description of the queue for error messages.
 * @throws AmqpError PRECONDITION_FAILED
 */
export function consumerPriority(table: FieldTable, queue: string, type: QueueType): number {
  validate(table, queue, type, { checks: consumerChecks, rejected: ['x-stream-offset'] });
  return Number(table.get('x-priority')?.value ?? 0);
}

/**
 * Arguments for which the lower value applies if both the queue and a policy set them. For other arguments, the queue's
 * value wins.
 */
const limitArguments: ReadonlySet<string> = new Set([
  'x-expires',
  'x-message-ttl',
  'x-max-length',
  'x-max-length-bytes',
  'x-delivery-limit',
]);

/** Whether an operator policy's value of an argument replaces a user policy's value. */
export function overrides(name: string, operator: FieldValue, user: FieldValue): boolean {
  return !limitArguments.has(name) || limitOf(operator) < limitOf(user);
}

/** A negative value means no limit. */
function limitOf({ value }: FieldValue): number {
  return Number(value) < 0 ? Number.POSITIVE_INFINITY : Number(value);
}

/** Validates a queue argument set by a policy. Returns an error message, or undefined if the value is valid. */
export function argumentError(name: string, field: FieldValue): string | undefined {
  // Validate a policy's dead letter routing key as if a dead letter exchange were set too, because the queue's own
  // arguments may supply the exchange.
  const args = name === 'x-dead-letter-routing-key' ? new Map([['x-dead-letter-exchange', field]]) : EMPTY_TABLE;
  return (classicChecks.get(name) ?? quorumChecks.get(name))?.(field, args);
}

/** The effective arguments of a queue, combined from `queue.declare` and policies. Durations are in milliseconds. */
export class QueueArguments {
  /** Shared by all queues that are declared without arguments. */
  private static readonly none = new QueueArguments(EMPTY_TABLE, EMPTY_TABLE);
  readonly expires: number | undefined = undefined;
  readonly messageTtl: number | undefined = undefined;
  readonly maxLength: number | undefined = undefined;
  readonly maxLengthBytes: number | undefined = undefined;
  readonly overflow: QueueOverflow;
  readonly deadLetterExchange: string | undefined = undefined;
  readonly deadLetterRoutingKey: string | undefined = undefined;
  /** Highest message priority, or 0 if the queue does not support priorities. */
  readonly maxPriority: number;
  readonly singleActiveConsumer: boolean;
  readonly type: QueueType;
  /** Number of redeliveries after which a message is dead-lettered. Infinity if there is no limit. */
  readonly deliveryLimit: number;
  /** Whether a dead letter stays in the queue until every destination has stored it. */
  readonly deadLettersAtLeastOnce: boolean;

  private constructor(
    /** The arguments given in `queue.declare`. */
    readonly table: FieldTable,
    /** The effective policy definition, keyed by argument name without the `x-` prefix. */
    readonly policy: FieldTable,
  ) {
    const number = (name: string) => {
      const fields = [table.get(name), policy.get(name.slice(2))].filter((field) => field !== undefined);
      return fields.length === 0 ? undefined : Math.min(...fields.map(limitOf));
    };
    const string = (name: string) => textOf(table.get(name) ?? policy.get(name.slice(2)));
    this.expires = number('x-expires');
    this.messageTtl = number('x-message-ttl');
    this.maxLength = number('x-max-length');
    this.maxLengthBytes = number('x-max-length-bytes');
    this.type = typeOf(table);
    const isQuorum = this.type === 'quorum';
    const overflow = (string('x-overflow') as QueueOverflow | undefined) ?? 'drop-head';
    // RabbitMQ's quorum queues accept `reject-publish-dlx`, but treat it as `drop-head`.
    this.overflow = isQuorum && overflow === 'reject-publish-dlx' ? 'drop-head' : overflow;
    this.deliveryLimit = (isQuorum ? number('x-delivery-limit') : undefined) ?? Number.POSITIVE_INFINITY;
    // As in RabbitMQ, the strategy needs `reject-publish`, because `drop-head` could not free any room.
    this.deadLettersAtLeastOnce =
      isQuorum && overflow === 'reject-publish' && string('x-dead-letter-strategy') === 'at-least-once';
    this.deadLetterExchange = string('x-dead-letter-exchange');
    this.deadLetterRoutingKey = string('x-dead-letter-routing-key');
    this.maxPriority = number('x-max-priority') ?? 0;
    this.singleActiveConsumer = table.get('x-single-active-consumer')?.value === true;
  }

  /**
   * Validates declared arguments.
   * @param queue Description of the queue for error messages.
   * @throws AmqpError PRECONDITION_FAILED
   */
  static read(table: FieldTable, queue: string): QueueArguments {
    validate(table, queue, typeOf(table), queueRules[typeOf(table)]);
    return QueueArguments.stored(table);
  }

  /** Reads stored arguments without validating them, because an earlier release may have accepted more. */
  static stored(table: FieldTable): QueueArguments {
    return table.size === 0 ? QueueArguments.none : new QueueArguments(table, EMPTY_TABLE);
  }

  /** Returns the value of a delivery's `x-delivery-count` header, or 0 if the delivery has no such header. */
  deliveryCount({ delivery, redelivered }: DeliveryTerms): number {
    // After a crash, a message may have been delivered although no attempt was recorded.
    return redelivered && this.type === 'quorum' ? Math.max(1, delivery - 1) : 0;
  }

  /** Returns the same declared arguments combined with a different policy definition. */
  under(policy: FieldTable): QueueArguments {
    return sameTable(this.policy, policy) ? this : new QueueArguments(this.table, policy);
  }

  /**
   * Checks that a redeclaration has the same values for all supported arguments.
   * @throws AmqpError PRECONDITION_FAILED
   */
  checkSame(given: FieldTable, queue: string): void {
    for (const name of queueRules[this.type].checks.keys())
      checkSameArgument(name, this.table.get(name), given.get(name), queue);
  }
}

/** @throws AmqpError PRECONDITION_FAILED */
export function checkSameArgument(
  name: string,
  current: FieldValue | undefined,
  given: FieldValue | undefined,
  place: string,
): void {
  if (current === given) return;
  if (current && given && isInteger(current) === isInteger(given) && sameValue(current, given)) return;
  // A missing `x-queue-type` is equivalent to "classic".
  if (name === 'x-queue-type' && (current ?? given)?.value === 'classic' && !(current && given)) return;
  const both = current !== undefined && given !== undefined;
  throw inequivalent(name, shown(current, both), shown(given, both), place);
}

export function inequivalent(name: string, current: string, given: string, place: string): AmqpError {
  const text = `inequivalent arg '${name}' for ${place}: received ${given} but current is ${current}`;
  return new AmqpError('PRECONDITION_FAILED', text);
}

function shown(field: FieldValue | undefined, short: boolean): string {
  if (field === undefined) return 'none';
  const { type } = field;
  const value = type === 'F' || type === 'A' ? typeNames[type] : String(field.value);
  return short ? `'${value}'` : `the value '${value}' of type '${typeNames[type]}'`;
}
