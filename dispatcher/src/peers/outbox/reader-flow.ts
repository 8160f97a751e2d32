import type { payload } from '@trunkline/proto/internal';

/** Flow control for one queue consumer. Unlimited until the client reports with FLOW that its handlers are slow. */
export class ReaderFlow {
  /** Bytes that may still be sent to the consumer. */
  private allowance = Number.POSITIVE_INFINITY;
  /** Bytes that the client's handlers were still processing, according to its last flow-control message. */
  held = 0;
  /** Time at which throttling started, in ms. Undefined if the consumer is not throttled. */
  since: number | undefined = undefined;

  get hasAllowance(): boolean {
    return this.allowance > 0;
  }

  spend(bytes: number): void {
    this.allowance -= bytes;
  }

  set({ room, held, open }: payload.Flow, now: number): void {
    this.allowance = open ? Number.POSITIVE_INFINITY : room;
    this.held = held;
    this.since = open ? undefined : (this.since ?? now);
  }
}
