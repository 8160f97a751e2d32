// The built-in send handler `leastLoaded`. Unlike a module, it sees the room that each provider has for the service, and
// moves requests that are still waiting.
import type { Flushable } from '@trunkline/proto/internal';
import type { RequestView, SendHandler } from '../handlers/handlers.js';
import type { ServiceShare } from '../providers/pacer.js';
import type { Provider } from '../providers/provider.js';
import type { Upstream } from '../providers/upstream.js';
import type { Service } from './services.js';
import { responsiveProviders } from './status/failover.js';
import { streamOf } from './status/upstream-events.js';

/** While no provider has room, requests wait in the queue of one of them, and the others take theirs from it in order. */
export class LeastLoaded implements SendHandler, Flushable {
  /** The request queues that may not be empty. */
  private readonly queues = new Map<ServiceShare, Provider>();
  private isScheduled = false;

  constructor(private readonly service: Service) {}

  choose(_request: RequestView, up: readonly Provider[]): readonly Provider[] {
    const { service } = this;
    const open = up.filter(({ pacer }) => pacer.admits(service));
    const runs = ({ pacer }: Provider) => pacer.shareOf(service).runs;
    if (open.length > 0) return [open.reduce((best, provider) => (runs(provider) < runs(best) ? provider : best))];
    return [up.find(({ pacer }) => pacer.shareOf(service).waiting.size > 0) ?? up[0]!];
  }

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

  /** Yields the request at the front of a queue, for as long as other providers have room for it. */
  private *movable(): Generator<[Upstream, Provider[]]> {
    this.isScheduled = false;
    for (const [share, { pacer }] of this.queues) {
      for (let next = pacer.nextOf(share); next !== undefined; next = pacer.nextOf(share)) {
        const open = this.alternatives(next);
        if (open.length === 0) break;
        yield [next, open];
      }
      if (share.waiting.size === 0) this.queues.delete(share);
    }
  }

  private alternatives(upstream: Upstream): Provider[] {
    const stream = streamOf(upstream);
    const { core, service, failover, source } = stream;
    if (service.balancer !== this || core.stopping || upstream.provider.isNode) return [];
    // A provider that has failed the request, for example by lacking a handler, always has room.
    const hasFailed = (provider: Provider) => failover?.hasTried(provider) || source?.hasFailedAt(provider);
    return responsiveProviders(stream).filter(
      (provider) => stream.upstreamOf(provider) === undefined && provider.pacer.admits(service) && !hasFailed(provider),
    );
  }
}
