import { Timer, type TimerOwner } from '@trunkline/proto/internal';
import type { Core } from '../../core/core.js';

/** Number of checks per `grace`. The sockets have been read once as many have run after a pause. */
const CHECKS = 10;

/**
 * Notices when this process has not run for longer than `grace`. Requests wait in its sockets meanwhile, while their
 * senders give up and continue at other nodes. Nothing tells how long a request has waited, so one that is read just
 * after a pause counts as old as that pause.
 */
export class Pauses implements TimerOwner {
  private readonly timer = new Timer(this);
  private checks = 0;
  private ranAt: number;
  private resumedAt = Number.NEGATIVE_INFINITY;
  /** The pauses whose requests may still be unread, oldest first. */
  private readonly recent: { readonly since: number; readonly lastCheck: number }[] = [];

  constructor(
    private readonly core: Core,
    private readonly grace: number,
  ) {
    this.ranAt = core.now();
  }

  /** The earliest time at which a request that is read now may have arrived. */
  get arrivedAt(): number {
    const now = this.notice();
    return this.recent[0]?.since ?? now;
  }

  /** Whether a deadline has passed because of a pause. */
  hasMissed(deadline: number): boolean {
    const now = this.notice();
    return deadline <= (this.recent.length > 0 ? now : this.resumedAt);
  }

  /** Looks for a pause, because a request may be read before the overdue timer runs. Returns the time. */
  private notice(): number {
    const now = this.core.now();
    if (this.checks > 0 && now - this.ranAt > this.grace) {
      this.recent.push({ since: this.ranAt, lastCheck: this.checks + CHECKS });
      this.resumedAt = now;
    }
    this.ranAt = now;
    return now;
  }

  onTimer(): void {
    this.notice();
    this.checks++;
    while (this.recent[0] !== undefined && this.recent[0].lastCheck < this.checks) this.recent.shift();
    this.core.context.timers.start(this.timer, Math.max(1, this.grace / CHECKS));
  }

  stop(): void {
    this.core.context.timers.stop(this.timer);
  }
}
