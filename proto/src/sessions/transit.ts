/**
 * Responses are late once they have waited for this many ms, and until they wait less than `CAUGHT_UP`.
 * @internal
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

/** The fraction by which the dispatcher's clock may run slower than the client's. */
const DRIFT = 0.01;

/** Measures how long the dispatcher's marks take to arrive, compared with the quickest one (PROTOCOL.md §36). */
export class Transit {
  isLate = false;
  private delay = 0;

  /** The arguments are those of `arrived`, for the first mark. */
  constructor(
    private sentAt: number,
    private arrivedAt: number,
  ) {}

  /** @param sentAt The dispatcher's time in ms, modulo 2^32. */
  arrived(sentAt: number, now: number): void {
    const between = (sentAt - this.sentAt) >>> 0;
    this.delay = Math.max(0, this.delay + now - this.arrivedAt - between * (1 + DRIFT));
    this.sentAt = sentAt;
    this.arrivedAt = now;
    this.isLate = this.delay > (this.isLate ? CAUGHT_UP : BEHIND);
  }
}
