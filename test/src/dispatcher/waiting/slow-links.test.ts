import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { Provider } from '@trunkline/publisher/core';
import { Client } from '@trunkline/subscriber/core';
import type { MemoryCluster } from '../../support/memory-cluster.js';
import { NODE_SCHEME } from '../../support/memory-dispatcher.js';
import { MemoryRelays, relayTo } from '../../support/memory-relays.js';
import { CAPACITY, numbered, slowLinks, startCluster } from './bottlenecks.js';
import { assertHolds, overload, pause } from './load.js';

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
  assertHolds(await overload(t, runtime, { capacity: CAPACITY, attempt }));
});

/** Overloads the link from the owner with the answers of calls, and returns once it has recovered. */
async function overloadNodeLink(t: TestContext) {
  const { system, runtime } = await start({});
  system.provider().provide(1, (request) => (request.params === 'value' ? void request.respond(1) : numbered(0)));
  const client = system.client();
  await runtime.advance(100);
  const attempt = (number: number) => client.request(1, { params: { number }, timeoutMs: 5000 });
  await overload(t, runtime, { capacity: CAPACITY, attempt });
  return { client, runtime };
}

test('a stream is live after an overload of the link from its owner', async (t) => {
  const { client, runtime } = await overloadNodeLink(t);
  const subscription = client.subscribe(1, { params: 'value' }, () => {});
  await runtime.advance(30_000);
  assert.equal(subscription.state, 'live');
});

const [CENTRAL, RELAY] = ['tcp://127.0.0.1:7401', 'tcp://127.0.0.1:7402'];

/** Connects a client to an address. All links to the central dispatcher are slow, except the provider's. */
async function connect(address: string, options: object = {}) {
  const relays = new MemoryRelays();
  await relays.start(CENTRAL, [{ code: 1, ...options }, { code: 2 }]);
  await relays.start(RELAY, [{ code: 1, providers: [relayTo(CENTRAL)] }]);
  const connection = relays.dial(CENTRAL);
  slowLinks(relays.runtime, relays.network, CENTRAL);
  const direct = relays.network.links(CENTRAL).at(-1)!;
  for (const end of [direct, direct.peer!]) Reflect.deleteProperty(end, 'send');
  const provider = new Provider();
  provider.attach(connection);
  provider.provide(1, ({ params }) => numbered(params as number));
  const client = new Client(relays.dial(address));
  await relays.advance(100);
  const call = async (params: number, timeoutMs = 5000) =>
    assert.equal(Number.parseInt((await client.request(1, { params, timeoutMs })).text(), 10), params);
  return { relays, provider, client, call };
}

for (const [what, address, options] of [
  ['a client', CENTRAL, {}],
  ['a client of a cached service', CENTRAL, { cache: '1m', deadline: '1h' }],
  ['a relay', RELAY, {}],
] as const) {
  test(`calls are answered during and after an overload of the link to ${what}`, async (t) => {
    const { relays, call } = await connect(address, options);
    const patient = pause(relays.runtime, 20_000).then(() => call(-1, 10_000));
    assertHolds(await overload(t, relays.runtime, { capacity: CAPACITY, attempt: (number) => call(number) }));
    await patient;
    assert.ok(relays.warnings.some((text) => text.startsWith('answers overload the link')));
  });
}

test('calls are answered during and after an overload by callers that abort', async (t) => {
  const { relays, client } = await connect(CENTRAL);
  const attempt = (params: number, signal: AbortSignal) => client.request(1, { params, signal });
  assertHolds(await overload(t, relays.runtime, { capacity: CAPACITY, attempt }));
});

test('paced answers keep a share of a link that a stream fills', async () => {
  const { relays, provider, client, call } = await connect(CENTRAL);
  provider.provide(2, async function* () {
    for (;;) yield pause(relays.runtime, 500 / CAPACITY).then(() => numbered(0));
  });
  client.subscribe(2, {}, () => {}).on('gap', () => {});
  await relays.advance(10_000);
  const impatient = Promise.allSettled([1, 2, 3].map((number) => call(number, 500)));
  await relays.advance(1000);
  assert.ok((await impatient).every(({ status }) => status === 'rejected'));
  await Promise.all([...Array.from({ length: 20 }, (_, number) => call(number, 30_000)), relays.advance(30_000)]);
});
