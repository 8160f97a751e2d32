import { Fifo } from '@trunkline/proto/internal';

/** Minimum time between a delivery and its recall, in ms. A fast consumer has started the messages by then. */
const PATIENCE = 100;

/** Tracks when the first of a consumer's prefetched messages expires, so that the group can take it back. */
export class PrefetchExpiry {
  /** Deliveries, each with the number of its last message. Ascending in both fields. */
  private readonly deliveries = new Fifo<{ readonly number: number; readonly deadline: number }>();

  /** Time of the next call of `takeDue` that may return true, on the monotonic clock. */
  get deadline(): number {
    return this.deliveries.peek()?.deadline ?? Number.POSITIVE_INFINITY;
  }

  /** Records a delivery up to the delivery number `number`, which has a message that expires in `ttl` ms. */
  add(number: number, now: number, ttl: number): void {
    const { deliveries } = this;
    const deadline = now + Math.max(PATIENCE, ttl);
    // An earlier delivery is started first, so it matters only if it also expires first.
    let kept = deliveries.size;
    while (kept > 0 && deliveries.at(kept - 1)!.deadline >= deadline) kept--;
    deliveries.remove(kept, deliveries.size - kept);
    deliveries.push({ number, deadline });
  }

  /** Forgets the deliveries up to a delivery number, which the consumer has started or handed back. */
  forget(upTo: number): void {
    const { deliveries } = this;
    while (deliveries.size > 0 && deliveries.peek()!.number <= upTo) deliveries.shift();
  }

  /** Forgets the deliveries that have an expired message. Returns true if there were any. */
  takeDue(now: number): boolean {
    const isDue = this.deadline <= now;
    while (this.deadline <= now) this.deliveries.shift();
    return isDue;
  }
}
