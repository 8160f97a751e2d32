import { Connection, silentLog } from '@trunkline/proto/internal';
import { type Handler, Provider, type Subscription as Request } from '@trunkline/publisher/core';
import { Client, type Subscription } from '@trunkline/subscriber/core';
import { ClusterSimulation } from '../sim/cluster.js';
import { MemoryRelays, relayTo } from './memory-relays.js';

/** The code of the service under test. */
export const CODE = 7;
export const CENTRE = 'tcp://127.0.0.1:7400';
export const EDGE = 'tcp://127.0.0.1:7410';

/** One or more dispatchers with a virtual clock, so that one test covers a single dispatcher, a relay and a cluster. */
export interface Topology {
  /** Connects a provider of `CODE`. Returns the requests that it has received. */
  provide(handler?: Handler): Promise<Request[]>;
  /** Connects a client to the dispatcher that is furthest from the provider. */
  client(): Client;
  /** Connects a client to the provider's dispatcher. */
  nearClient(): Client;
  advance(ms: number): Promise<void>;
}

export function dial({ runtime, network }: MemoryRelays, address: string): Connection {
  return new Connection({ context: runtime.context(), transport: network, addresses: [address], log: silentLog });
}

export function topologyOf(near: () => Connection, far: () => Connection, advance: Topology['advance']): Topology {
  return {
    async provide(handler = () => {}) {
      const requests: Request[] = [];
      const provider = new Provider();
      provider.attach(near());
      provider.provide(CODE, (request) => {
        requests.push(request);
        return handler(request);
      });
      await advance(3000);
      return requests;
    },
    client: () => new Client(far()),
    nearClient: () => new Client(near()),
    advance,
  };
}

/** Starts one dispatcher. `system` gives access to the dispatcher at `CENTRE`. */
export async function standalone(options: object, more: object = {}): Promise<Topology & { system: MemoryRelays }> {
  const system = new MemoryRelays();
  await system.start(CENTRE, [{ code: CODE, ...options }], more);
  const connect = () => dial(system, CENTRE);
  return { ...topologyOf(connect, connect, (ms) => system.advance(ms)), system };
}

async function relayed(options: object, atEdge: object = {}): Promise<Topology> {
  const { system, ...centre } = await standalone(options);
  await system.start(EDGE, [{ code: CODE, ...atEdge, providers: [relayTo(CENTRE)] }]);
  return { ...centre, client: () => new Client(dial(system, EDGE)) };
}

/** The provider connects only to node "a", which therefore owns every stream. */
async function clustered(options: object): Promise<Topology> {
  const cluster = new ClusterSimulation(1, { requests: 1, services: [{ code: CODE, ...options }] });
  await cluster.converge();
  const advance = async (ms: number) => void (await cluster.world.until(ms, 10, () => false));
  return topologyOf(
    () => cluster.dial('a'),
    () => cluster.dial('b'),
    advance,
  );
}

/** The service options apply where the provider connects, and `atEdge` at the edge of a relay. */
export type StartTopology = (options: object, atEdge?: object) => Promise<Topology>;

/** Functions that start each topology. */
export const topologies: readonly (readonly [name: string, start: StartTopology])[] = [
  ['on one dispatcher', (options) => standalone(options)],
  ['through a relay', relayed],
  ['in a cluster', clustered],
];

/** Records a subscription's states with the reasons for being stale, its gaps, its bodies and its end, in order. */
export function observe(subscription: Subscription): string[] {
  const lines: string[] = [];
  subscription.on('status', ({ state, reason }) => {
    if (state !== 'ended') lines.push(state === 'stale' ? `stale: ${reason}` : state);
  });
  subscription.on('gap', ({ count, reason }) => lines.push(`gap ${count} ${reason}`));
  subscription.on('end', ({ code, retryable }) => lines.push(`end ${code}${retryable ? ' retryable' : ''}`));
  subscription.on('error', () => {});
  subscription.on('message', (message) => lines.push(message.text()));
  return lines;
}
