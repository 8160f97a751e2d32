import type { TrunklineError } from '@trunkline/proto';

/**
 * Options of a queue. Times are milliseconds; 0 means "no bound" or "never" everywhere.
 * @internal
 */
export interface QueueOptions {
  /** Messages of a queue in `memory` end with the process; those on `disk` are in the store. */
  readonly storage: 'memory' | 'disk';
  readonly maxMessages: number;
  readonly maxBytes: number;
  readonly maxAge: number;
  /** Messages that every group has consumed are kept for so long, for groups that come later. */
  readonly retain: number;
  /** Older messages are delivered no more: they are dead letters. A message may have a shorter time of its own. */
  readonly messageTtl?: number;
  /** What happens to a publish over `maxMessages` or `maxBytes`. */
  readonly full: 'dropOldest' | 'refuse';
  /** A message that is not acknowledged in this time is delivered again. */
  readonly ackTimeout: number;
  /** After so many deliveries without an acknowledgement a message becomes a dead letter. */
  readonly maxDeliveries: number;
  /** Service code of the dead letter queue. Without one, dead letters are dropped. */
  readonly deadLetter: number;
  /** Largest message with header, bytes. */
  readonly maxMessage: number;
}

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
  maxDeliveries: 0,
  deadLetter: 0,
  maxMessage: 50 * MIB,
};

/**
 * A group's filter.
 * @internal
 */
export interface MessageFilter {
  readonly text: string;
  /** Never throws. */
  matches(bytes: Uint8Array, at: number): boolean;
  /** Why a stored filter does not compile. No consumer may join a group that has it. */
  readonly broken?: TrunklineError;
}

/**
 * Where a new group begins.
 * @internal
 */
export type GroupStart = 'earliest' | 'latest' | { readonly after: number };
