import type { MessageFilter } from '../../options/tables/queues.js';
import { Ranges } from '../ranges.js';
import type { Group } from './group.js';
import type { ReadyRun } from './message-states.js';

/**
 * Tracks which messages one consumer's selector has yet to examine. A selector is a filter that restricts only its own
 * consumer: a message that does not match stays ready for the group's other consumers.
 */
export class Selection {
  /** The messages that have not been tested against the consumer's filter yet, including requeued ones. */
  private readonly unexamined = new Ranges();

  constructor(
    private readonly group: Group,
    readonly selector: MessageFilter,
  ) {
    this.unexamined.add(1, Number.MAX_SAFE_INTEGER - 1);
  }

  /** Whether the consumer's filter excludes every message that is ready for delivery. */
  get isExhausted(): boolean {
    return this.unexamined.head()!.first > this.group.lastReadable;
  }

  /** Returns the first range of up to `max` ready messages that the consumer's filter has not excluded yet. */
  firstReady(max: number): ReadyRun | undefined {
    const { group, unexamined } = this;
    for (;;) {
      const run = group.states.firstReady(max, unexamined.head()!.first);
      this.examinedUpTo((run?.first ?? group.next) - 1);
      if (run === undefined || unexamined.has(run.first)) return run;
    }
  }

  /** Records that the filter does not allow a message. */
  exclude(sequence: number): void {
    this.unexamined.remove(sequence, sequence);
  }

  hasExcluded(sequence: number): boolean {
    return !this.unexamined.has(sequence);
  }

  private examinedUpTo(sequence: number): void {
    if (sequence > 0) this.unexamined.remove(1, sequence);
  }

  /** Called when messages become ready again, for example after a negative acknowledgement or a delay. */
  returned(first: number, last: number): void {
    this.unexamined.add(first, last);
  }
}
