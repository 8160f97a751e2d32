import type { TrunklineError } from '@trunkline/proto';

/**
 * Options of a queue. Durations are in ms, and 0 always means no limit.
 * @internal
 */
export interface QueueOptions {
  /** Where messages are stored. Messages in `memory` are lost when the process exits. */
  readonly storage: 'memory' | 'disk';
  readonly maxMessages: number;
  readonly maxBytes: number;
  readonly maxAge: number;
  /** How long to retain messages that all groups have consumed, for groups created later. */
  readonly retain: number;
  /** Time after which an undelivered message expires and is dead-lettered. A message can set a shorter TTL. */
  readonly messageTtl?: number;
  /** The policy for a publish that would exceed `maxMessages` or `maxBytes`. */
  readonly full: 'dropOldest' | 'refuse';
  /** Time after which an unacknowledged message is redelivered. */
  readonly ackTimeout: number;
  /** When a message is redelivered after a Trunkline consumer has failed to process it. */
  readonly retry?: RetryPolicy;
  /** Number of failed delivery attempts after which a message is dead-lettered. */
  readonly maxDeliveries: number;
  /** Service code of the dead letter queue. If 0, dead letters are dropped. */
  readonly deadLetter: number;
  /** For how long, and up to which number, the queue remembers message IDs to detect duplicates. */
  readonly deduplication?: { readonly window: number; readonly maxIds: number };
  /** Maximum size of a message including its header, in bytes. */
  readonly maxMessage: number;
}

/** Exponential backoff. Delays are in ms. */
export interface Backoff {
  /** Number of retries that have no delay. */
  readonly immediateRetries: number;
  readonly initialDelay: number;
  readonly factor: number;
  readonly maxDelay: number;
  /** Fraction by which the delays of different messages vary, from 0 to 1. */
  readonly jitter: number;
}

export type RetryPolicy = Backoff | 'immediate';

/** Name of the consumer group that all AMQP consumers of a queue share. Trunkline consumers can join the group too. */
export const AMQP_GROUP = 'amqp';

/** @internal */
export const MIB = 1024 * 1024;
/** @internal */
export const queueDefaults: Required<QueueOptions> = {
  storage: 'disk',
  maxMessages: 0,
  maxBytes: 256 * MIB,
  maxAge: 0,
  retain: 0,
  messageTtl: 0,
  full: 'refuse',
  ackTimeout: 30_000,
  retry: { immediateRetries: 2, initialDelay: 100, factor: 2, maxDelay: 30_000, jitter: 0.2 },
  maxDeliveries: 0,
  deadLetter: 0,
  deduplication: { window: 600_000, maxIds: 100_000 },
  maxMessage: 50 * MIB,
};

/**
 * The compiled filter of a consumer group.
 * @internal
 */
export interface MessageFilter {
  readonly text: string;
  /** Whether the message at offset `at` passes the filter. Never throws. */
  matches(bytes: Uint8Array, at: number): boolean;
  /** The compile error of a stored filter that is no longer valid. Consumers cannot join a group with such a filter. */
  readonly broken?: TrunklineError;
}

/**
 * The start position of a new consumer group.
 * @internal
 */
export type GroupStart = 'earliest' | 'latest' | { readonly after: number };
