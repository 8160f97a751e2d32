import { TrunklineError } from '@trunkline/proto';
import { Provider, type Subscription } from '@trunkline/publisher/core';
import { Client } from '@trunkline/subscriber/core';
import type { MemoryLink } from '../../support/memory-link.js';
import { MemoryRelays, relayTo } from '../../support/memory-relays.js';

export const EDGE = 'tcp://127.0.0.1:7400';
export const [A, B, C] = ['tcp://127.0.0.1:7401', 'tcp://127.0.0.1:7402', 'tcp://127.0.0.1:7403'];

type Kind = 'relay' | 'static';

/** Handlers of a standby that sends no response. */
export const passive: Record<string, (run: Subscription) => unknown> = {
  accepts: () => {},
  hangs: () => new Promise(() => {}),
  'reports an outage': (run) => void run.stale('passive'),
  'accepts and fails': (run) => {
    run.live();
    throw new TrunklineError('REFUSED', 'passive');
  },
};

/** An edge with the entries A, B and C, none of which has a handler yet. */
export async function start(kind: Kind, options: object = {}, atCentre: object = {}) {
  const world = new MemoryRelays();
  const bound = new Map<string, Provider>();
  for (const address of [A, B, C]) {
    if (kind === 'relay') await world.start(address, [{ code: 1, ...atCentre }]);
    else {
      bound.set(address, new Provider());
      await world.network.listen(address, bound.get(address)!.host(world.runtime.context()));
    }
  }
  const providers = [A, B, C].map((address) => (kind === 'relay' ? relayTo(address) : address));
  const edge = await world.start(EDGE, [{ code: 1, providers, ...options }]);
  const client = new Client(world.dial(EDGE));
  /** The entry of each call of a handler. */
  const runs: string[] = [];
  const serve = async (address: string, handler: (run: Subscription) => unknown = () => {}) => {
    const provider = bound.get(address) ?? new Provider();
    provider.provide(1, (run) => {
      runs.push(address);
      return handler(run) as undefined;
    });
    const connection = kind === 'relay' ? world.dial(address) : undefined;
    if (connection !== undefined) provider.attach(connection);
    await world.advance(10);
    return { provider, link: connection?.session?.link as MemoryLink };
  };
  const call = (id = 0) => {
    const result = { outcome: 'pending' };
    client.request(1, { params: { id }, timeoutMs: 600_000 }).then(
      (reply) => Object.assign(result, { outcome: reply.text() }),
      ({ code }) => Object.assign(result, { outcome: code }),
    );
    return result;
  };
  const moves = () => edge.registry.service(1)!.totals.upstreams.closed;
  const entries = () =>
    [...edge.registry.allStreams()].flatMap(({ upstreams }) => upstreams.map(({ provider }) => provider.label));
  await world.advance(10);
  return { world, client, providers, entries, runs, serve, call, moves };
}
