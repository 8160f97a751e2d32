import type { Clock, ErrorCode, Log } from '@trunkline/proto/internal';
import { type FailureCause, type FailureName, failureCauses } from './failure-causes.js';

/** Time for which a failure stays in the problem list by default, in ms. */
const LISTED_FOR = 60_000;
/** Maximum number of services and queues that are remembered for one cause. */
const MAX_CODES = 100;
/** The codes with which a provider refuses a request on purpose. */
const REFUSALS: ReadonlySet<ErrorCode> = new Set(['REFUSED', 'PARAMS_INVALID', 'FORBIDDEN']);

/** Whether an error is a decision about one request, as opposed to an outage, which is retryable. */
export const isRefusal = ({ code, retryable }: { readonly code: ErrorCode; readonly retryable?: boolean }): boolean =>
  REFUSALS.has(code) && !retryable;

/** The failures of one cause. A series ends when none has occurred for as long as they are listed. */
export class FailureSeries {
  /** Number of failures since the dispatcher started. */
  total = 0;
  /** The part of `total` that providers have refused on purpose. */
  deliberate = 0;
  /** Number of failures in the latest series. */
  count = 0;
  since = 0;
  lastAt = Number.NEGATIVE_INFINITY;
  /** The reason of the latest failure. */
  detail = '';
  /** The service or queue of the latest failure, or 0. */
  lastCode = 0;
  /** The failures of each affected service or queue in the latest series. */
  private readonly codes = new Map<number, { count: number; lastAt: number }>();
  private readonly listedFor: number;
  /** The latest series without deliberate refusals, which must not prolong its warning. */
  private readonly faults = { count: 0, lastAt: Number.NEGATIVE_INFINITY };

  constructor(
    readonly name: FailureName,
    readonly cause: FailureCause,
  ) {
    this.listedFor = cause.listedFor ?? LISTED_FOR;
  }

  add(now: number, count: number, detail: string, code: number): void {
    this.faults.count = this.recentFaults(now) + count;
    this.faults.lastAt = now;
    this.record(now, count, detail, code);
  }

  addDeliberate(now: number, detail: string, code: number): void {
    this.deliberate++;
    this.record(now, 1, detail, code);
  }

  private record(now: number, count: number, detail: string, code: number): void {
    if (!this.isRecent(now)) {
      this.count = 0;
      this.since = now;
      this.codes.clear();
    }
    this.total += count;
    this.count += count;
    this.lastAt = now;
    this.detail = detail;
    this.lastCode = code;
    if (code === 0) return;
    const { codes } = this;
    const ofCode = codes.get(code) ?? { count: 0, lastAt: now };
    ofCode.count += count;
    ofCode.lastAt = now;
    if (codes.set(code, ofCode).size > MAX_CODES) codes.delete(codes.keys().next().value!);
  }

  recentFaults(now: number): number {
    return now - this.faults.lastAt < this.listedFor ? this.faults.count : 0;
  }

  isRecent(now: number): boolean {
    return now - this.lastAt < this.listedFor;
  }

  /** Returns the services and queues that have had a failure recently, each with its number of failures. */
  recentCodes(now: number): { readonly code: number; readonly count: number }[] {
    const recent = [...this.codes].filter(([, { lastAt }]) => now - lastAt < this.listedFor);
    return recent.map(([code, { count }]) => ({ code, count }));
  }
}

/** Counts rejections, losses and failures by cause, for the problem list and the metrics. */
export class Failures {
  private readonly series = new Map(
    Object.entries(failureCauses).map(([name, cause]) => [name, new FailureSeries(name as FailureName, cause)]),
  );
  private readonly watched: { readonly name: FailureName; readonly read: () => number; seen: number }[] = [];

  constructor(private readonly clock: Clock) {}

  /** @param code The affected service or queue, or 0. */
  note(name: FailureName, detail = '', code = 0, count = 1): void {
    if (count > 0) this.series.get(name)?.add(this.clock.now(), count, detail, code);
  }

  /** Notes the error that ended a stream. */
  noteEnding(name: FailureName, error: { readonly code: ErrorCode; readonly retryable?: boolean }, code: number): void {
    if (!isRefusal(error)) this.note(name, error.code, code);
    else this.series.get(name)?.addDeliberate(this.clock.now(), error.code, code);
  }

  /** Follows a counter of a path that is too hot for `note`, or that cannot reach this object. */
  watch(name: FailureName, read: () => number): void {
    this.watched.push({ name, read, seen: 0 });
  }

  /** Notes the increase of the watched counters. */
  sample(): void {
    for (const counter of this.watched) {
      const value = counter.read();
      this.note(counter.name, '', 0, value - counter.seen);
      counter.seen = value;
    }
  }

  all(): FailureSeries[] {
    this.sample();
    return [...this.series.values()];
  }
}

interface FailureFields {
  readonly failure?: FailureName;
  readonly error?: unknown;
  readonly reason?: unknown;
}

/**
 * Returns a log that also notes each entry whose field `failure` names a cause, at any level. A module therefore needs
 * only its log to report a failure, and logs the repetitions that would flood the log at the level `debug`.
 */
export function countingLog(log: Log, failures: () => Failures | undefined): Log {
  const at = (level: keyof Log) => (fields: FailureFields, message: string) => {
    if (fields.failure !== undefined) {
      const reason = fields.error ?? fields.reason;
      failures()?.note(fields.failure, typeof reason === 'string' ? `${message}: ${reason}` : message);
    }
    log[level](fields, message);
  };
  return { debug: at('debug'), info: at('info'), warn: at('warn'), error: at('error') };
}
