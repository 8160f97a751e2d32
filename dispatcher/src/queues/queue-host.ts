import type { Clock, Log, Timers } from '@trunkline/proto/internal';
import type { FailureName } from '../core/failure-causes.js';
import type { Destination, MemoryBudget } from '../memory/budget.js';
import type { MessageFilter } from '../options/tables/queues.js';
import type { Group } from './groups/group.js';
import type { Confirm, Publisher, PublishRefusal } from './publish/publisher.js';
import type { Queue } from './queue.js';
import type { Store } from './storage/store.js';
import type { NativeReader } from './storage/stored-message.js';

/** The services that the queue engine provides to each queue. */
export interface QueueHost {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly log: Log;
  readonly memory: MemoryBudget;
  readonly store: Store | undefined;
  /** Identifies the latest restore from a backup, after which sequence numbers are reused. Empty without one. */
  readonly restoreId: Uint8Array;
  readonly readNative: NativeReader | undefined;
  /** Whether the queues have been read from the store, and must not deliver or expire anything yet. */
  readonly isRestoring: boolean;
  /** Reports an exception from a callback, so that the caller can continue with its other work. */
  fault(error: unknown): void;
  /** Notes rejected or lost messages for the problem list and the metrics. */
  noteFailure(cause: FailureName, queue: Queue, count: number, detail?: string): void;
  /** Logs unprocessed messages that a queue, or one of its groups, has lost without a dead letter. See `DeletionLog`. */
  noteDeleted(queue: Queue, count: number, cause: string, group?: string, reason?: string): void;
  /** Logs a warning with the queue's name and code. */
  warn(queue: Queue, fields: object, text: string): void;
  /** Allocates a buffer that may be uninitialized. */
  allocate(bytes: number): Uint8Array;
  /**
   * Returns the time used for message ages, delays and TTLs, in ms since the Unix epoch. Does not decrease when the
   * system clock is set back.
   */
  time(): number;
  /** Converts a value of `time` to the system date at that moment, in ms since the Unix epoch. */
  dateOf(time: number): number;
  /** Writes a store record in the next commit. A `null` value deletes the record. */
  record(key: string, value: Uint8Array | null): void;
  /** Returns the reason why the store currently rejects messages, or undefined if the store is healthy. */
  refusal(): PublishRefusal | undefined;
  /** Schedules the queue for the next commit. A change that is not `urgent` may wait for another commit. */
  queueChanged(queue: Queue, urgent: boolean): void;
  /** See `Committer.paced`. */
  paced(change: () => void): void;
  groupChanged(group: Group, urgent: boolean): void;
  /** Schedules a write of a group that has only skipped messages. See `SkippedPositions`. */
  groupSkipped(group: Group): void;
  publisherChanged(queue: Queue, publisher: Publisher): void;
  publisherForgotten(queue: Queue, publisher: Publisher): void;
  /** Publishes a message to the queue's named or automatic dead letter queue. */
  deadLetter(queue: Queue, message: DeadLetter, confirm: Confirm): void;
  /**
   * Compiles a filter expression.
   * @throws TrunklineError FILTER_INVALID if the expression is invalid.
   */
  compile(filter: string): MessageFilter;
}

/** A message that a consumer group failed to process. */
export interface DeadLetter {
  /** The buffer that contains the message, starting at offset `at`. */
  readonly bytes: Uint8Array;
  readonly at: number;
  readonly group: string;
  readonly sequence: number;
  /** Number of delivery attempts. */
  readonly count: number;
  readonly reason: string;
  /**
   * Takes the message back if it must wait for memory in one of its destinations. After a result of true, the caller
   * neither publishes nor confirms the message.
   */
  holdBack?(destinations: readonly Destination[]): boolean;
}
