import type { Clock, payload } from '@trunkline/proto/internal';
import { exponentialDelay } from '../../core/backoff.js';
import type { HttpSourceDefinition } from '../kinds/http.js';
import { MAX_PAUSE } from '../ledger.js';
import { PERMIT_POLL, type Permit, type Standing, UNLIMITED } from './permit.js';
import type { Pause } from './rate-limit.js';
import type { SavedBudget } from './saved-budget.js';
import type { SavedQuota } from './saved-quota.js';

/** Share of the allowed rate that is used. A server counts arrivals, which can be closer together than departures. */
const MARGIN = 0.95;
/** Shortest pause after a rate limit response that states no duration, in ms. Each consecutive one doubles the pause. */
const FIRST_PAUSE = 2000;
/** The same for a response that may be a ban, such as 403 or 418. */
export const BAN_PAUSE = 60_000;
const MAX_GUESSED_PAUSE = 3_600_000;
const MIN_PAUSE = 1000;
/** Shortest wait, in ms. A mere rounding error would be lost when added to the time, so its timer would fire at once. */
const MIN_WAIT = 0.001;
const MIN_PACE = 1 / 64;
/** Rise of the pace with each success. Hundreds of requests then succeed before the next rejection. */
const RECOVERY = 0.001;
/** Time after the last pause within which the pace is normal again, however few requests are sent, in ms. */
const RECOVERS_WITHIN = 600_000;
/** Time constant of the moving average of the request rate, in ms. */
const AVERAGED = 30_000;
/** A bucket that fills within this time is full after any restart, so its requests need not wait for storage, in ms. */
const SHORTEST_RESTART = 200;
/**
 * From this period or time to fill the bucket on, the requests are saved instead of the bucket, in ms. A restart needs a
 * new burst to fetch its results again, and would wait too long for it. Otherwise, counting would take too many writes.
 */
const SLOW = { per: 600_000, fill: 60_000 };

export type Limit = HttpSourceDefinition['budget'];

/**
 * A token bucket that never allows more than the budget in any period, together with the pauses that a server asks for.
 * A rejection halves the pace and ends bursts, because the server's real limit is evidently lower or stricter.
 */
export class Budget {
  private tokens: number;
  private filledAt: number;
  private pausedUntil = Number.NEGATIVE_INFINITY;
  private guessedPauses = 0;
  /** The share of the budget's rate that is in use. */
  private pace = 1;
  /** Whether a request has succeeded since the pace was last lowered. */
  private hasSucceeded = true;
  /** Moving average of the requests per ms. */
  private recentRate = 0;

  constructor(
    private readonly clock: Clock,
    public limit: Limit,
    private readonly permit: Permit = UNLIMITED,
    private readonly saved?: SavedBudget,
  ) {
    if (saved !== undefined) saved.bucket = this;
    this.tokens = limit.burst;
    this.filledAt = clock.now();
  }

  /** Tokens per ms. The burst counts against the budget, so the refill in one period leaves room for it. */
  private get rate(): number {
    const { requests, burst, per } = this.limit;
    return (this.pace * MARGIN * (requests - burst + 1)) / per;
  }

  private refill(): number {
    const now = this.clock.now();
    this.tokens = Math.min(this.pace < 1 ? 1 : this.limit.burst, this.tokens + (now - this.filledAt) * this.rate);
    this.pace = Math.min(1, this.pace + Math.max(0, now - Math.max(this.filledAt, this.pausedUntil)) / RECOVERS_WITHIN);
    this.recentRate *= Math.exp((this.filledAt - now) / AVERAGED);
    this.filledAt = now;
    return this.tokens;
  }

  /** Remaining duration of a pause, in ms. */
  get pause(): number {
    return Math.max(0, this.pausedUntil - this.clock.now());
  }

  /** The tokens in the bucket, including a fraction. */
  get level(): number {
    return this.refill();
  }

  /** Returns the time until a number of requests may be sent at once, or the burst if that is smaller, in ms. */
  timeToSave(requests: number): number {
    return (Math.max(0, Math.min(requests, this.limit.burst) - this.refill()) * this.pace) / this.rate;
  }

  /** Number of requests that may be sent at once. */
  get left(): number {
    if (this.pause > 0 || !this.permit.isValid) return 0;
    return Math.min(Math.floor(this.refill()), this.quota?.left(this.limit) ?? this.limit.burst);
  }

  /** The count of requests, if it is saved instead of the bucket. */
  get quota(): SavedQuota | undefined {
    const { requests, burst, per } = this.limit;
    const isSlow = per >= SLOW.per || (burst * per) / (requests - burst + 1) >= SLOW.fill;
    return isSlow ? this.saved?.quota : undefined;
  }

  /** Says until when the saved quota allows no request, or is undefined if it allows one. */
  get exhaustion(): string | undefined {
    const ms = this.quota?.spentFor(this.limit) ?? 0;
    if (ms === 0) return undefined;
    const end = new Date(Math.ceil((Date.now() + ms) / 1000) * 1000).toISOString().replace('.000', '');
    return `the budget of ${this.limit.requests} requests is spent until ${end}`;
  }

  /** The recent request rate, as a percentage of the rate that the budget allows. */
  get used(): number {
    this.refill();
    return Math.min(100, Math.round((100 * this.recentRate * this.limit.per) / this.limit.requests));
  }

  /** Time until the bucket has a token, in ms. A pace that recovers shortens it, so it is computed again meanwhile. */
  private get refillTime(): number {
    const time = (1 - this.refill()) / this.rate;
    return this.pace < 1 ? Math.min(time, RECOVERS_WITHIN / 10) : time;
  }

  /** Spends one request and returns 0, or returns the time until a request may be sent, in ms. */
  take(): number {
    const wait = Math.max(this.pause, this.refillTime, this.permit.isValid ? 0 : PERMIT_POLL) || this.save();
    if (wait > 0) return Math.max(wait, MIN_WAIT);
    this.tokens--;
    this.recentRate += 1 / AVERAGED;
    return 0;
  }

  /** Takes back a request that was paid for at the given time, and then not sent. */
  refund(paidAt: number): void {
    // What has refilled since might have overflowed without the request, and could then exceed the budget.
    const rest = Math.max(0, 1 - (this.clock.now() - paidAt) * this.rate);
    this.tokens = Math.min(this.limit.burst, this.refill() + rest);
    this.quota?.refund();
  }

  /** Fills the bucket. */
  reset(): void {
    this.refill();
    this.tokens = this.limit.burst;
  }

  /** Whether requests wait for the bucket or the quota, rather than for a pause or a permit. */
  get isSpent(): boolean {
    return this.pause === 0 && this.permit.isValid && this.left === 0;
  }

  /** Returns 0 if the saved state covers one more request, or else the time until the next attempt, in ms. */
  private save(): number {
    if (this.quota !== undefined) return this.quota.take(this.limit);
    const { burst } = this.limit;
    const outlastsRestart = burst / this.rate > SHORTEST_RESTART;
    return outlastsRestart && this.saved?.reserve(this.tokens - 1, burst) === false ? PERMIT_POLL : 0;
  }

  /**
   * Pauses all requests. An unknown duration doubles until `succeeded` is called.
   * @param shortest The first pause if the duration is unknown, in ms.
   */
  pauseFor(duration: Pause, shortest = FIRST_PAUSE): void {
    // Requests that were already in progress report the same limit again.
    if (duration === 'unknown' && this.pause > 0) return;
    const guess = () => exponentialDelay(shortest, MAX_GUESSED_PAUSE, this.guessedPauses++);
    const ms = Math.min(MAX_PAUSE, Math.max(MIN_PAUSE, duration === 'unknown' ? guess() : duration));
    this.pausedUntil = Math.max(this.pausedUntil, this.clock.now() + ms);
    this.permit.changed();
  }

  get standing(): Standing {
    const left = Math.floor(this.refill());
    return { left, pauseMs: Math.ceil(this.pause), waitMs: 0, pace: Math.round(1000 * this.pace) };
  }

  /** Continues the bucket of another runner, so that the two together stay within the budget. */
  inherit({ left, idleMs, pauseMs, pace }: payload.SourceHandover): void {
    if (pace > 0) this.pace = Math.min(1, Math.max(MIN_PACE, pace / 1000));
    this.lowerTo(left, idleMs);
    this.pausedUntil = Math.max(this.pausedUntil, this.clock.now() + Math.min(MAX_PAUSE, pauseMs));
  }

  /** Continues a bucket that had `left` tokens some time ago. */
  lowerTo(left: number, idleMs: number): void {
    this.tokens = Math.min(this.refill(), left + idleMs * this.rate);
  }

  /** Lowers the pace after the server has rejected a request for its rate. */
  slowDown(): void {
    if (!this.hasSucceeded || this.pause > 0) return;
    this.hasSucceeded = false;
    this.refill();
    this.pace = Math.max(MIN_PACE, this.pace / 2);
  }

  succeeded(): void {
    if (this.pause > 0) return;
    this.guessedPauses = 0;
    this.hasSucceeded = true;
    this.refill();
    this.pace = Math.min(1, this.pace + RECOVERY);
  }
}
