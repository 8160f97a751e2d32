import { MAX_DELAY, Timer } from '@trunkline/proto/internal';
import type { Rate } from '../../options/values.js';
import type { Queue } from '../queue.js';

/** Deliveries that a late timer has missed are made up for if it is no later than this, in ms. */
const MAX_LATENESS = 10;

/** Spaces the deliveries of a group evenly, for the option `rate`. */
export class DeliveryRate {
  /** Time for which the latest delivery was planned, on the monotonic clock. */
  private plannedAt = Number.NEGATIVE_INFINITY;
  private readonly timer: Timer;

  /** @param resume Called when `allowance` has risen from 0. */
  constructor(
    private readonly queue: Queue,
    resume: () => void,
  ) {
    this.timer = new Timer({ onTimer: resume });
  }

  /** Whether the next delivery has to wait. */
  get isWaiting(): boolean {
    return this.timer.active;
  }

  /** Returns the number of messages that may be delivered now. */
  allowance({ count, per }: Rate): number {
    const { clock, timers } = this.queue;
    const interval = per / count;
    const now = clock.now();
    const lateness = now - (this.plannedAt + interval);
    if (lateness < 0) {
      timers.start(this.timer, Math.min(MAX_DELAY, -lateness));
      return 0;
    }
    if (lateness <= MAX_LATENESS) return 1 + Math.floor(lateness / interval);
    // Idle time earns no burst.
    this.plannedAt = now - interval;
    return 1;
  }

  /** Records deliveries that the last `allowance` has permitted. */
  spend({ count, per }: Rate, deliveries: number): void {
    this.plannedAt += (deliveries * per) / count;
  }

  close(): void {
    this.queue.timers.stop(this.timer);
  }
}
