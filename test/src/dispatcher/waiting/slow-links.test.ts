import { test } from 'node:test';
import { Provider } from '@trunkline/publisher/core';
import { Client } from '@trunkline/subscriber/core';
import type { MemoryCluster } from '../../support/memory-cluster.js';
import { NODE_SCHEME } from '../../support/memory-dispatcher.js';
import { MemoryRelays, relayTo } from '../../support/memory-relays.js';
import { CAPACITY, numbered, slowLinks, startCluster } from './bottlenecks.js';
import { assertHolds, overload } from './load.js';

async function start(service: object) {
  const system = await startCluster([{ code: 1, ...service }], { dataDirectory: '/data' });
  const { runtime, nodeNetwork } = system.server as MemoryCluster;
  slowLinks(runtime, nodeNetwork!, `${NODE_SCHEME}owner`);
  return { system, runtime };
}

test('calls are answered during and after an overload of the link from their owner', async (t) => {
  const { system, runtime } = await start({});
  system.provider().provide(1, () => numbered(0));
  const client = system.client();
  await runtime.advance(100);
  const attempt = (number: number) => client.request(1, { params: { number }, timeoutMs: 5000 });
  assertHolds(await overload(t, runtime, { capacity: CAPACITY, phase: 60_000, attempt }));
});

test('calls are answered during and after an overload of the link to a relay', async (t) => {
  const [central, relay] = ['tcp://127.0.0.1:7401', 'tcp://127.0.0.1:7402'];
  const relays = new MemoryRelays();
  await relays.start(central, [{ code: 1 }]);
  await relays.start(relay, [{ code: 1, providers: [relayTo(central)] }]);
  const connection = relays.dial(central);
  slowLinks(relays.runtime, relays.network, central);
  const direct = relays.network.links(central).at(-1)!;
  for (const end of [direct, direct.peer!]) Reflect.deleteProperty(end, 'send');
  const provider = new Provider();
  provider.attach(connection);
  provider.provide(1, () => numbered(0));
  const client = new Client(relays.dial(relay));
  await relays.advance(100);
  const attempt = (number: number) => client.request(1, { params: { number }, timeoutMs: 5000 });
  assertHolds(await overload(t, relays.runtime, { capacity: CAPACITY, phase: 60_000, attempt }));
});
