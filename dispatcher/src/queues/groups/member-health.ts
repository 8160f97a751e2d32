/** Number of different messages that a consumer must reject in a row before it is given rests. */
const FAILING_AFTER = 3;
/** Bounds of the rest of a failing consumer, which doubles with each failed trial, in ms. */
const MIN_REST = 100;
const MAX_REST = 5000;
/** Time after which a busy consumer that acknowledges nothing is no reason for others to rest, in ms. */
const MAX_BUSY = 5000;

/** The levels of a consumer's health. A lower one is healthier. */
export const Trouble = { NONE: 0, FAILED_LAST: 1, FAILING: 2 } as const;

/** Tracks the rejections of one consumer since its last acknowledgement, like a circuit breaker. */
export class MemberHealth {
  private failures = 0;
  private rest = 0;
  /** Whether the only failure is one timeout, which a slow job explains as well as a broken consumer. */
  hasTimedOutOnce = false;
  /** End of the current rest, on the monotonic clock. */
  restsUntil = 0;
  /** Time at which the consumer was first seen without a free handler since its last acknowledgement, or -1. */
  private busySince = -1;

  get trouble(): number {
    if (this.failures === 0) return Trouble.NONE;
    return this.isFailing ? Trouble.FAILING : Trouble.FAILED_LAST;
  }

  get isFailing(): boolean {
    return this.failures >= FAILING_AFTER;
  }

  succeeded(): void {
    this.failures = 0;
    this.hasTimedOutOnce = false;
    this.rest = 0;
    this.restsUntil = 0;
    this.busySince = -1;
  }

  /** Returns the time until which this consumer can be expected to take the jobs of a resting one. */
  standsInUntil(hasFreeHandler: boolean, now: number): number {
    if (hasFreeHandler) this.busySince = -1;
    else if (this.busySince < 0) this.busySince = now;
    return (hasFreeHandler ? now : this.busySince) + MAX_BUSY;
  }

  /** @param firstFailures Number of messages that had not failed before. A repeated failure points to the message. */
  failed(firstFailures: number, now: number, isTimeout = false): void {
    this.hasTimedOutOnce = isTimeout && this.failures === 0 && firstFailures <= 1;
    this.failures = Math.max(1, this.failures + firstFailures);
    if (!this.isFailing || now < this.restsUntil) return;
    this.rest = Math.min(MAX_REST, Math.max(MIN_REST, 2 * this.rest));
    this.restsUntil = now + this.rest;
  }
}
