import type { Clock } from '../ports.js';
import { Timer, type TimerOwner, type Timers } from '../timers.js';

/**
 * Length of a time slice for processing received batches, in milliseconds. The current message is always finished. No
 * timer runs during a slice, so a long one would delay heartbeats and make peers time out.
 * @internal
 */
export const LONGEST_TURN = 20;

/**
 * A task that may need more than one time slice.
 * @internal
 */
export interface Resumable {
  /** Works until the task is done or the clock reaches `until` (in milliseconds). Returns true if work remains. */
  resume(until: number): boolean;
}

/**
 * Round-robin scheduler for deferred work. All tasks share one time slice per event-loop iteration, so timers and
 * network input run in between however many tasks there are.
 * @internal
 */
export class Turns implements TimerOwner {
  private readonly waiting = new Set<Resumable>();
  private readonly timer = new Timer(this);

  constructor(
    private readonly clock: Clock,
    private readonly timers: Timers,
  ) {}

  /** Number of scheduled tasks. */
  get size(): number {
    return this.waiting.size;
  }

  add(item: Resumable): void {
    this.waiting.add(item);
    if (!this.timer.active) this.timers.start(this.timer, 0);
  }

  remove(item: Resumable): void {
    if (this.waiting.delete(item) && this.waiting.size === 0) this.timers.stop(this.timer);
  }

  onTimer(): void {
    const until = this.clock.now() + LONGEST_TURN;
    // Unfinished tasks are re-added at the end, after the tasks that have not run yet.
    let left = this.waiting.size;
    try {
      for (const item of this.waiting) {
        this.waiting.delete(item);
        if (item.resume(until)) this.waiting.add(item);
        if (--left <= 0 || this.clock.now() >= until) break;
      }
    } finally {
      if (this.waiting.size > 0) this.timers.start(this.timer, 0);
    }
  }
}
