import type { UpstreamCounts } from '../providers/upstream.js';
import type { Stream, StreamStatus } from './stream.js';

const noUpstreams = (): UpstreamCounts => ({ queued: 0, requested: 0, waiting: 0, live: 0, stale: 0, closed: 0 });
const running = ({ queued, requested, waiting, live, stale }: UpstreamCounts): number =>
  queued + requested + waiting + live + stale;

/**
 * What a service has done since the dispatcher started, and how its streams are. The counters belong to the service, so
 * none of them falls when a stream or a session leaves. All of it is counted where it happens, for a run of messages at
 * once: to look at it costs the same with a million streams as with one.
 */
export class ServiceTotals {
  /** Requests that joined a stream which was there, those that opened one, and those that were refused. */
  shared = 0;
  opened = 0;
  refused = 0;
  received = 0;
  receivedBytes = 0;
  /** Responses for subscribers, once for each of them. Those that are dropped before they are sent count here, too. */
  delivered = 0;
  deliveredBytes = 0;
  /** Responses that subscribers did not get, as they were too slow. */
  overflowed = 0;
  /** Responses that were not kept for subscribers that came back or joined late. */
  forgotten = 0;
  /** Keys that had to make way for others, as there are more than are kept. */
  forgottenKeys = 0;
  /** Responses that were replaced by newer ones of the same key. */
  conflated = 0;
  /** Probes that a provider did not answer in time. */
  unansweredProbes = 0;
  /** How often a stream became stale. */
  becameStale = 0;
  readonly streams: Record<StreamStatus, number> = { pending: 0, live: 0, stale: 0 };
  readonly upstreams = noUpstreams();
  /** Those at other nodes of the cluster. They stand apart, so the numbers of all nodes add up. */
  readonly atNodes = noUpstreams();
  /** Time that streams were stale which are so no more, ms, and the sum of the moments since which the others are. */
  private staleBefore = 0;
  private staleSince = 0;

  /** Subscriptions at providers. */
  get upstreamCount(): number {
    return running(this.upstreams);
  }

  /** Streams that come from other nodes. */
  get fromNodes(): number {
    return running(this.atNodes);
  }

  /** For how long streams have been stale, all of them together, ms. It grows for as long as one is. */
  staleMs(now: number): number {
    return Math.max(0, this.staleBefore + this.streams.stale * now - this.staleSince);
  }

  /** A stream has its status from now on, or belongs to the service from now on. */
  enter({ status, since }: Stream): void {
    this.streams[status]++;
    if (status === 'stale') this.staleSince += since;
  }

  /** A stream is about to have another status, or to leave the service. */
  leave({ status, since }: Stream, now: number): void {
    this.streams[status]--;
    if (status !== 'stale') return;
    this.staleSince -= since;
    this.staleBefore += now - since;
  }
}
