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

/** Validators for the supported queue arguments. Arguments that RabbitMQ does not know are ignored. */
const checks: ReadonlyMap<string, ArgumentCheck> = new Map<string, ArgumentCheck>([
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
  [
    'x-max-priority',
    (field, args) =>
      count(field, args) ?? (Number(field.value) > MAX_PRIORITY ? `{max_value_exceeded,${field.value}}` : undefined),
  ],
  ['x-queue-type', oneOf('classic')],
  ['x-queue-mode', oneOf('default', 'lazy')],
  ['x-queue-version', (field, args) => integer(field, args) ?? oneOf(1, 2)(field, args)],
  ['x-single-active-consumer', flag],
  // This argument selects a node in a RabbitMQ cluster, and RabbitMQ accepts any value.
  ['x-queue-master-locator', () => undefined],
]);

/** Arguments of quorum queues and streams. They would have no effect, so RabbitMQ rejects them for a classic queue. */
const forOtherQueueTypes: readonly string[] = [
  'x-dead-letter-strategy',
  'x-delivery-limit',
  'x-initial-cluster-size',
  'x-max-age',
  'x-max-in-memory-bytes',
  'x-max-in-memory-length',
  'x-queue-leader-locator',
  'x-quorum-initial-group-size',
  'x-stream-max-segment-size-bytes',
];

const consumerChecks: ReadonlyMap<string, ArgumentCheck> = new Map([
  ['x-priority', integer],
  ['x-cancel-on-ha-failover', flag],
]);

/** @throws AmqpError PRECONDITION_FAILED */
function validate(table: FieldTable, queue: string, known: typeof checks, rejected: readonly string[]): void {
  for (const [name, check] of known) {
    const field = table.get(name);
    const fault = field && check(field, table);
    if (fault !== undefined) throw new AmqpError('PRECONDITION_FAILED', `invalid arg '${name}' for ${queue}: ${fault}`);
  }
  const name = rejected.find((each) => table.has(each));
  if (name === undefined) return;
  throw new AmqpError('PRECONDITION_FAILED', `invalid arg '${name}' for ${queue} of queue type rabbit_classic_queue`);
}

/**
 * Validates the arguments of `basic.consume` and returns the consumer's priority.
 * @param queue Description of the queue for error messages.
 * @throws AmqpError PRECONDITION_FAILED
 */
export function consumerPriority(table: FieldTable, queue: string): number {
  validate(table, queue, consumerChecks, ['x-stream-offset']);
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
]);

export function lowerValueWins(name: string): boolean {
  return limitArguments.has(name);
}

/** Validates a queue argument set by a policy. Returns an error message, or undefined if the value is valid. */
export function argumentError(name: string, field: FieldValue): string | undefined {
  // Validate a policy's dead letter routing key as if a dead letter exchange were set too, because the queue's own
  // arguments may supply the exchange.
  const args = name === 'x-dead-letter-routing-key' ? new Map([['x-dead-letter-exchange', field]]) : EMPTY_TABLE;
  return checks.get(name)?.(field, args);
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

  private constructor(
    /** The arguments given in `queue.declare`. */
    readonly table: FieldTable,
    /** The effective policy definition, keyed by argument name without the `x-` prefix. */
    readonly policy: FieldTable,
  ) {
    const given = (name: string) => policy.get(name.slice(2))?.value;
    const number = (name: string) => {
      const values = [table.get(name)?.value, given(name)].filter((value) => value !== undefined);
      return values.length === 0 ? undefined : Math.min(...values.map(Number));
    };
    const string = (name: string) => textOf(table.get(name) ?? policy.get(name.slice(2)));
    this.expires = number('x-expires');
    this.messageTtl = number('x-message-ttl');
    this.maxLength = number('x-max-length');
    this.maxLengthBytes = number('x-max-length-bytes');
    this.overflow = (string('x-overflow') as QueueOverflow | undefined) ?? 'drop-head';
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
    validate(table, queue, checks, forOtherQueueTypes);
    return QueueArguments.stored(table);
  }

  /** Reads stored arguments without validating them, because an earlier release may have accepted more. */
  static stored(table: FieldTable): QueueArguments {
    return table.size === 0 ? QueueArguments.none : new QueueArguments(table, EMPTY_TABLE);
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
    for (const name of checks.keys()) checkSameArgument(name, this.table.get(name), given.get(name), queue);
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
