/**
 * Responses are late once they have waited for this many ms, and until they wait less than `CAUGHT_UP`.
 * @internal
 * @limit Age of the next response of a value or table | {ms} | The reader skips to the newest response per key.
 */
export const BEHIND = 5000;
/** @internal */
export const CAUGHT_UP = 2000;
/**
 * The bits in the `sequence` of a BEHIND message (PROTOCOL.md M-203).
 * @internal
 */
export const BEHIND_LATE = 1;
/** @internal */
export const BEHIND_ROUND = 2;

/**
 * The reason of a gap whose responses were replaced by newer ones, so that the state is still complete.
 * @internal
 */
export const SKIPPED = 'skipped';
/** A response that may be skipped follows a timestamp within this many ms (PROTOCOL.md §49). */
export const STAMP_INTERVAL = 1000;

/** The fraction by which the dispatcher's clock may run slower than the client's. */
const DRIFT = 0.01;

/** Measures how long the dispatcher's timestamps take to arrive, compared with the quickest one (PROTOCOL.md §36). */
export class Transit {
  isLate = false;
  private delay = 0;
  private sentAt: number;
  private arrivedAt: number;
  /** When the client's own MARK was sent, while it is unanswered. */
  private probedAt: number | undefined = undefined;

  /** The arguments are those of `arrived`, for the first timestamp. */
  constructor(sentAt: number, now: number) {
    this.sentAt = sentAt;
    this.arrivedAt = now;
  }

  /** @param sentAt The dispatcher's time in ms, modulo 2^32. It may be slightly before the previous one. */
  arrived(sentAt: number, now: number): void {
    const between = (sentAt - this.sentAt) | 0;
    // The allowance for drift would in time excuse a lasting delay.
    const expected = this.isLate ? between : between * (1 + DRIFT);
    this.delay = Math.max(0, this.delay + now - this.arrivedAt - expected);
    this.sentAt = sentAt;
    this.arrivedAt = now;
    this.isLate = this.delay > (this.isLate ? CAUGHT_UP : BEHIND);
  }

  /** The local time at which the last timestamp would have arrived without a delay. */
  get stampedAt(): number {
    return this.arrivedAt - this.delay;
  }

  /** Returns whether to send a MARK. A clock that has jumped or stopped looks like a delay, except in a round trip. */
  startProbe(now: number): boolean {
    if (!this.isLate || this.probedAt !== undefined) return false;
    this.probedAt = now;
    return true;
  }

  endProbe(now: number): void {
    if (this.probedAt !== undefined && now - this.probedAt < CAUGHT_UP) {
      this.delay = 0;
      this.isLate = false;
    }
    this.probedAt = undefined;
  }
}
