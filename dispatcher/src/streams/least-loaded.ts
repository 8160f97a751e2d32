// The built-in send handler `leastLoaded`. Unlike a module, it sees the room that each provider has for the service.
import type { RequestView, SendHandler } from '../handlers/handlers.js';
import type { Provider } from '../providers/provider.js';
import type { Service } from './services.js';

/** While no provider has room, requests wait in the queue of one of them, from which `QueueBalancer` moves them. */
export class LeastLoaded implements SendHandler {
  constructor(private readonly service: Service) {}

  choose(_request: RequestView, up: readonly Provider[]): readonly Provider[] {
    const { service } = this;
    const open = up.filter(({ pacer }) => pacer.admits(service));
    const runs = ({ pacer }: Provider) => pacer.shareOf(service).runs;
    if (open.length > 0) return [open.reduce((best, provider) => (runs(provider) < runs(best) ? provider : best))];
    return [up.find(({ pacer }) => pacer.shareOf(service).waiting.size > 0) ?? up[0]!];
  }
}
