import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Provider } from '@trunkline/publisher/core';
import { Client } from '@trunkline/subscriber/core';
import type { MemoryCluster } from '../../support/memory-cluster.js';
import { NODE_SCHEME } from '../../support/memory-dispatcher.js';
import { MemoryRelays, relayTo } from '../../support/memory-relays.js';
import { CAPACITY, numbered, poster, slowLinks, startCluster } from './bottlenecks.js';
import { assertHolds, overload } from './load.js';

async function start(service: object) {
  const system = await startCluster([{ code: 1, ...service }], { dataDirectory: '/data' });
  const { runtime, nodeNetwork, dispatcher } = system.server as MemoryCluster;
  slowLinks(runtime, nodeNetwork!, `${NODE_SCHEME}owner`);
  return { system, runtime, post: poster(dispatcher) };
}

test('posts are confirmed during and after an overload of the link to their home', async (t) => {
  const { runtime, post } = await start({ kind: 'queue' });
  const attempt = (number: number, signal: AbortSignal) => post('/queues/1?timeout=5m', numbered(number), signal);
  assertHolds(await overload(t, runtime, { capacity: CAPACITY, attempt }));
});

for (const streams of [1, 1000]) {
  test(`events for ${streams} streams keep their order during and after an overload of the link to their owner`, async (t) => {
    const { runtime, post } = await start({ push: true, keep: 'last' });
    const sequences: number[][] = Array.from({ length: streams }, () => []);
    const attempt = async (number: number, signal: AbortSignal) => {
      const own = sequences[number % streams]!;
      const index = own.push(0) - 1;
      const reply = await post(`/services/1/publish?params.n=${number % streams}`, numbered(number), signal);
      own[index] = JSON.parse(reply).sequence;
    };
    assertHolds(await overload(t, runtime, { capacity: CAPACITY, phase: 40_000, attempt }));
    for (const own of sequences) {
      const accepted = own.filter((sequence) => sequence > 0);
      assert.deepEqual(
        accepted,
        accepted.toSorted((one, other) => one - other),
      );
    }
  });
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
