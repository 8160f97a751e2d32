/**
 * The timeouts that began an overload are trusted for this many ms and starts. Measuring them again wastes about 8 starts
 * if the overload continues.
 */
const TRUSTED_FOR = 10_000;
const TRUSTED_STARTS = 160;

/** Callers come and go, and a stall makes patient ones time out too, so an overload has to prove itself repeatedly. */
export class OverloadLease {
  private starts = 0;

  constructor(private readonly since: number) {}

  /** Counts a start, and returns whether the queue is to try the order of arrival again. */
  expires(now: number): boolean {
    return ++this.starts >= TRUSTED_STARTS && now - this.since >= TRUSTED_FOR;
  }
}
