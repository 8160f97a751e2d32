import type { SourceStatistics } from './source.js';

/** Time for which a source must fail without any success before its runner yields, in ms. */
const PATIENCE = 10_000;
/** Number of failures that this takes. */
const MIN_FAILURES = 2;
/** Time for which a runner that has yielded is not tried again, in ms. It doubles with each failed tenure. */
const FIRST_REST = 60_000;
const MAX_REST = 3_600_000;
/** Time for which a tenure must work to reset that backoff, in ms. Failures that far apart are also unrelated. */
const PROVEN_AFTER = 600_000;

/** The statuses by which a server or proxy says that this client cannot get through (RFC 9110, section 15). */
const BARRED = [401, 403, 407, 502, 504];

/** Whether an answer shows that the runner reaches its upstream. Beside a live stream, every answer does. */
export const provesRoute = (status: number, hasLiveStream: boolean): boolean =>
  hasLiveStream || !BARRED.includes(status);

/** The state of a source at one moment. */
export interface Signs {
  readonly active: boolean;
  /** Whether failures can be due to the runner. They are not during a pause, after an answer, or while most streams are live. */
  readonly isSuspect: boolean;
  readonly counts: Pick<SourceStatistics, 'errors' | 'successes'>;
}

/**
 * Decides whether a source fails at this runner (PROTOCOL.md §33.2). A runner keeps that verdict for a while on standby,
 * so that a source that is down for all runners moves less and less often.
 */
export class Health {
  private isFailing = false;
  private activeSince: number | undefined = undefined;
  private restsUntil = 0;
  private rest = FIRST_REST;
  /** The failures since the last success, and the times of the first and the last. */
  private series: { count: number; readonly since: number; last: number } | undefined = undefined;
  private counted: Signs['counts'] | undefined = undefined;

  /** Returns whether the source is failing. */
  assess({ active, isSuspect, counts: { errors, successes } }: Signs, now: number): boolean {
    const failures = errors - (this.counted?.errors ?? errors);
    const hasSucceeded = successes !== this.counted?.successes;
    this.counted = { errors, successes };
    if (!active) return this.standBy(now);
    this.activeSince ??= now;
    if (hasSucceeded || !isSuspect || now - (this.series?.last ?? now) > PROVEN_AFTER) this.series = undefined;
    else if (failures > 0) {
      this.series ??= { count: 0, since: now, last: now };
      this.series.count += failures;
      this.series.last = now;
    }
    const { count = 0, since = now } = this.series ?? {};
    if (since - this.activeSince >= PROVEN_AFTER) this.rest = FIRST_REST;
    this.isFailing = count >= MIN_FAILURES && now - since >= PATIENCE;
    return this.isFailing;
  }

  private standBy(now: number): boolean {
    if (this.activeSince !== undefined && this.isFailing) {
      this.restsUntil = now + this.rest;
      this.rest = Math.min(MAX_REST, 2 * this.rest);
    }
    this.activeSince = undefined;
    this.series = undefined;
    this.isFailing &&= now < this.restsUntil;
    return this.isFailing;
  }
}
