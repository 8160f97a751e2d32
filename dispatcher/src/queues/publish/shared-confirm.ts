import type { Confirm, PublishRefusal } from './publisher.js';

/**
 * Gathers what several queues answer for the same messages. Each message is confirmed once, when all have answered: with the
 * sequence 0, or refused if one of them refused it.
 * @internal
 */
export class SharedConfirm implements Confirm {
  private unassigned: number;
  private refusal: PublishRefusal | undefined = undefined;
  /** One for each message, as soon as a queue has answered for a part of them only. */
  private parts: SharedConfirm[] | undefined = undefined;

  constructor(
    /** Queues that have yet to answer. */
    private unanswered: number,
    /** The first message's number, and how many there are. */
    private readonly number: number,
    private readonly count: number,
    private readonly confirm: Confirm,
  ) {
    this.unassigned = unanswered;
  }

  /** The last one is in the commit, so what is changed now is stored only with or behind all of them. */
  assigned(): void {
    if (--this.unassigned === 0) this.confirm.assigned?.();
  }

  stored(number: number, count: number): void {
    this.answered(number, count, undefined);
  }

  refused(number: number, count: number, reason: PublishRefusal): void {
    this.answered(number, count, reason);
  }

  private answered(number: number, count: number, refusal: PublishRefusal | undefined): void {
    if (this.parts === undefined && count === this.count) {
      this.refusal ??= refusal;
      if (--this.unanswered > 0) return;
      if (this.refusal === undefined) this.confirm.stored(this.number, count, 0);
      else this.confirm.refused(this.number, count, this.refusal);
      return;
    }
    this.parts ??= this.split();
    const start = number - this.number;
    for (let index = 0; index < count; index++) this.parts[start + index]!.answered(number + index, 1, refusal);
  }

  private split(): SharedConfirm[] {
    return Array.from({ length: this.count }, (_, index) => {
      const part = new SharedConfirm(this.unanswered, this.number + index, 1, this.confirm);
      part.refusal = this.refusal;
      return part;
    });
  }
}
