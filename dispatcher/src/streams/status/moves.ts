// Counts and logs the moves that `failoverAfter` causes. Streams do not fail back, so lost redundancy would go unnoticed.
import { Throttle } from '../../access/throttle.js';
import type { Upstream } from '../../providers/upstream.js';
import type { Service } from '../services.js';
import type { Stream } from '../stream.js';
import type { Failover } from './failover.js';

/** In this time, in ms, a service logs one line per provider and one about loads, up to `MAX_LINES`. */
const LOG_INTERVAL = 60_000;
const MAX_LINES = 10;

const STILL_LOADING =
  'a stream has failed over repeatedly without a delivery: if its handler is still loading, set "maxLoadTime" on the service above the longest load';

const throttles = new WeakMap<Service, Throttle>();
/** The searches whose last move has cancelled a load. */
const interrupted = new WeakSet<Failover>();

/** Whether a provider has yet to send its first response, or all rows of a table. */
export function isLoading(stream: Stream, upstream: Upstream): boolean {
  if (stream.completeness?.awaits(upstream)) return true;
  return stream.isTable ? upstream.state === 'requested' : !upstream.hasResponded;
}

/** Called before a stream cancels an upstream subscription because `failoverAfter` has expired. */
export function recordMove(stream: Stream, upstream: Upstream): void {
  if (upstream.state === 'live') stream.source?.leave(upstream);
  else reportMove(stream, upstream, upstream.isUnserved ? 'no handler or provider' : 'no answer');
  if (!upstream.isUnserved) reviewLoads(stream, upstream);
}

function reviewLoads(stream: Stream, upstream: Upstream): void {
  const { core, service, code } = stream;
  const failover = stream.failover!;
  if (!isLoading(stream, upstream)) interrupted.delete(failover);
  else if (!interrupted.has(failover)) interrupted.add(failover);
  else if (throttleOf(service).allows(STILL_LOADING))
    core.log.warn({ service: service.definition.name, code }, STILL_LOADING);
}

function throttleOf(service: Service): Throttle {
  const throttle = throttles.getOrInsertComputed(service, () => new Throttle(service.core, LOG_INTERVAL, MAX_LINES));
  return throttle;
}

export function reportMove({ core, service, code }: Stream, { provider }: Upstream, reason: string): void {
  const failovers = ++service.totals.failovers;
  if (!throttleOf(service).allows(provider.label)) return;
  core.log.warn(
    { service: service.definition.name, code, provider: provider.label, reason, failovers },
    'a stream fails over from a provider that does not serve it',
  );
}
