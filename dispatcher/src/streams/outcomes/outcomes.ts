import type { ErrorCode } from '@trunkline/proto';
import { LastMinute, type RequestCounts } from './last-minute.js';

/** Upper bounds of the histogram of the time to the first response, in ms. */
export const LATENCY_BOUNDS = [5, 10, 25, 50, 100, 250, 500, 1000, 2500, 5000, 10_000, 30_000, Infinity];

/** A service is failing once this share and number of its requests have been faults for this long, in ms. */
const FAILING_SHARE = 0.1;
const MIN_FAULTS = 5;
const FAILING_AFTER = 20_000;
/** A rarely called service is judged by its consecutive faults, if they are less than this far apart, in ms. */
const STREAK_GAP = 300_000;

/** The errors that are the provider's fault, as opposed to a deliberate refusal. */
type Fault = 'thrown' | 'overdue';

/** The faults among the latest requests of a service, and when they began. */
export interface Faults extends Pick<RequestCounts, 'requests' | Fault> {
  since: number;
}

const exceedsShare = ({ thrown, overdue, requests }: RequestCounts): boolean =>
  requests > 0 && (thrown + overdue) / requests >= FAILING_SHARE;

const isLasting = (faults: Faults | undefined, lastAt: number): boolean =>
  faults !== undefined && faults.thrown + faults.overdue >= MIN_FAULTS && lastAt - faults.since >= FAILING_AFTER;

/** How the requests of one service have ended, and how long they waited. Every interface reports here. */
export class Outcomes {
  answered = 0;
  failed = 0;
  unanswered = 0;
  cancelled = 0;
  readonly failedByCode: Partial<Record<ErrorCode, number>> = {};
  lastError = '';
  lastErrorAt: number | undefined = undefined;
  /** Number of first responses in each bucket of `LATENCY_BOUNDS`, and the sum of their times. */
  readonly latencies = LATENCY_BOUNDS.map(() => 0);
  waitedMs = 0;
  readonly lastMinute = new LastMinute();
  /** The faults and cancelled calls since the provider last answered or refused a request. */
  private streak: Faults | undefined = undefined;
  /** Time of the fault since which the share has been exceeded. */
  private exceededSince = 0;
  private lastFaultAt = 0;
  private streakGrewAt = 0;

  responded(now: number, waitedMs: number): void {
    let bucket = 0;
    while (waitedMs > LATENCY_BOUNDS[bucket]!) bucket++;
    this.latencies[bucket]!++;
    this.waitedMs += waitedMs;
    const counts = this.lastMinute.at(now);
    counts.responses++;
    counts.waitedMs += waitedMs;
  }

  answer(now: number): void {
    this.answered++;
    this.streak = undefined;
    this.lastMinute.at(now).requests++;
  }

  /** @param isOverdue Whether the error means that no handler has answered in time. */
  fail(now: number, code: ErrorCode, isOverdue = code === 'TIMEOUT'): void {
    this.failed++;
    this.failedByCode[code] = (this.failedByCode[code] ?? 0) + 1;
    this.lastError = code;
    this.lastErrorAt = now;
    if (code === 'REFUSED') this.streak = undefined;
    this.addError(now, code === 'HANDLER_FAILED' ? 'thrown' : isOverdue ? 'overdue' : undefined);
  }

  leaveUnanswered(now: number): void {
    this.unanswered++;
    this.addError(now, 'overdue');
  }

  cancel(): void {
    this.cancelled++;
  }

  /** A caller may leave by choice, so its call is unanswered only if the service has stopped answering altogether. */
  cancelCall(now: number): void {
    if (isLasting(this.streakAt(now), this.streakGrewAt)) this.leaveUnanswered(now);
    else {
      this.cancel();
      this.extendStreak(now, 'overdue');
    }
  }

  private extendStreak(now: number, fault: Fault): void {
    this.streak = this.streakAt(now) ?? { since: now, requests: 0, thrown: 0, overdue: 0 };
    this.streak.requests++;
    this.streak[fault]++;
    this.streakGrewAt = now;
  }

  private addError(now: number, fault: Fault | undefined): void {
    const counts = this.lastMinute.at(now);
    if (fault !== undefined) {
      if (!exceedsShare(this.lastMinute.sum(now))) this.exceededSince = now;
      this.extendStreak(now, fault);
      this.lastFaultAt = now;
      counts[fault]++;
    }
    counts.requests++;
    counts.errors++;
  }

  private streakAt(now: number): Faults | undefined {
    return now - this.streakGrewAt < STREAK_GAP ? this.streak : undefined;
  }

  /** Returns the faults for which the service counts as failing, if it does. */
  failing(now: number): Readonly<Faults> | undefined {
    const counts = this.lastMinute.sum(now);
    const recent = exceedsShare(counts) ? { ...counts, since: this.exceededSince } : undefined;
    if (isLasting(recent, this.lastFaultAt)) return recent;
    return isLasting(this.streakAt(now), this.streakGrewAt) ? this.streak : undefined;
  }
}
