import type { GapEvent } from '../subscriptions/subscription.js';
import type { QueueMessage } from './queue-message.js';

/**
 * Maximum number of unfinished messages among which a consumer without a group tracks scheduled ones singly.
 * @limit Scheduled messages that a consumer without a group has passed | {count} | Further ones can be delivered again
 * after a reconnect.
 */
const MAX_TRACKED = 100_000;

/**
 * The progress of a consumer without a group, which the dispatcher does not store. After a reconnect, the dispatcher
 * redelivers everything from the oldest unfinished message onwards, and the consumer discards the duplicates.
 */
export class ResumePosition {
  /** The sequence number that the consumer sent as its resume position in its last request. */
  requested = 0;
  /** The unacknowledged messages, and the scheduled ones that the consumer has passed. */
  private readonly unfinished = new Set<number>();
  /** The first scheduled message that did not fit into `unfinished`. */
  private untrackedFrom = Number.POSITIVE_INFINITY;
  /** Up to this sequence number, `unfinished` had all outstanding scheduled messages at the last reconnect. */
  private trackedUpTo = 0;
  /** The values of `highest` and `unfinished` when the current session began. */
  private atStart = { highest: 0, unfinished: new Set<number>() };

  constructor(
    /** Highest sequence number received so far. */
    private highest: number,
  ) {}

  private get lastTracked(): number {
    return Math.min(this.highest, this.untrackedFrom - 1);
  }

  /** Returns the sequence number after which the next session resumes. */
  request(): number {
    let after = this.lastTracked;
    this.trackedUpTo = after;
    for (const sequence of this.unfinished) after = Math.min(after, sequence - 1);
    this.requested = after;
    return after;
  }

  beginSession(): void {
    this.atStart = { highest: this.highest, unfinished: new Set(this.unfinished) };
  }

  /**
   * Notes a delivery, and returns false for a duplicate. A scheduled message arrives after later ones, so it is a
   * duplicate only if the dispatcher has reported all outstanding ones.
   */
  receive(message: QueueMessage): boolean {
    const { sequence } = message;
    const isPassed = sequence <= this.highest && !this.unfinished.has(sequence);
    if (isPassed && (sequence <= this.trackedUpTo || !isScheduled(message))) return false;
    this.highest = Math.max(this.highest, sequence);
    this.unfinished.add(sequence);
    return true;
  }

  acknowledged(sequence: number): void {
    this.unfinished.delete(sequence);
  }

  /**
   * Awaits messages again that the dispatcher took back before their acknowledgement arrived. Those that were finished in
   * an earlier session remain duplicates.
   * @param ranges Pairs of first and last sequence numbers.
   * @param unacknowledged Messages to leave as they are, because a GAP may already have covered them.
   */
  reopen(ranges: readonly number[], window: number, unacknowledged: ReadonlySet<number>): void {
    const { atStart } = this;
    for (let index = 0; index + 1 < ranges.length; index += 2) {
      const last = Math.min(ranges[index + 1]!, this.highest, ranges[index]! + window);
      for (let sequence = ranges[index]!; sequence <= last; sequence++) {
        const isDuplicate = sequence <= atStart.highest && !atStart.unfinished.has(sequence);
        if (!isDuplicate && !unacknowledged.has(sequence)) this.unfinished.add(sequence);
      }
    }
  }

  /** Applies a GAP, and returns what remains of it for the application. */
  applyGap(gap: GapEvent): GapEvent | undefined {
    if (gap.reason === 'deleted') return this.deleted(gap);
    if (gap.count === 0 && gap.reason === 'scheduled') this.track(gap);
    else this.forget(gap);
    return gap;
  }

  /** Keeps the position before messages that later ones are about to overtake, unless they are known to be finished. */
  private track({ first, last }: GapEvent): void {
    let sequence = Math.max(first, this.trackedUpTo + 1);
    while (sequence <= last && this.unfinished.size < MAX_TRACKED) this.unfinished.add(sequence++);
    if (sequence <= last) this.untrackedFrom = Math.min(this.untrackedFrom, sequence);
  }

  /** Stops awaiting messages, so that the consumer does not ask for them again after a reconnect. */
  private forget({ first, last }: GapEvent): void {
    const covers = (sequence: number) => sequence >= first && sequence <= last;
    for (const sequence of first === last ? [first] : this.unfinished)
      if (covers(sequence)) this.unfinished.delete(sequence);
    if (covers(this.untrackedFrom)) this.untrackedFrom = last + 1;
  }

  /** Returns the messages after the resume position that are gone, without those that this consumer has finished. */
  private deleted({ first, last }: GapEvent): GapEvent | undefined {
    const { unfinished } = this;
    const known = Math.min(last, this.lastTracked);
    let from = Math.max(first, known + 1);
    let count = last - from + 1;
    const candidates =
      last - first < unfinished.size ? Array.from({ length: last - first + 1 }, (_, at) => first + at) : unfinished;
    for (const sequence of candidates) {
      if (sequence < first || sequence > last || !unfinished.delete(sequence) || sequence > known) continue;
      from = Math.min(from, sequence);
      count++;
    }
    return count > 0 ? { count, first: from, last, reason: 'retention' } : undefined;
  }
}

function isScheduled(message: QueueMessage): boolean {
  try {
    return (message.meta.delayMs ?? 0) > 0;
  } catch {
    // The dispatcher does not delay a message whose metadata is malformed.
    return false;
  }
}
