import type { UpstreamCounts } from '../providers/upstream.js';
import { ErrorShare } from './outcomes/error-share.js';
import { Outcomes } from './outcomes/outcomes.js';
import type { StreamStatus } from './status/stream-status.js';
import type { Stream } from './stream.js';

const noUpstreams = (): UpstreamCounts => ({ queued: 0, requested: 0, waiting: 0, live: 0, stale: 0, closed: 0 });
const running = ({ queued, requested, waiting, live, stale }: UpstreamCounts): number =>
  queued + requested + waiting + live + stale;

/**
 * Statistics of one service since dispatcher start. Counters never decrease when streams or sessions end. They are
 * updated incrementally, so reading them takes constant time regardless of the number of streams.
 */
export class ServiceTotals {
  /** Number of requests that joined an existing stream. `opened` counts the requests that created a stream. */
  shared = 0;
  opened = 0;
  refused = 0;
  readonly commands = { completed: 0, failed: 0, not_started: 0, unknown: 0 };
  /** Number of outcomes that were evicted before their time. */
  evictedOutcomes = 0;
  /** The completed runs of queries, how many of them were safety reruns, and their total duration in ms. */
  readonly queryRuns = { count: 0, safety: 0, ms: 0 };
  readonly outcomes = new Outcomes();
  readonly errorShare = new ErrorShare();
  /** Memory that the streams' retained responses take, in bytes. */
  retainedBytes = 0;
  /** When a provider last completed a stream. Unlike `outcomes`, it covers the clients of other nodes. */
  completedAt = Number.NEGATIVE_INFINITY;
  /** Time at which a caller last gave up, including those at other nodes. */
  timedOutAt = Number.NEGATIVE_INFINITY;
  /** Whether the latest request that got no answer had no provider. */
  lackedProvider = false;
  /** Whether a value or table has ever been awaited for longer than `loadWait`. */
  hasOverdueState = false;
  /** The provider whose queue last served the newest calls first, and when. */
  lastOverload: { readonly provider: string; readonly at: number } | undefined = undefined;
  /** The label of the provider whose handler last threw, and when. Only the stream's owner knows it. */
  lastThrown: { readonly provider: string; readonly at: number } | undefined = undefined;
  received = 0;
  receivedBytes = 0;
  /** Responses sent to subscribers, counted once per subscriber. Includes responses later dropped from an outbox. */
  delivered = 0;
  deliveredBytes = 0;
  /** Responses dropped because a subscriber was too slow. */
  overflowed = 0;
  /** Responses that a resuming or late subscriber missed because they were no longer retained. */
  forgotten = 0;
  /** Retained keys evicted because a stream exceeded its retention limit. */
  forgottenKeys = 0;
  /** Responses replaced by a newer response with the same key before delivery. */
  conflated = 0;
  /** Probes that a provider did not answer in time. */
  unansweredProbes = 0;
  /** Number of times a stream became stale. */
  becameStale = 0;
  /** Number of times a stream left a provider after `failoverAfter` had expired. */
  failovers = 0;
  readonly streams: Record<StreamStatus, number> = { pending: 0, live: 0, stale: 0 };
  readonly upstreams = noUpstreams();
  /**
   * Subscriptions at other cluster nodes. Counted separately from subscriptions at providers, so that cluster-wide
   * totals count nothing twice.
   */
  readonly atNodes = noUpstreams();
  /**
   * Total duration of finished stale periods, in ms. `staleSince` sums the start times of the ongoing stale periods.
   */
  private staleBefore = 0;
  private staleSince = 0;
  private staleCopies: Set<Stream> | undefined = undefined;

  /** Number of stale streams that are received from other cluster nodes, which count them too. */
  get staleFromNodes(): number {
    return this.staleCopies?.size ?? 0;
  }

  /** Number of active upstream subscriptions at providers. */
  get upstreamCount(): number {
    return running(this.upstreams);
  }

  /** Number of active upstream subscriptions at other cluster nodes. */
  get fromNodes(): number {
    return running(this.atNodes);
  }

  /** Returns the total time that the service's streams have been stale, including ongoing periods, in ms. */
  staleMs(now: number): number {
    return Math.max(0, this.staleBefore + this.streams.stale * now - this.staleSince);
  }

  /** Counts a stream in its current status. Call after the stream changes status or joins the service. */
  enter(stream: Stream): void {
    const { status, since } = stream;
    this.streams[status]++;
    if (status === 'stale') this.staleSince += since;
    this.reviewOrigin(stream);
  }

  /** Call after the upstream subscriptions of a stream have changed. */
  reviewOrigin(stream: Stream): void {
    if (stream.status !== 'stale' || stream.isClosed) return;
    this.staleCopies ??= new Set();
    if (stream.isNumberedElsewhere) this.staleCopies.add(stream);
    else this.staleCopies.delete(stream);
  }

  /** Removes a stream from the status counts. Call before the stream changes status or leaves the service. */
  leave(stream: Stream, now: number): void {
    const { status, since } = stream;
    this.streams[status]--;
    if (status !== 'stale') return;
    this.staleCopies?.delete(stream);
    this.staleSince -= since;
    this.staleBefore += now - since;
  }
}
