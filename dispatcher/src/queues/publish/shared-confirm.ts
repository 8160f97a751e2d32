import type { Confirm, PublishRefusal } from './publisher.js';

/**
 * Combines the confirmations for messages that were published to several queues. Once all queues have answered, a
 * message is rejected if any queue rejected it. Otherwise it is confirmed, with sequence number 0.
 */
export class SharedConfirm implements Confirm {
  private unassigned: number;
  private refusal: PublishRefusal | undefined = undefined;
  /** Separate confirmation state for each message. Created only if a queue confirms or rejects part of the batch. */
  private parts: SharedConfirm[] | undefined = undefined;

  constructor(
    /** Number of queues that have not answered yet. */
    private unanswered: number,
    /** Number that the publisher gave the first message. */
    private readonly number: number,
    private readonly count: number,
    private readonly confirm: Confirm,
  ) {
    this.unassigned = unanswered;
  }

  /**
   * Notifies the caller once the last target queue has added the messages to a commit. State that the caller then
   * writes cannot reach the disk before all copies of the messages.
   */
  assigned(): void {
    if (--this.unassigned === 0) this.confirm.assigned?.();
  }

  delayed(reason: PublishRefusal): boolean {
    return this.confirm.delayed?.(reason) === true;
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
