import type { ErrorCode } from '@trunkline/proto';
import { DeprecatedPublisher } from '../../deprecated.js';
import { PublishedRanges } from './published-ranges.js';

/**
 * Receives the outcome of published messages. Calls are synchronous and must not throw.
 * @internal
 */
export interface Confirm {
  /**
   * Called for messages of the dispatcher's own when they go into the commit that is being put together. Records that are
   * changed in this call go into the same commit. `stored` or `refused` follows.
   */
  assigned?(): void;
  stored(number: number, count: number, sequence: number): void;
  /** None of these messages was stored. */
  refused(number: number, count: number, reason: PublishRefusal): void;
}

/** @internal */
export interface PublishRefusal {
  readonly code: ErrorCode;
  readonly message: string;
  readonly retryable: boolean;
}

/**
 * Messages of one publisher with consecutive publish numbers that are not stored yet.
 * @internal
 */
export interface Run {
  readonly publisher: Publisher | undefined;
  readonly buffer: Uint8Array;
  readonly start: number;
  readonly end: number;
  /** Publish number of the first message. */
  readonly number: number;
  readonly count: number;
  confirm: Confirm;
  /** Sequence of the first message; 0 until it has one. */
  sequence: number;
}

/**
 * What a queue remembers of one publisher, so that a message that is sent again is stored only once. For each publish
 * number that is not too long ago it knows whether it was stored, and with which sequence.
 * @internal
 */
export class Publisher extends DeprecatedPublisher {
  /** The highest publish number that came. */
  last: number;
  private readonly pending = new Set<Run>();

  constructor(
    /** Identifies the publisher within the queue. The caller chooses it. */
    readonly id: string,
    readonly ranges = new PublishedRanges(),
  ) {
    super();
    this.last = ranges.last;
  }

  get busy(): boolean {
    return this.pending.size > 0;
  }

  added(run: Run): void {
    this.pending.add(run);
    this.last = Math.max(this.last, run.number + run.count - 1);
  }

  /** The outcome of a publish number up to `last`; undefined if it was never stored. */
  find(number: number): Run | number | 'forgotten' | undefined {
    for (const run of this.pending) if (number >= run.number && number < run.number + run.count) return run;
    return this.ranges.find(number);
  }

  settled(run: Run): void {
    this.pending.delete(run);
  }
}
