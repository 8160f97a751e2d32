import assert from 'node:assert/strict';
import { test } from 'node:test';
import { OFFSET, Type } from '@trunkline/proto/internal';
import type { Message } from '@trunkline/subscriber/core';
import { configure } from '../../support/memory-dispatcher.js';
import { FRONT } from '../../support/memory-system.js';
import { documentOf, startPages } from './pages.js';

const MIB = 1024 * 1024;

async function watching(service: object = {}, options: object = {}) {
  const world = await startPages({ keep: 'last', delta: true, ...service });
  const { client, link } = await world.page();
  const got: unknown[] = [];
  const subscription = client.subscribe(1, options, (message) => void got.push(message.json()));
  await world.system.settle();
  /** Sends a response, and returns the number of bytes that the page was sent. */
  const send = async (...args: Parameters<typeof world.respond>) => {
    const before = link.bytes;
    world.respond(...args);
    await world.system.settle();
    return link.bytes - before;
  };
  return { ...world, client, link, got, subscription, send };
}

test('a subscriber receives whole bodies from deltas, and its credit is counted in whole bodies', async () => {
  const { got, send, core, subscription, system } = await watching();
  const documents = Array.from({ length: 60 }, (_, version) => documentOf(version));
  assert.ok((await send(documents[0])) > 190_000);
  for (const document of documents.slice(1)) assert.ok((await send(document)) < 200);
  assert.deepEqual(got, documents);
  await system.advance(100);
  assert.equal(system.server.sessions[1]!.session.outstanding, 0);
  await subscription.close();
  await system.settle();
  assert.equal(core.deltas.bytes, 0);
});

test('the delta is computed once for all subscribers, with and without filters', async (t) => {
  const { page, system, send, core } = await watching();
  for (const filter of ['', '', 'tag != "a"', 'tag != "b"']) (await page()).client.subscribe(1, { filter }, () => {});
  await system.settle();
  await send(documentOf(0));
  assert.ok(core.deltas.bytes < 210_000);
  const between = t.mock.method(core.deltas, 'between');
  await send(documentOf(1));
  assert.equal(between.mock.callCount(), 5);
  assert.equal(new Set(between.mock.calls.map(({ result }) => result)).size, 1);
});

test('a snapshot is the base of the next delta, and a handler that modifies a body does not damage it', async () => {
  const { page, system, send } = await watching();
  await send(documentOf(0));
  const { client, link } = await page();
  const got: unknown[] = [];
  client.subscribe(1, {}, (message: Message) => {
    got.push(message.json());
    message.body.fill(0);
  });
  await system.settle();
  const before = link.bytes;
  for (const version of [1, 2]) await send(documentOf(version));
  assert.ok(link.bytes - before < 400);
  assert.deepEqual(got, [documentOf(0), documentOf(1), documentOf(2)]);
});

test('a table has one base per key, which a tombstone frees', async () => {
  const { client, send, core } = await watching({ keep: 'lastPerKey' }, { filter: 'key == "none"' });
  const table = client.table(1);
  await send(documentOf(0, 5000, 1), { key: 'a' });
  await send(documentOf(0, 5000, 2), { key: 'b' });
  assert.ok((await send(documentOf(1, 5000, 1), { key: 'a' })) < 200);
  assert.ok((await send(documentOf(1, 5000, 2), { key: 'b' })) < 200);
  assert.deepEqual(Object.fromEntries(table), { a: documentOf(1, 5000, 1), b: documentOf(1, 5000, 2) });
  for (const key of ['a', 'b']) await send(undefined, { key, removed: true });
  assert.equal(core.deltas.bytes, 0);
});

test('a value that the filter has hidden is never a base', async () => {
  const { got, send } = await watching({}, { filter: 'tag != "secret"' });
  await send(documentOf(0, 5000, 1));
  await send(documentOf(1, 5000, 2), { tag: 'secret' });
  assert.ok((await send(documentOf(2, 5000, 1))) < 200);
  await send(documentOf(3, 5000, 2), { tag: 'secret' });
  assert.ok((await send(documentOf(4, 5000, 2))) > 4800);
  assert.deepEqual(got, [documentOf(0, 5000, 1), documentOf(2, 5000, 1), documentOf(4, 5000, 2)]);
});

test('values are sent whole without the option, and a reload applies it to running subscriptions', async () => {
  const { send, system } = await watching({ delta: false });
  await send(documentOf(0));
  assert.ok((await send(documentOf(1))) > 190_000);
  system.server.reload(configure([{ code: 1, providers: 'dynamic', loadWait: '0s', keep: 'last', delta: true }]));
  await send(documentOf(2));
  assert.ok((await send(documentOf(3))) < 200);
});

for (const damage of ['a changed byte', 'a lost batch'] as const) {
  test(`after ${damage}, the client reconnects and receives whole values, and never a wrong body`, async () => {
    const { got, send, link, system, runtime, subscription } = await watching({ linger: '5s' });
    await send(documentOf(10));
    link.dropping = damage === 'a lost batch';
    runtime.tap = (from, batch) => {
      if (from !== FRONT && batch[OFFSET.type] === Type.DELTA && damage === 'a changed byte')
        batch[batch.length - 3]! ^= 1;
    };
    await send(documentOf(11));
    link.dropping = false;
    await send(documentOf(12));
    await system.advance(1000);
    await send(documentOf(13));
    assert.deepEqual(got, [documentOf(10), documentOf(12), documentOf(13)]);
    assert.equal(subscription.state, 'live');
    assert.equal(system.server.sessions.at(-1)!.takesDeltas, false);
  });
}

for (const [what, seed, ms, overLimit] of [
  ['an unrelated value uses up the time of its stream', 2, 190, 1],
  ['a small delta does not use up the time of its stream', 1, 190, 0],
  ['a small delta uses up the time of all streams', 1, 450, 1],
] as const) {
  test(`${what} in ${ms} ms, and values are whole only until the share has recovered`, async (t) => {
    const { send, runtime, core, system } = await watching();
    const versionOf = (version: number) => documentOf(version, undefined, seed);
    await send(documentOf(0));
    // The two clock reads of the next computation are `ms` apart.
    const between = core.deltas.between.bind(core.deltas);
    t.mock.method(core.deltas, 'between').mock.mockImplementationOnce((base, next) => {
      const clock = t.mock.method(runtime.clock, 'now', () => {
        runtime.time += ms;
        return runtime.time;
      });
      const delta = between(base, next);
      clock.mock.restore();
      return delta;
    });
    assert.equal((await send(versionOf(1))) < 200, seed === 1);
    assert.equal((await send(versionOf(2))) > 190_000, overLimit === 1);
    assert.equal(core.counters.deltasOverLimit, overLimit);
    await system.advance(1000);
    assert.ok((await send(versionOf(3))) < 200);
  });
}

test('the bases of a session stay within its limit, and all values arrive', async () => {
  const { client, send, core, link } = await watching({ keep: 'lastPerKey', limits: { maxKept: '64MiB' } });
  const body = 'x'.repeat(3 * MIB);
  const states: string[] = [];
  client.on('state', (state) => states.push(state));
  const before = link.bytes;
  for (let key = 0; key < 13; key++) {
    await send(JSON.stringify(body), { key: `${key}` });
    assert.ok(core.deltas.bytes < 32 * MIB);
  }
  assert.ok(link.bytes - before > 39 * MIB);
  assert.equal(core.counters.deltasOverLimit, 1);
  assert.deepEqual(states, []);
});

test('no base is kept beyond the memory limit for deltas', async () => {
  const { send, core, got } = await watching();
  await send(documentOf(0));
  core.memory.limit = 8 * 100_000;
  assert.ok((await send(documentOf(1))) > 190_000);
  assert.deepEqual([core.deltas.bytes, core.counters.deltasOverLimit], [0, 1]);
  assert.deepEqual(got, [documentOf(0), documentOf(1)]);
});

test('subscribers with the same base and different next values receive their own deltas', async () => {
  const { page, system, send, got } = await watching({}, { filter: 'tag != "other"' });
  const others: unknown[] = [];
  (await page()).client.subscribe(1, {}, (message) => void others.push(message.json()));
  await system.settle();
  await send(documentOf(0));
  await send(documentOf(1), { tag: 'other' });
  assert.ok((await send(documentOf(2))) < 200);
  assert.deepEqual(got, [documentOf(0), documentOf(2)]);
  assert.deepEqual(others, [documentOf(0), documentOf(1), documentOf(2)]);
});
