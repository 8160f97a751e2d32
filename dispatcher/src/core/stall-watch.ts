import { type SessionContext, Timer, type TimerOwner } from '@trunkline/proto/internal';

/** Interval between checks, in ms. */
const CHECK_MS = 1000;

/**
 * Detects that this process was stalled for so long that clients may have given up their sessions. Runs only while there
 * are queue consumers, whose jobs must not fail for that reason.
 */
export class StallWatch implements TimerOwner {
  private readonly timer = new Timer(this);
  private consumers = 0;
  private recentUntil = Number.NEGATIVE_INFINITY;

  constructor(private readonly context: SessionContext) {}

  countConsumer(change: 1 | -1): void {
    this.consumers += change;
    if (this.consumers === 0) this.context.timers.stop(this.timer);
    else if (!this.timer.active) this.context.timers.start(this.timer, CHECK_MS);
  }

  /** Whether a stall has ended within the last heartbeat timeout. */
  get isRecent(): boolean {
    // The overdue timer may not have run yet.
    if (this.timer.active) this.check();
    return this.context.clock.now() < this.recentUntil;
  }

  onTimer(): void {
    this.check();
    this.context.timers.start(this.timer, CHECK_MS);
  }

  private check(): void {
    const { clock, limits } = this.context;
    const now = clock.now();
    const timeout = limits.heartbeat * limits.livenessFactor;
    if (now - this.timer.deadline >= Math.max(CHECK_MS, timeout / 3)) this.recentUntil = now + timeout;
  }
}
