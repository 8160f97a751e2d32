import { TrunklineError } from '@trunkline/proto';
import { type QueueOptions, type QueueSettings, queueDefaults, queueScheduling } from '../options/tables/queues.js';
import type { Range } from './ranges.js';
import { type QueueRecord, RECORD_VERSION, upgradeRecord } from './storage/upgrade.js';

/** The virtual host and name under which AMQP clients address a queue. */
export interface QueueName {
  readonly vhost: string;
  readonly name: string;
}

export interface QueueDeclaration {
  /** The service code that addresses the queue. */
  readonly code: number;
  /** Display name used in logs and admin views. */
  readonly name: string;
  readonly options: QueueSettings;
  /** The queue's AMQP name. If omitted, the queue can be addressed only by its code. */
  readonly amqp?: QueueName | undefined;
}

/**
 * The origin of a queue: the configuration file, a run-time declaration by an operator or AMQP client, or the dispatcher
 * for an automatic dead letter queue.
 */
export type DeclaredBy = 'configuration' | 'admin' | 'amqp' | 'dispatcher';

/** The queue metadata that is stored alongside the declaration. */
export interface QueueState {
  readonly last: number;
  readonly floor: number;
  /**
   * Messages removed from the middle of the queue. Only store formats 1 and 2 use this field. Later formats use
   * separate records.
   */
  readonly removed: readonly Range[];
  /** Total size of the messages that were deleted from the middle of the queue, in bytes. */
  readonly freed?: number;
  /** Number of messages that an operator has removed, purged with a filter or redriven. */
  readonly withdrawn?: number;
  /** Whether the queue was missing from the last configuration. */
  readonly orphaned?: boolean;
}

const OPTION_NAMES = Object.keys({ ...queueDefaults, ...queueScheduling }) as (keyof QueueSettings)[];
const DEFAULTS: QueueSettings = queueDefaults;

function isSameOption(one: unknown, other: unknown): boolean {
  return one === other || (typeof one === 'object' && JSON.stringify(one) === JSON.stringify(other));
}

function unlessDefault(options: QueueOptions, name: keyof QueueOptions): unknown {
  return isSameOption(options[name], queueDefaults[name]) ? undefined : options[name];
}

/** The policy of a record without `retry`. Releases before 2.0 omitted it, because it was their default. */
const OMITTED_RETRY = { immediateRetries: 2, initialDelay: 100, factor: 2, maxDelay: 30_000, jitter: 0.2 };

function withStoredRetry(options: QueueSettings): QueueSettings {
  const { retry = OMITTED_RETRY } = options;
  return { ...options, retry: isSameOption(retry, DEFAULTS.retry) ? DEFAULTS.retry : retry };
}

/** The result of the latest `withDefaults` call. */
let latestOptions = DEFAULTS;

/** Applies the defaults. Consecutive queues with equal options, such as most AMQP queues, share one object. */
function withDefaults(options: QueueDeclaration['options']): QueueSettings {
  const isSame = OPTION_NAMES.every((name) => (options[name] ?? DEFAULTS[name]) === latestOptions[name]);
  if (!isSame) latestOptions = { ...queueDefaults, ...options };
  return latestOptions;
}

const heads = new WeakMap<Declaration, string>();
const encoder = new TextEncoder();
const decoder = new TextDecoder('utf-8', { fatal: true });

/** A queue's declaration with defaults applied, and the codec for the queue's metadata record. */
export class Declaration implements QueueDeclaration {
  readonly code: number;
  readonly name: string;
  readonly options: QueueSettings;
  readonly amqp: QueueName | undefined = undefined;

  constructor(
    { code, name, options, amqp }: QueueDeclaration,
    readonly by: DeclaredBy,
  ) {
    this.code = code;
    this.name = name;
    this.amqp = amqp;
    this.options = withDefaults(options);
  }

  equals(other: Declaration): boolean {
    const { options } = this;
    if (this.name !== other.name || this.by !== other.by || !this.hasSameName(other)) return false;
    return OPTION_NAMES.every((key) => isSameOption(options[key], other.options[key]));
  }

  /** Whether AMQP clients can consume from the queue. */
  get servesAmqp(): boolean {
    return this.by === 'amqp' || this.amqp !== undefined;
  }

  /** Whether both declarations have the same AMQP virtual host and name. */
  hasSameName({ amqp }: QueueDeclaration): boolean {
    return this.amqp?.vhost === amqp?.vhost && this.amqp?.name === amqp?.name;
  }

  encode(
    { last, floor, freed = 0, withdrawn = 0 }: Omit<QueueState, 'removed'> & { readonly removed?: Iterable<Range> },
    orphaned = false,
  ): Uint8Array {
    const head = heads.get(this) ?? this.encodeHead();
    // The record of a queue that is being consumed changes with nearly every commit.
    if (floor > 0) heads.set(this, head);
    const optional = `${withdrawn > 0 ? `,"withdrawn":${withdrawn}` : ''}${orphaned ? ',"orphaned":true' : ''}`;
    return encoder.encode(`${head},"last":${last},"floor":${floor},"freed":${freed}${optional}}`);
  }

  /** Returns the constant part of the record: a JSON object without its closing brace. */
  private encodeHead(): string {
    const { code, name, amqp, options, by } = this;
    // Omit a default `groups` and `deduplication`, because this record is rewritten whenever messages are deleted.
    const stored = {
      ...options,
      groups: unlessDefault(options, 'groups'),
      deduplication: unlessDefault(options, 'deduplication'),
    };
    return JSON.stringify({ version: RECORD_VERSION, code, name, amqp, by, options: stored }).slice(0, -1);
  }

  /**
   * Decodes a queue's metadata record. An `outdated` record is of an earlier store format, and must be written again.
   * @param lastStored The last sequence number in the queue's chunks.
   * @throws TrunklineError STORE_DAMAGED if the record is malformed.
   */
  static decode(bytes: Uint8Array, lastStored = 0): { declaration: Declaration; state: QueueState; outdated: boolean } {
    try {
      const stored: QueueRecord = JSON.parse(decoder.decode(bytes));
      if (![stored.code, stored.last, stored.floor].every(Number.isInteger))
        throw new Error('code, last and floor must be integers');
      const outdated = stored.version < RECORD_VERSION;
      const record = outdated ? upgradeRecord(stored, Math.max(stored.last, lastStored)) : stored;
      const { code, name, amqp, by, options, last, floor, removed = [], freed = 0, withdrawn = 0, orphaned } = record;
      const declaration = new Declaration({ code, name, options: withStoredRetry(options), amqp }, by);
      const optional = { ...(withdrawn > 0 && { withdrawn }), ...(orphaned === true && { orphaned }) };
      return { declaration, state: { last, floor, removed, freed, ...optional }, outdated };
    } catch (cause) {
      throw new TrunklineError('STORE_DAMAGED', 'the record of a queue cannot be read', { cause });
    }
  }
}
