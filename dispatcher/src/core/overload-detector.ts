import { BacklogForecast } from './backlog-forecast.js';
import { OverloadLease } from './overload-lease.js';
import { StallDetector } from './stall-detector.js';

/** A queue is overloaded once this many of its last `WINDOW` requests have timed out. One would reorder patient batches. */
const TIMEOUTS = 8;
const WINDOW = 32;

export const median = (values: number[]): number => values.sort((a, b) => a - b)[values.length >> 1]!;

/** How precisely a queue learns of timeouts. All times are in ms. */
export interface Tolerances {
  /** Timeouts that are less than this apart are simultaneous, like those at the same time. */
  readonly together: number;
  /** Returns the wait that outlasts a timeout, whose reports have deviated from it by up to `spread`. */
  withJitter(timeout: number, spread: number): number;
}

/** The timeouts that show an overload. */
interface Evidence<Timeout> {
  readonly timeouts: readonly Timeout[];
  /** The wait after which a request has outwaited their clients, in ms. */
  readonly patience: number;
}

/** Decides when the overload of a queue begins and ends. The queue decides on the order in between. */
export class OverloadDetector<Timeout extends { readonly waited: number }> {
  private overload: { readonly forecast: BacklogForecast; readonly lease: OverloadLease } | undefined = undefined;
  private position = 0;
  private window: { readonly position: number; readonly timeout: Timeout }[] = [];
  private lastTimeoutAt = Number.NEGATIVE_INFINITY;
  private readonly stalls = new StallDetector();
  /** The requests that have arrived before this time were delayed by a stall. */
  private stalledUntil = Number.NEGATIVE_INFINITY;

  constructor(private readonly tolerances: Tolerances) {}

  /** Exists during an overload, and starts over with each new evidence. */
  get forecast(): BacklogForecast | undefined {
    return this.overload?.forecast;
  }

  /** Moves the window by one request. A queue counts either starts or outcomes. */
  count(change: 1 | -1): void {
    this.position += change;
  }

  /** Notes the timeout of a request that has run for `duration`. Returns false if a past stall explains it. */
  timedOut(since: number, duration: number): boolean {
    this.stalls.timedOut(duration);
    return since >= this.stalledUntil;
  }

  /** Notes the time of a timeout. Returns false if it is simultaneous with the last separate one. */
  separate(at: number): boolean {
    if (at === this.lastTimeoutAt || Math.abs(at - this.lastTimeoutAt) < this.tolerances.together) return false;
    this.lastTimeoutAt = at;
    return true;
  }

  /** Adds a timeout for which the queue is to blame. Returns the evidence if that begins or confirms an overload. */
  blame(timeout: Timeout, now: number): Evidence<Timeout> | undefined {
    this.window = this.window.filter(({ position }) => position > this.position - WINDOW);
    if (this.window.push({ position: this.position, timeout }) < TIMEOUTS) return undefined;
    const timeouts = this.window.splice(0).map((entry) => entry.timeout);
    // The median ignores a few hung calls of patient callers.
    const usual = median(timeouts.map(({ waited }) => waited));
    const spread = Math.max(...timeouts.map(({ waited }) => Math.abs(waited - usual)));
    const lease = this.overload?.lease ?? new OverloadLease(now);
    this.overload = { forecast: new BacklogForecast(usual, now), lease };
    return { timeouts, patience: this.tolerances.withJitter(usual, spread) };
  }

  /**
   * Notes a start. Returns the reason to end the overload, if there is one.
   * @param overtakes Whether an older request keeps waiting.
   */
  started(now: number, backlog: number, overtakes: boolean): 'expired' | 'recovered' | undefined {
    if (this.overload === undefined) return undefined;
    const { forecast, lease } = this.overload;
    forecast.started(now, backlog, overtakes);
    if (lease.expires(now)) return 'expired';
    return forecast.isOver(now) ? 'recovered' : undefined;
  }

  /**
   * Notes an answer, and returns whether it ends a stall.
   * @param forecast The forecast that learns the duration: the current one, or the one at the request's start.
   */
  answered(duration: number, now: number, forecast: BacklogForecast | undefined): boolean {
    forecast?.finished(duration);
    if (!this.stalls.answered(duration, now)) return false;
    this.stalledUntil = now;
    this.window.length = 0;
    return true;
  }

  /** Called when the queue is empty or has returned to the order of arrival. */
  reset(): void {
    this.overload = undefined;
    this.window.length = 0;
  }
}
