import { Ranges } from '../ranges.js';
import type { Group } from './group.js';
import type { Member } from './member.js';
import type { ReadyRun } from './message-states.js';

/** Whether a message that has failed `count` times is on its last retry, which only the healthiest consumers get. */
export function isLastAttempt({ queue }: Group, count: number): boolean {
  return count > 0 && count + 1 === queue.options.maxDeliveries;
}

/** Finds the ready messages behind the last attempts, which a consumer that has just rejected a message should not get. */
export class RetryBypass {
  readonly repeatable: ReadySearch;
  private readonly maxDeliveries: number;

  constructor(private readonly member: Member) {
    this.maxDeliveries = member.group.queue.options.maxDeliveries;
    this.repeatable = new ReadySearch(member, (count) => !isLastAttempt(member.group, count));
  }

  get isCurrent(): boolean {
    return this.maxDeliveries === this.member.group.queue.options.maxDeliveries;
  }

  /** Called when messages become ready again. */
  returned(first: number, last: number): void {
    this.repeatable.returned(first, last);
  }
}

/** Searches ready messages by their number of failed attempts. Examines each once, as a backlog of retries can be long. */
export class ReadySearch {
  private readonly unexamined = new Ranges();

  constructor(
    private readonly member: Member,
    private readonly accepts: (count: number) => boolean,
  ) {
    this.unexamined.add(1, Number.MAX_SAFE_INTEGER - 1);
  }

  first(): ReadyRun | undefined {
    const { group, selection } = this.member;
    for (;;) {
      const run = group.states.firstReady(1, this.unexamined.head()!.first);
      this.examinedUpTo((run?.first ?? group.next) - 1);
      if (run === undefined || (this.accepts(run.count) && selection?.hasExcluded(run.first) !== true)) return run;
      this.examinedUpTo(run.first);
    }
  }

  returned(first: number, last: number): void {
    this.unexamined.add(first, last);
    this.examinedUpTo(this.member.group.position);
  }

  private examinedUpTo(sequence: number): void {
    if (sequence > 0) this.unexamined.remove(1, sequence);
  }
}
