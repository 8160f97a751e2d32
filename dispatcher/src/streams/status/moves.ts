// Counts and logs the moves that `failoverAfter` causes. Streams do not fail back, so lost redundancy would go unnoticed.
import { Throttle } from '../../access/throttle.js';
import type { Upstream } from '../../providers/upstream.js';
import type { Service } from '../services.js';
import type { Stream } from '../stream.js';

/** A service logs one line per provider in this time, in ms, and for at most `MAX_PROVIDERS` of them. */
const LOG_INTERVAL = 60_000;
const MAX_PROVIDERS = 10;

const throttles = new WeakMap<Service, Throttle>();

/** Called before a stream cancels an upstream subscription because `failoverAfter` has expired. */
export function recordMove(stream: Stream, upstream: Upstream): void {
  if (upstream.state === 'live') stream.source?.leave(upstream);
  else reportMove(stream, upstream, upstream.isUnserved ? 'no handler or provider' : 'no answer');
}

export function reportMove({ core, service, code }: Stream, { provider }: Upstream, reason: string): void {
  const failovers = ++service.totals.failovers;
  const throttle = throttles.get(service) ?? new Throttle(core, LOG_INTERVAL, MAX_PROVIDERS);
  throttles.set(service, throttle);
  if (!throttle.allows(provider.label)) return;
  core.log.warn(
    { service: service.definition.name, code, provider: provider.label, reason, failovers },
    'a stream fails over from a provider that does not serve it',
  );
}
