// The places at which a recording has lost responses. They are stored beside the messages, so they need no room in a
// full queue, and nothing can count, filter or deliver one as a job.

import type { Queue } from './queue.js';
import { RecordReader, RecordWriter } from './storage/record-bytes.js';

/**
 * Maximum number of gaps among a queue's messages. Beyond it, the newest gap moves on to the next loss.
 * @limit Gaps of recordings among a queue's messages | {count} | The newest gap moves to the place of the next loss.
 */
export const MAX_GAPS = 4096;

export const gapsRecord = (queue: number): string => `gaps/${queue}`;

interface Gap {
  /** Sequence number of the message that precedes the loss. */
  readonly after: number;
  /** Increases with each loss, also at the same place. It is not stored. */
  readonly number: number;
}

/** A queue's gaps, oldest first. */
export class RecordedGaps {
  private readonly gaps: Gap[] = [];
  private losses = 0;

  constructor(private readonly queue: Queue) {}

  /** Notes a loss after the messages that the queue has accepted. It is stored no later than the next message. */
  add(): void {
    const { queue, gaps } = this;
    if (queue.closed) return;
    const after = queue.last + queue.publishBuffer.count;
    const isStored = gaps.at(-1)?.after === after;
    // A gap lies beyond the end of the queue if the commit of its preceding messages has failed.
    gaps.length = Math.min(this.countBefore(after), MAX_GAPS - 1);
    gaps.splice(0, this.countBefore(queue.floor));
    gaps.push({ after, number: ++this.losses });
    if (queue.durable && !isStored) queue.host.record(gapsRecord(queue.id), this.encode());
    for (const group of queue.allGroups()) group.losses.reportRecorded();
  }

  /** Returns the newest gap that precedes a message. */
  before(sequence: number): Gap | undefined {
    return this.gaps[this.countBefore(sequence) - 1];
  }

  /** Returns the oldest gap with a higher number. */
  following(number: number): Gap | undefined {
    return number === this.losses ? undefined : this.gaps[this.countWhile((gap) => gap.number <= number)];
  }

  /** Returns the sequence numbers in a range that directly follow a gap. */
  followers(first: number, last: number): number[] {
    return this.gaps.slice(this.countBefore(first - 1), this.countBefore(last)).map(({ after }) => after + 1);
  }

  private countBefore(sequence: number): number {
    return this.countWhile(({ after }) => after < sequence);
  }

  private countWhile(test: (gap: Gap) => boolean): number {
    let [low, high] = [0, this.gaps.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if (test(this.gaps[middle]!)) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  private encode(): Uint8Array {
    const writer = new RecordWriter();
    for (const [index, { after }] of this.gaps.entries()) writer.integer(after - (this.gaps[index - 1]?.after ?? 0));
    return writer.finish();
  }

  /** @throws TrunklineError STORE_DAMAGED if the record is malformed. */
  restore(bytes: Uint8Array): void {
    const reader = new RecordReader(bytes);
    for (let after = 0; !reader.done && (this.gaps.at(-1)?.after ?? -1) < this.queue.last;) {
      after += reader.integer();
      // A crash can lose the messages that precede a stored gap.
      this.gaps.push({ after: Math.min(after, this.queue.last), number: ++this.losses });
    }
  }
}

/** Tracks which gaps one receiver has been told of. */
export class GapCursor {
  /** The place of the last gap that `pass` has found. */
  private place = -1;

  /** @param told The number of the last gap that the receiver need not learn of. */
  constructor(
    private readonly queue: Queue,
    private told: number,
  ) {}

  /** Sequence number of the message that precedes the next gap, or infinity. */
  get next(): number {
    return this.queue.gaps?.following(this.told)?.after ?? Number.POSITIVE_INFINITY;
  }

  /** Whether the next gap is a further loss at the place of the last one. */
  get isRepetition(): boolean {
    return this.next === this.place;
  }

  /** Moves past the gaps that precede a message. Returns whether there were any. */
  pass(sequence: number): boolean {
    if (this.next >= sequence) return false;
    const { after, number } = this.queue.gaps!.before(sequence)!;
    this.place = after;
    this.told = number;
    return true;
  }
}
