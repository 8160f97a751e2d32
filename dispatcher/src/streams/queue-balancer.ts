// Moves queued requests to a provider that has room: always with the send handler `leastLoaded`, and with `failoverAfter`
// if their provider's last call has missed its deadline. A moved request starts at once, so it cannot move back and forth.
import type { Flushable } from '@trunkline/proto/internal';
import type { ServiceShare } from '../providers/pacer.js';
import type { Provider } from '../providers/provider.js';
import type { Upstream } from '../providers/upstream.js';
import { LeastLoaded } from './least-loaded.js';
import { askSendHandler } from './provider-choice.js';
import type { Service } from './services.js';
import { responsiveProviders } from './status/failover.js';
import { streamOf } from './status/upstream-events.js';

export class QueueBalancer implements Flushable {
  /** The request queues that may not be empty. */
  private readonly queues = new Map<ServiceShare, Provider>();
  private isScheduled = false;

  constructor(private readonly service: Service) {}

  /** Called when a request has been queued or has freed its place, and when another provider becomes available. */
  review({ queued, share, provider }: Upstream): void {
    if (queued) this.queues.set(share, provider);
    if (this.queues.size === 0 || this.isScheduled) return;
    this.isScheduled = true;
    // The caller may be in the middle of changing a stream.
    this.service.core.context.flusher.add(this);
  }

  flush(): void {
    this.service.core.bulkTasks.each(this.movable(), ([upstream, open]) => {
      const stream = streamOf(upstream);
      stream.leaveUpstream(upstream, true);
      stream.assign(stream.service.candidates(stream.code, open));
    });
  }

  private get movesAll(): boolean {
    return this.service.sendHandler instanceof LeastLoaded;
  }

  /** Yields the request at the front of a queue, for as long as other providers have room for it. */
  private *movable(): Generator<[Upstream, readonly Provider[]]> {
    this.isScheduled = false;
    for (const [share, { pacer }] of this.queues) {
      while (this.movesAll || share.hasMissedDeadline) {
        const next = pacer.nextOf(share);
        if (next === undefined) break;
        const open = this.alternatives(next);
        if (open.length === 0) break;
        yield [next, open];
      }
      if (share.waiting.size === 0) this.queues.delete(share);
    }
  }

  private alternatives(upstream: Upstream): readonly Provider[] {
    const stream = streamOf(upstream);
    const { core, service, failover, source } = stream;
    if (service.balancer !== this || core.stopping || upstream.provider.isNode) return [];
    // A provider that has failed the request, for example by lacking a handler, always has room.
    const hasFailed = (provider: Provider) => failover?.hasTried(provider) || source?.hasFailedAt(provider);
    const open = responsiveProviders(stream).filter(
      (provider) => stream.upstreamOf(provider) === undefined && provider.pacer.admits(service) && !hasFailed(provider),
    );
    if (this.movesAll || open.length === 0) return open;
    // A send handler that has chosen several providers wants each of them.
    if (stream.upstreams.length > 1) return [];
    const healthy = open.filter(({ pacer }) => !pacer.shareOf(service).hasMissedDeadline);
    return askSendHandler(service, stream, healthy.length > 0 ? healthy : open);
  }
}
