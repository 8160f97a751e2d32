import type { ErrorCode } from '@trunkline/proto';
import type { SharedMessages } from '../storage/shared-chunk.js';
import { PublishedRanges } from './published-ranges.js';

/** Receives the outcome of published messages. Methods are called synchronously and must not throw. */
export interface Confirm {
  /**
   * Called when messages are added to a commit. Any state that the callback changes is stored atomically with those
   * messages.
   * @param sequence Sequence number of the first message, if the messages go to a single queue.
   */
  assigned?(sequence?: number): void;
  /** @param isDuplicate Whether the queue has kept an earlier message with the same ID instead. */
  stored(number: number, count: number, sequence: number, isDuplicate?: boolean): void;
  /** Called when the messages were rejected. None of them was stored. */
  refused(number: number, count: number, reason: PublishRefusal): void;
  /**
   * Called, possibly several times, while the store is failing. If it returns true, the queue keeps the messages and
   * stores them when the store recovers. Otherwise `refused` follows.
   */
  delayed?(reason: PublishRefusal): boolean;
  /** If set, a full queue refuses the messages even if it would otherwise drop its oldest ones. */
  readonly needsRoom?: boolean;
  /** If set, the messages are accepted beyond `maxMessages` and `maxBytes`. */
  readonly ignoresLimits?: boolean;
}

export interface PublishRefusal {
  readonly code: ErrorCode;
  readonly message: string;
  readonly retryable: boolean;
}

/** Consecutive messages, numbered from `number`, that a `PublishLimit` examines. */
export interface OfferedMessages {
  readonly buffer: Uint8Array;
  readonly start: number;
  readonly end: number;
  readonly number: number;
  /** Whether the messages come from another queue, which keeps them if they are refused. */
  readonly isKept: boolean;
}

/** A limit that refuses messages in addition to those in a queue's options, such as AMQP's `reject-publish`. */
export interface PublishLimit {
  /** Passes each run of messages that fits to `accept`, and the number of each other message to `refuse`, in order. */
  divide(
    messages: OfferedMessages,
    accept: (start: number, end: number, count: number, number: number) => void,
    refuse: (number: number) => void,
  ): void;
}

/** Consecutive messages from one publisher that have not been stored yet. */
export interface Run {
  readonly publisher: Publisher | undefined;
  readonly buffer: Uint8Array;
  readonly start: number;
  readonly end: number;
  /** Number that the publisher gave the first message. */
  readonly number: number;
  readonly count: number;
  /** Set if several queues reference these messages instead of copying them. */
  readonly shared?: SharedMessages | undefined;
  confirm: Confirm;
  /** Sequence number of the first message, or 0 until one is assigned. */
  sequence: number;
}

/**
 * A queue's deduplication state for one publisher. Remembers which of the publisher's recent messages were stored, and
 * under which sequence numbers, so that a resent message is stored only once.
 */
export class Publisher {
  /** The highest message number received from the publisher. */
  last: number;
  private readonly pending = new Set<Run>();

  constructor(
    /** Caller-chosen ID that identifies the publisher within the queue. */
    readonly id: string,
    readonly ranges = new PublishedRanges(),
  ) {
    this.last = ranges.last;
  }

  get busy(): boolean {
    return this.pending.size > 0;
  }

  added(run: Run): void {
    this.pending.add(run);
    this.last = Math.max(this.last, run.number + run.count - 1);
  }

  /**
   * Looks up a message by the publisher's number. Returns its pending batch if it awaits storage, its sequence number
   * if it is stored, or undefined if it is new.
   */
  find(number: number): Run | number | 'forgotten' | undefined {
    for (const run of this.pending) if (number >= run.number && number < run.number + run.count) return run;
    return this.ranges.find(number);
  }

  settled(run: Run): void {
    this.pending.delete(run);
  }
}
