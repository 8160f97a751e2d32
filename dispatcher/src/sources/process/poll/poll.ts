import type { Verdict } from '../error-rules.js';
import type { Timeout } from '../source.js';
import { nextDateChange } from '../templates.js';
import type { Batch } from './batch.js';
import type { Waiters } from './fair-queue.js';
import type { Page, Pass, PolledService } from './fetcher.js';
import type { ListCheck } from './list-check.js';
import type { StateReader } from './state-reader.js';

/** Minimum time from a response to the request that an invalidation causes, in ms. */
const INVALIDATED_AFTER = 1000;
/** The interval by which a request with `once` backs off and becomes late, in ms. */
const ONCE_INTERVAL = 5000;
/** Maximum number of sessions in whose turns one poll can be sent. */
const MAX_WAITERS = 32;

/** What to request. A batched key shares its target with the other keys of its batch. */
export interface Target<Service = PolledService> {
  readonly service: Service;
  readonly params: unknown;
}

/** Where the pages of a poll come from. */
export interface Origin {
  /** The Unix time of the response, in ms. */
  readonly date: number;
  /** The Unix time in ms from which the request names another date, or Infinity. */
  readonly validUntil: number;
  /** The fetcher's scope at the request. */
  readonly scope: string | undefined;
  /** Whether the pages come from a saved result. */
  readonly isRestored: boolean;
}

export const validityOf = ({ path, post, command }: PolledService, sentAt: number): number =>
  nextDateChange([path, post, command], sentAt);

/** A complete response. */
export interface Result {
  readonly pages: readonly Page[];
  readonly origin: Origin;
}

/** One stream that reads a poll. */
export interface Reader extends Target {
  readonly state: StateReader;
  readonly listCheck: ListCheck;
  /** The version of the poll that the stream has read last. */
  version: number;
  /** The Unix time in ms of the response from which the stream has its values. */
  date: number | undefined;
}

/** The state of one request that any number of streams share, or of one key of a batch. Times are clock values in ms. */
export class Poll {
  readonly readers = new Set<Reader>();
  /** The latest definition of each service that has read the poll, by code. */
  readonly services = new Map<number, PolledService>();
  /** The params of the latest request of each of those services. */
  readonly params = new Map<number, unknown>();
  /** The shortest interval that a reader asks for. */
  every = Number.POSITIVE_INFINITY;
  /** The minimum interval that the server asks for. */
  minInterval = 0;
  /** The last complete response. */
  pages: readonly Page[] | undefined = undefined;
  origin: Origin | undefined = undefined;
  /** The last response from which each service has selected values, by code. */
  readonly lastGood = new Map<number, Result>();
  /** Size of `pages` and of the older responses in `lastGood`, in bytes. */
  bytes = 0;
  /** Number of times that `pages` has changed. */
  version = 0;
  /** Time of the last response or failure. */
  polledAt = Number.NEGATIVE_INFINITY;
  succeededAt: number | undefined = undefined;
  /** Number of consecutive failures. */
  failures = 0;
  /** The delay after the last failure. Undefined after a success. */
  backoff: number | undefined = undefined;
  /** The reason why the last request failed. */
  failure: string | undefined = undefined;
  /** The reason why the request is not sent in time. */
  delay: string | undefined = undefined;
  /** The reason why the source will not serve the request. */
  refusal: string | undefined = undefined;
  /** Set if only a status such as 404 has caused the refusal, which does not apply to a stream that has had data. */
  doubt: { readonly verdict: Verdict; readonly until: number } | undefined = undefined;
  /** The requests in progress, which can include redirects and further pages. */
  pass: Pass | undefined = undefined;
  /** Whether the upstream has announced a change since the last request began. */
  isInvalidated = false;

  constructor(
    readonly id: string,
    /** The ID of the poll that sends the same request and follows no pages, which may be this poll. */
    readonly firstPageId: string,
    /** What the readers request. It follows them, so that a reload takes effect. */
    public target: Target,
    readonly batched: { readonly batch: Batch; readonly key: string } | undefined,
    /** Fires when the next request is due or, once the poll is queued, when that request is late. */
    readonly due: Timeout,
    /** Fires when a poll without readers is forgotten. */
    readonly expiry: Timeout,
  ) {}

  /** Updates what depends on the set of readers, which must not be empty. */
  readersChanged(): void {
    const readers = [...this.readers];
    this.every = readers.reduce((least, { service }) => Math.min(least, service.every ?? ONCE_INTERVAL), Infinity);
    const { service, params } = readers.reduce((a, b) =>
      (b.service.maxPages ?? 0) >= (a.service.maxPages ?? 0) ? b : a,
    );
    this.target = { service, params };
  }

  /** Whether the request has delivered a value, also before a reload, a takeover or a restart. */
  get hasWorked(): boolean {
    const isProven = ({ state: { outlet } }: Reader) => outlet.hasWorked || outlet.isResumed;
    return this.pages !== undefined || [...this.readers].some(isProven);
  }

  get isSaved(): boolean {
    return [...this.services.values()].some(({ saveResults }) => saveResults);
  }

  get isUnsent(): boolean {
    return this.failures === 0 && (this.pass ?? this.pages ?? this.refusal) === undefined;
  }

  /** Whether the poll is idle and healthy, and one request has been enough for it. */
  get canShare(): boolean {
    return (
      this.readers.size > 0 &&
      this.pages?.length === 1 &&
      this.pages[0]!.selectedFor === undefined &&
      (this.pass ?? this.failure ?? this.refusal) === undefined
    );
  }

  /** Whether a stream still has values from before a reload that has changed how they are selected. */
  get hasOutdatedReader(): boolean {
    return [...this.readers].some(({ state }) => state.outlet.isOutdated);
  }

  /** Whether the pages were requested for an earlier date than the templates now give. */
  get isOfEarlierDate(): boolean {
    return this.origin !== undefined && Date.now() >= this.origin.validUntil;
  }

  get dueAt(): number {
    const { origin } = this;
    const regular = Math.min(this.every, origin === undefined ? Infinity : origin.validUntil - origin.date);
    const delay = Math.min(this.backoff ?? regular, this.isInvalidated ? INVALIDATED_AFTER : Infinity);
    return this.polledAt + Math.max(this.minInterval, delay);
  }

  get interval(): number {
    return Math.max(this.every, this.minInterval);
  }

  /** The users and sessions that subscribe to the poll's streams. */
  get waiters(): Waiters {
    const waiters: number[] = [];
    for (const { state } of this.readers) {
      if (waiters.push(...state.outlet.waiters) >= 2 * MAX_WAITERS) break;
    }
    return waiters;
  }

  get problem(): string | undefined {
    return this.delay ?? this.failure;
  }
}
