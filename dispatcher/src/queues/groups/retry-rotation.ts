import type { Member } from './member.js';
import type { ReadyRun } from './message-states.js';

/**
 * Chooses a consumer's retries in an ordered queue. It goes through the due retries in rounds, because the oldest failing
 * keys would otherwise keep the others blocked.
 */
export class RetryRotation {
  private from = 0;
  /** The last message of the current round, so that newer failures cannot prolong it. */
  private until = 0;

  constructor(private readonly member: Member) {}

  next(): ReadyRun | undefined {
    const retry = this.search();
    if (retry !== undefined) return retry;
    this.from = 0;
    this.until = this.member.group.next - 1;
    return this.search();
  }

  delivered(sequence: number): void {
    if (sequence >= this.from && sequence <= this.until) this.from = sequence + 1;
  }

  private search(): ReadyRun | undefined {
    const { group, selection } = this.member;
    for (;;) {
      const retry = group.states.firstRetry(this.from);
      if (retry === undefined || retry.first > this.until) return undefined;
      if (selection?.hasExcluded(retry.first) !== true) return retry;
      this.from = retry.first + 1;
    }
  }
}
