import { BEHIND, CAUGHT_UP, type Session, Timer, type Timers, Type } from '@trunkline/proto/internal';

/** Minimum interval between two measurements, in ms. */
const INTERVAL = 1000;

/**
 * Measures how long responses wait in the link from an upstream dispatcher (PROTOCOL.md §36). The answer to a MARK
 * travels behind them. A silent link is left to the heartbeats, unless it was already slow: their timeout would add to
 * its delay.
 */
export class LinkDelay {
  isLate = false;
  private markedAt = Number.NEGATIVE_INFINITY;
  private isWaiting = false;
  /** Whether the last MARK that was answered took at least `CAUGHT_UP`. */
  private wasSlow = false;
  private readonly overdue = new Timer({ onTimer: () => this.set(true) });

  constructor(
    private readonly session: Session,
    private readonly timers: Timers,
    private readonly changed: () => void,
  ) {}

  /** Called when responses have arrived, and when an idle stream is probed. */
  measure(now: number): void {
    const waited = this.session.lastReceived - this.markedAt;
    if (this.isWaiting) {
      if (waited > BEHIND) this.set(true);
      else if (waited >= CAUGHT_UP) this.expectAnswer(now);
    } else if (waited >= INTERVAL) {
      this.mark(now);
      if (this.wasSlow) this.expectAnswer(now);
    }
  }

  /** Called when MARKED has arrived. */
  answered(): void {
    this.isWaiting = false;
    this.timers.stop(this.overdue);
    this.wasSlow = this.session.lastReceived - this.markedAt >= CAUGHT_UP;
    if (!this.wasSlow) this.set(false);
    // No further response may come that would start the next measurement.
    else if (this.isLate) this.mark(this.session.lastReceived);
  }

  close(): void {
    this.timers.stop(this.overdue);
  }

  private expectAnswer(now: number): void {
    if (!this.overdue.active) this.timers.start(this.overdue, Math.max(0, this.markedAt + BEHIND - now));
  }

  private mark(now: number): void {
    this.markedAt = now;
    this.isWaiting = true;
    this.session.send({ type: Type.MARK });
  }

  private set(isLate: boolean): void {
    if (isLate === this.isLate) return;
    this.isLate = isLate;
    this.changed();
  }
}
