/** A timer that fires at least this late shows that the dispatcher has not been reading its input, in ms. */
const MIN_STALL = 10;
/** Minimum time for reading the acknowledgements that arrived during a stall, in ms. */
const MIN_GRACE = 100;

/**
 * Postpones acknowledgement timeouts after a stall of the dispatcher, such as a paused VM. Overdue timers run before
 * the sockets are read, so they would otherwise fail messages that were acknowledged in time.
 */
export class StallGrace {
  /** End of the grace period, on the monotonic clock. */
  until = Number.NEGATIVE_INFINITY;
  private since = Number.NEGATIVE_INFINITY;

  /** Returns the latest deadline that counts as missed, for a timer that has fired `lateness` ms late. */
  cutoff(now: number, lateness: number, ackTimeout: number): number {
    if (now < this.until) return Number.NEGATIVE_INFINITY;
    if (lateness < MIN_STALL) return now;
    // A deadline gets only one grace period, so that messages still time out on an overloaded dispatcher.
    const previous = this.since;
    this.since = now;
    this.until = now + Math.max(MIN_GRACE, Math.min(lateness, ackTimeout));
    return previous;
  }
}
