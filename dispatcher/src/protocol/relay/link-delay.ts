import { BEHIND, CAUGHT_UP, type Session, Type } from '@trunkline/proto';

/** Minimum interval between two measurements, in ms. */
const INTERVAL = 1000;

/**
 * Measures how long responses wait in the link from an upstream dispatcher (PROTOCOL.md §36). The answer to a MARK
 * travels behind them. A silent link is left to the heartbeats.
 */
export class LinkDelay {
  isLate = false;
  private markedAt = Number.NEGATIVE_INFINITY;
  private isWaiting = false;

  constructor(
    private readonly session: Session,
    private readonly changed: () => void,
  ) {}

  /** Called when responses have arrived, and when an idle stream is probed. */
  measure(now: number): void {
    const waited = this.session.lastReceived - this.markedAt;
    if (this.isWaiting) {
      if (waited > BEHIND) this.set(true);
    } else if (waited >= INTERVAL) this.mark(now);
  }

  /** Called when MARKED has arrived. */
  answered(): void {
    this.isWaiting = false;
    if (this.session.lastReceived - this.markedAt < CAUGHT_UP) this.set(false);
    // No further response may come that would start the next measurement.
    else if (this.isLate) this.mark(this.session.lastReceived);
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
