import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Client } from '@trunkline/subscriber/core';
import { relayTo } from '../../support/memory-relays.js';
import { CENTRE, CODE, EDGE, observe, standalone } from '../../support/topologies.js';

type Topology = Awaited<ReturnType<typeof standalone>>;

const OPERATOR = { via: 'session', name: 'operator' } as const;

const centreOf = ({ system }: Topology) => system.dispatchers.get(CENTRE)!;

async function admin(topology: Topology, params: object) {
  const answer = centreOf(topology).admin.ask(OPERATOR, params);
  const [text] = await Promise.all([answer, topology.advance(10)]);
  return JSON.parse(text);
}

const invalidate = (topology: Topology, fields: object = {}) =>
  admin(topology, { do: 'invalidate', code: CODE, ...fields });

async function ask({ client, advance }: Topology, params?: unknown): Promise<string | undefined> {
  const seen = observe(client().subscribe(CODE, { params }));
  await advance(300);
  return seen[1];
}

async function counting(service: object = {}): Promise<Topology> {
  const topology = await standalone({ cache: '1m', deadline: '1h', ...service });
  let calls = 0;
  await topology.provide(() => `answer ${++calls}`);
  return topology;
}

test('invalidate removes one answer or all answers, and the services view counts them', async () => {
  const topology = await counting();
  const cached = async () => (await admin(topology, { show: 'services' })).items[0].cachedAnswers;
  const params = { name: 'Zoë', id: 2n ** 60n };
  for (const each of [params, { ...params, id: 2n ** 60n + 1n }, { name: 7 }]) await ask(topology, each);
  assert.equal(await cached(), 3);
  assert.deepEqual(await invalidate(topology, { params: { name: 'other' } }), { invalidated: 0 });
  assert.deepEqual(await invalidate(topology, { params }), { invalidated: 1 });
  assert.deepEqual([await ask(topology, params), await ask(topology, { name: 7 })], ['answer 4', 'answer 3']);
  assert.deepEqual(await invalidate(topology, { params: { name: 7 } }), { invalidated: 1 });
  assert.deepEqual(await invalidate(topology), { invalidated: 2 });
  assert.deepEqual([await cached(), centreOf(topology).core.memory.cache.bytes], [0, 0]);
  assert.equal(await ask(topology), 'answer 5');
});

test('the params schema applies to the params of an invalidation', async () => {
  const topology = await counting({ params: { properties: { id: { type: 'integer' }, depth: { default: 10 } } } });
  await ask(topology, { id: 7, depth: 10 });
  await assert.rejects(invalidate(topology, { params: { id: '7' } }), /params.id must be of type integer/);
  assert.deepEqual(await invalidate(topology, { params: { id: 7 } }), { invalidated: 1 });
});

for (const [scope, fields, calls] of [
  ['its params', { params: 1 }, 3],
  ['the service', {}, 4],
] as const) {
  test(`an answer in progress is delivered but not cached after an invalidation of ${scope}`, async () => {
    const topology = await standalone({ cache: '1m', deadline: '1h' });
    const requests = await topology.provide((request) => void request.respond('part'));
    const seen = [1, 2].map((params) => observe(topology.client().subscribe(CODE, { params })));
    await topology.advance(300);
    assert.deepEqual(await invalidate(topology, fields), { invalidated: 0 });
    for (const request of requests) request.end();
    await topology.advance(300);
    for (const each of seen) assert.deepEqual(each.slice(1), ['part', 'end COMPLETED']);
    for (const params of [1, 2]) await ask(topology, params);
    assert.equal(requests.length, calls);
  });
}

test('a request after an invalidation does not join the call that began before it', async () => {
  const topology = await standalone({ cache: '1m', deadline: '1h' });
  const requests = await topology.provide();
  const client = topology.client();
  const read = () => client.request(CODE).then((message) => message.text());
  const before = read();
  await topology.advance(300);
  await invalidate(topology);
  const after = read();
  await topology.advance(300);
  requests[1]!.respond('new', { final: true });
  requests[0]!.respond('old', { final: true });
  await topology.advance(300);
  assert.deepEqual([await before, await after, await ask(topology)], ['old', 'new', 'new']);
});

test('an answer that completes before the time slices reach its stream is removed too', async (t) => {
  const topology = await standalone({ cache: '1m', deadline: '1h' });
  const requests = await topology.provide((request) => void request.respond('part'));
  await ask(topology);
  const delayed: (() => void)[] = [];
  const { bulkTasks } = centreOf(topology).core;
  const each = bulkTasks.each.bind(bulkTasks);
  const delay = t.mock.method(bulkTasks, 'each', (...task: Parameters<typeof each>) => {
    delayed.push(() => each(...task));
  });
  const result = invalidate(topology);
  delay.mock.restore();
  requests[0]!.end();
  await topology.advance(300);
  for (const run of delayed) run();
  assert.deepEqual(await result, { invalidated: 1 });
});

test('invalidate refuses an unknown service and one without a cache, and is audited', async () => {
  const topology = await standalone({});
  await assert.rejects(invalidate(topology, { code: 99_999 }), { code: 'UNKNOWN_SERVICE' });
  await assert.rejects(invalidate(topology, { params: { id: 7 } }), /does not have the option "cache"/);
  const [{ action, target, result }] = (await admin(topology, { show: 'audit' })).items;
  assert.deepEqual([action, target, result], ['invalidate', `${CODE} params {"id":7}`, 'PARAMS_INVALID']);
});

test('a request gets a new call even if its client has not heard of the invalidation yet', async () => {
  const topology = await standalone({ cache: '1m', deadline: '1h' });
  const requests = await topology.provide();
  const client = topology.client();
  const reads: Promise<string>[] = [];
  const read = () => reads.push(client.request(CODE, { params: 1 }).then((message) => message.text()));
  for (const _ of [1, 2]) {
    read();
    await topology.advance(300);
  }
  await centreOf(topology).admin.ask(OPERATOR, { do: 'invalidate', code: CODE, params: 1 });
  read();
  await topology.advance(300);
  requests[0]!.respond('old', { final: true });
  requests[1]?.respond('new', { final: true });
  await topology.advance(300);
  assert.deepEqual(await Promise.all(reads), ['old', 'old', 'new']);
});

const silent = () => new Promise<void>(() => {});
const call = (client: Client) => client.request(CODE).then((message) => message.text());

/** Starts a run at a central dispatcher without a cache, for a caller at an edge with one. */
async function cachingEdge() {
  const { system, provide, advance } = await standalone({ serves: 'calls', deadline: '1m' });
  const runs = await provide(silent);
  const edge = await system.start(EDGE, [{ code: CODE, cache: '5m', providers: [relayTo(CENTRE)] }]);
  const client = new Client(system.dial(EDGE));
  const first = call(client);
  await advance(500);
  const invalidate = () => Promise.all([edge.admin.ask(OPERATOR, { do: 'invalidate', code: CODE }), advance(10)]);
  const finish = async () => {
    for (const [index, run] of runs.entries()) run.respond(`run ${index}`, { final: true });
    await advance(500);
  };
  return { network: system.network, runs, client, first, advance, invalidate, finish };
}

test('after an invalidation, a subscriber fills the cache of an edge from a new run', async () => {
  const { runs, client, first, advance, invalidate, finish } = await cachingEdge();
  await invalidate();
  observe(client.subscribe(CODE));
  await advance(2000);
  await finish();
  const later = call(client);
  await advance(500);
  assert.deepEqual([await first, await later, runs.length], ['run 0', 'run 1', 2]);
});

test('an invalidation at an edge without its link keeps later callers from the run that it rejoins', async () => {
  const { network, runs, client, first, advance, invalidate, finish } = await cachingEdge();
  network.links(CENTRE).at(-1)!.cut();
  await advance(500);
  await invalidate();
  const later = call(client);
  await advance(500);
  network.restore(CENTRE);
  await advance(5000);
  await finish();
  assert.deepEqual([await first, await later, runs.length], ['run 0', 'run 1', 2]);
});
