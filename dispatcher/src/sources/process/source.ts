import { type Clock, type Log, MAX_DELAY, onAbort, type payload, Timer, type Timers } from '@trunkline/proto/internal';
import { Throttle } from '../../access/throttle.js';
import { exponentialDelay } from '../../core/backoff.js';
import type { SourceIo } from './io.js';
import type { Outlet } from './outlet.js';
import type { Permit, Standing } from './permit.js';
import type { ResultRecord } from './result-record.js';
import type { SavedBudget } from './saved-budget.js';
import type { StoredState } from './stored-state.js';

/** The environment of a source. Tests substitute a simulated clock. */
export interface SourceContext {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly log: Log;
  /** Default: the real network and processes. */
  readonly io?: SourceIo;
  /** Removes secrets from text that came from a source or from the configuration. */
  redact(text: string): string;
  /**
   * Adds a secret that was obtained at run time, such as an access token.
   * @param slot Replaces the previous secret of this slot, so that one which changes all the time displaces no others.
   */
  hide?(secret: string, slot?: string): void;
  /** Receives each step of the pipeline, for `trunkline sources --try`. */
  trace?(step: 'request' | 'response' | 'sent' | 'received' | 'selected' | 'stderr' | 'warning', text: string): void;
}

/** Detaches a stream from its source. */
export type Leave = () => void;

/**
 * A running source, which feeds the streams of its services. A source in `sources` attaches streams synchronously, so
 * that a reload can move them to its successor in one step.
 */
export interface Source<Service, Joined extends Leave | Promise<Leave> = Leave> {
  /** @throws TrunklineError PARAMS_INVALID, LIMIT_EXCEEDED or REFUSED. */
  join(service: Service, outlet: Outlet): Joined;
  /** Takes over new limits, and keeps its connections, results and schedules. Returns false for any other change. */
  renew?(definition: never): boolean;
  /** What is left of the source's limits, for the next runner. */
  readonly standing?: Standing;
  /** Continues from what another runner has left. */
  inherit?(handover: payload.SourceHandover): void;
  /** Missing if the kind of source polls nothing. */
  readonly poller?: {
    invalidate(service: Service, pattern: unknown, isComplete: boolean): void;
    readonly table: { forgetUnused(): number };
    readonly restorer: { restoreWaiting(): void };
  };
  /** Missing if the kind of source has no logins. */
  readonly client?: { readonly oauth: { resume(): void } | undefined };
  /** Fills the bucket, and retries the polls that have failed. */
  resetBudget?(): void;
  /** The gauges that only the source knows. */
  figures(): Partial<payload.SourceFigures>;
  /** Releases connections, timers and processes. The streams have left before. */
  close(): void | Promise<void>;
}

export interface SourceParts {
  readonly context: SourceContext;
  readonly statistics: SourceStatistics;
}

/** The surroundings in which a source is opened. */
export interface SourceSetting extends SourceParts {
  /** The source of the same name that a reload replaces, whose budget and pauses still apply. */
  readonly previous?: unknown;
  readonly permit: Permit;
  readonly saved: StoredState;
  readonly savedBudget?: SavedBudget;
  /** The records of the services that set `saveResults`, by code. */
  readonly results?: ReadonlyMap<number, ResultRecord>;
}

/** @commonLimit Retained data per source | {bytes} | A poll is stale, and a feed's message is not retained. */
export const MAX_RETAINED_BYTES = 256 * 1024 * 1024;
/** Minimum time between two warnings about one source, in ms. */
const WARN_EVERY = 60_000;

/** A failure whose message is free of secrets, and can be shown to subscribers. */
export class SourceError extends Error {
  /** @param isUnreachable Whether the failure affects all requests alike, as when no connection can be opened. */
  constructor(
    message: string,
    readonly isUnreachable = false,
  ) {
    super(message);
  }
}

/** Shortens an error text from an upstream or a module. */
export const excerptOf = (text: string): string => text.slice(0, 160).toWellFormed();

const MAX_BACKOFF = 300_000;

/** Returns the delay after a number of consecutive failures. It doubles from `first` up to five minutes or `longest`. */
export const backoff = (first: number, failures: number, longest = 0): number =>
  exponentialDelay(Math.min(MAX_BACKOFF, first), Math.max(MAX_BACKOFF, longest), failures - 1);

/** A restartable timeout with a callback. A delay beyond the limit of a timer is shortened to that limit. */
export class Timeout extends Timer {
  constructor(
    private readonly timers: Timers,
    onTimer: () => void,
  ) {
    super({ onTimer });
  }

  start(delay: number): void {
    this.timers.start(this, Math.min(MAX_DELAY, Math.max(0, delay)));
  }

  stop(): void {
    this.timers.stop(this);
  }
}

/**
 * Runs a task with a signal that aborts at the time limit or with `outer`. Rejects then even if the task ignores it.
 * @param what Begins the message of the timeout, as in "no response".
 */
export function withTimeout<T>(
  { timers, ms, what, outer }: { timers: Timers; ms: number; what: string; outer?: AbortSignal },
  task: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const controller = new AbortController();
  return new Promise((resolve, reject) => {
    const abort = (reason: unknown) => {
      reject(reason);
      controller.abort(reason);
    };
    const timer = new Timeout(timers, () => abort(new SourceError(`${what} within ${ms / 1000} s`)));
    outer?.throwIfAborted();
    timer.start(ms);
    const unlisten = outer && onAbort(outer, () => abort(outer.reason));
    const done = () => {
      timer.stop();
      unlisten?.();
    };
    task(controller.signal).then(resolve, reject).finally(done);
  });
}

/** The counters and the last error of one source. They outlive reloads. */
export class SourceStatistics {
  requests = 0;
  notModified = 0;
  errors = 0;
  messages = 0;
  unmatched = 0;
  successes = 0;
  private lastError = '';
  private lastErrorAt: number | undefined = undefined;
  private readonly warnings: Throttle;
  private readonly overloads: Throttle;
  private owesRecovery = false;
  private readonly statuses = new Set<number>();
  private readonly advised = new Set<string>();

  constructor(
    readonly name: string,
    private readonly context: SourceContext,
  ) {
    this.warnings = new Throttle(context.clock, WARN_EVERY);
    this.overloads = new Throttle(context.clock, WARN_EVERY);
  }

  /**
   * Counts a failure, and logs at most one failure per minute so that a dead source does not flood the log.
   * @returns The reason to report to subscribers.
   */
  failed(problem: string): string {
    const { log } = this.context;
    this.errors++;
    this.lastError = problem;
    this.lastErrorAt = this.context.clock.now();
    if (this.warnings.allows()) {
      this.owesRecovery = true;
      log.warn({ source: this.name, problem, errors: this.errors }, 'source failed');
    }
    return this.reason(problem);
  }

  /** Logs that a stream waits for a spent budget, and returns the problem. */
  spent(problem: string): string {
    const advice =
      'restarts do not reset the count; if the API has requests left, run "trunkline resume-source CODE --reset-budget"';
    if (this.warnings.allows())
      this.context.log.warn({ source: this.name, problem, advice }, 'source has spent its budget');
    return problem;
  }

  /** Logs that clients give up because their requests wait for the given options. */
  overloaded(limits: string): void {
    const advice = `clients give up while their requests wait for ${limits}; allow more if the upstream can take it, or send fewer distinct requests`;
    if (this.overloads.allows()) this.context.log.warn({ source: this.name, advice }, 'source is overloaded');
  }

  /** Logs once which option decides a case that only the user can judge. The text must not vary with the data. */
  advise(advice: string, code?: number): void {
    const key = `${code} ${advice}`;
    if (this.advised.has(key)) return;
    this.advised.add(key);
    this.context.log.warn({ source: this.name, code, advice }, 'check the configuration of the source');
    this.context.trace?.('warning', advice);
  }

  /** Notes that the upstream was reached, with the HTTP status if there is one. */
  answered(status = 0): void {
    this.statuses.add(status);
  }

  /** Returns the statuses of the answers since the last call. */
  takeStatuses(): number[] {
    const statuses = [...this.statuses];
    this.statuses.clear();
    return statuses;
  }

  succeeded(): void {
    this.successes++;
    if (this.owesRecovery) this.context.log.info({ source: this.name }, 'source is responding');
    this.owesRecovery = false;
  }

  reason(problem: string): string {
    return `${this.name}: ${problem}`;
  }

  figures(kind: string, gauges: Partial<payload.SourceFigures>): payload.SourceFigures {
    const { name, requests, notModified, errors, messages, unmatched, lastError } = this;
    const none = { streams: 0, stale: 0, budgetLeft: 0, budgetUsed: 0, intervalMs: 0, connections: 0 };
    const age = this.lastErrorAt !== undefined && {
      lastErrorAgeMs: Math.round(this.context.clock.now() - this.lastErrorAt),
    };
    return { name, kind, requests, notModified, errors, messages, unmatched, lastError, ...age, ...none, ...gauges };
  }
}

/** Describes a network error by its code alone, because the message can contain the URL or a header. */
export function codeOf(error: unknown): string {
  const { code, cause } = error as { code?: unknown; cause?: unknown };
  if (typeof code === 'string' && /^[A-Z][A-Z\d_]*$/.test(code)) return code;
  return cause instanceof Error ? codeOf(cause) : 'request failed';
}
