import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Connection, type SessionLimits, silentLog } from '@trunkline/proto/internal';
import { Provider, type Subscription as Run } from '@trunkline/publisher/core';
import { Client, type SubscribeOptions } from '@trunkline/subscriber/core';
import { MemoryRelays, relayTo } from '../../support/memory-relays.js';
import { record } from '../../support/memory-system.js';

const addressOf = (tier: number) => `tcp://127.0.0.1:740${tier}`;
const TABLE = { keep: 'lastPerKey' };
const filtered = (filter: string) => ({
  access: { roles: { all: { subscribe: 'all', provide: 'all', filter } }, anonymous: 'all' },
});
const POSITIVE = filtered('attrs.n > 0');

/** A provider at tier 0, and one relay for each further set of service options. */
async function chain(tiers: object[], centre: object = {}) {
  const world = new MemoryRelays();
  const services = (tier: number, options: object) => [
    { code: 1, ...options, ...(tier > 0 && { providers: [relayTo(addressOf(tier - 1))] }) },
  ];
  for (const [tier, options] of tiers.entries())
    await world.start(addressOf(tier), services(tier, options), tier === 0 ? centre : {});
  const dial = (tier: number, limits: Partial<SessionLimits> = {}) => {
    const context = world.runtime.context(limits);
    return new Connection({ context, transport: world.network, addresses: [addressOf(tier)], log: silentLog });
  };
  const runs: Run[] = [];
  const provider = new Provider();
  provider.provide(1, (run) => void runs.push(run));
  provider.attach(dial(0));
  const client = (tier = tiers.length - 1, limits = {}) => new Client(dial(tier, limits));
  return {
    world,
    client,
    run: () => runs.at(-1)!,
    reload: (tier: number, options: object, more = {}) => world.reload(addressOf(tier), services(tier, options), more),
    async set(key: string, n: number, final = false) {
      runs.at(-1)!.respond(`${key}=${n}`, { key, attrs: { n }, final });
      await world.settle();
    },
    async watch(tier = tiers.length - 1, options: SubscribeOptions = {}) {
      const subscription = client(tier).subscribe(1, options);
      const lines = record(subscription);
      subscription.on('message', ({ removed, key }) => void (removed && lines.splice(-1, 1, `removed ${key}`)));
      await world.advance(100);
      return lines;
    },
    /** Returns the text of the result, or the code of the error. */
    async call() {
      const result = client()
        .request(1)
        .then(
          (message) => message.text(),
          ({ code }) => code,
        );
      await world.advance(100);
      return { result };
    },
  };
}

const isGap = (line: string) => line.startsWith('gap');

for (const final of [false, true]) {
  test(`a call fails if its ${final ? 'final' : 'last'} row leaves a relay's filter`, async () => {
    const { world, call, set, run } = await chain([{}, TABLE], POSITIVE);
    const { result } = await call();
    await set('a', 1);
    await set('a', 0, final);
    run().end();
    await world.settle();
    assert.equal(await result, 'FORBIDDEN');
  });
}

test('a call resolves with a tombstone that is the only response', async () => {
  const { world, call, run } = await chain([{}]);
  const { result } = await call();
  run().respond(undefined, { key: 'a', removed: true });
  run().end();
  await world.settle();
  assert.equal(await result, '');
});

test('a call does not resolve with a row of a failed run that a relay has retried', async () => {
  const { world, call, set, run } = await chain([{}, { keep: 'last', retry: true }]);
  const { result } = await call();
  await set('a', 1);
  run().end({ code: 'REFUSED', retryable: true });
  await world.advance(2000);
  run().end();
  await world.settle();
  assert.equal(await result, 'SESSION_LOST');
});

test('an answer whose beginning is missing has a gap before its error', async () => {
  const { world, watch, set, run } = await chain([{}, { keep: 'last', cache: '1m', deadline: '1h' }]);
  await watch(0);
  await set('a', 1);
  const late = await watch(1);
  await set('b', 1);
  run().end();
  await world.settle();
  assert.deepEqual(late.slice(1, 3), ['b=1', 'gap 0 history lost']);
  assert.equal(late.at(-1), 'end SESSION_LOST');
});

test('an answer does not complete with a row that a resync has repeated', async () => {
  const { world, watch, set, run, reload } = await chain([{ ...TABLE, cache: '1m', deadline: '1h' }, { keep: 'none' }]);
  const lines = await watch();
  await set('a', 1);
  run().loaded();
  await reload(1, { keep: 'last' });
  await world.advance(5000);
  run().end();
  await world.settle();
  assert.equal(lines.at(-1), 'end SESSION_LOST');
});

test('an answer does not complete with the rows of two role filters', async () => {
  const { world, watch, set, run, reload } = await chain([{ cache: '1m', deadline: '1h', linger: '1m' }], POSITIVE);
  const lines = await watch();
  await set('a', 1);
  await set('b', 0);
  await reload(0, { cache: '1m', deadline: '1h', linger: '1m' }, filtered('attrs.n == 0'));
  await world.advance(2000);
  run().end();
  await world.settle();
  assert.equal(lines.at(-1), 'end SESSION_LOST');
});

test('a subscriber receives a gap if a restarted provider may have omitted an evicted key', async () => {
  const { world, watch, set, run } = await chain([{ keep: { lastPerKey: 1 }, retry: true }]);
  const lines = await watch();
  await set('a', 1);
  await set('b', 1);
  run().loaded();
  run().end({ code: 'REFUSED', retryable: true });
  await world.advance(2000);
  await set('b', 2);
  assert.ok(!lines.some(isGap));
  for (let count = 0; count < 2; count++) run().loaded();
  await world.advance(1000);
  assert.equal(lines.filter(isGap).length, 1);
});

test('a subscriber receives a gap if a reload fetches the keys again after evictions', async () => {
  const { watch, set, reload } = await chain([{ keep: { lastPerKey: 1 } }]);
  const lines = await watch();
  await set('a', 1);
  await set('b', 1);
  await reload(0, TABLE);
  assert.ok(lines.some(isGap));
});

test('a filtered subscriber receives a gap for the tombstone of an evicted key that was deleted before', async () => {
  const { world, watch, set, run } = await chain([{ keep: { lastPerKey: 1 } }]);
  const lines = await watch(0, { filter: 'attrs.n > 0' });
  const remove = () => run().respond(undefined, { key: 'a', removed: true });
  await set('a', 1);
  remove();
  await set('a', 2);
  await set('b', 1);
  remove();
  await world.settle();
  assert.deepEqual(lines.slice(2), ['removed a', 'a=2', 'b=1', 'gap 0 history']);
});

test('a table at a relay reports the responses that a dispatcher with keep last replaced during an outage', async () => {
  const { world, watch, set } = await chain([{ keep: 'last' }, { keep: 'last', linger: '1m' }, TABLE]);
  const lines = await watch();
  await set('a', 1);
  world.network.cut(addressOf(1));
  await set('a', 2);
  await set('b', 1);
  world.network.restore(addressOf(1));
  await world.advance(5000);
  assert.ok(lines.includes('b=1') && !lines.includes('a=2'));
  assert.ok(lines.some(isGap));
});

test("a relay that becomes a table removes the values that leave its role's filter", async () => {
  const { world, watch, set, reload } = await chain([{ ...TABLE, linger: '1m' }, {}], POSITIVE);
  const lines = await watch();
  await set('a', 1);
  await reload(1, TABLE);
  await world.advance(2000);
  await set('a', 0);
  assert.equal(lines.at(-1), 'removed a');
});

test('a table learns of the values that leave the filter of a relay without keys', async () => {
  const { watch, set } = await chain([{}, {}, TABLE], POSITIVE);
  const lines = await watch();
  await set('a', 1);
  await set('a', 0);
  assert.deepEqual(lines, ['live', 'a=1', 'removed a']);
});

test('a table has a gap if the filtered relay before it has subscribed without removals', async () => {
  const { watch } = await chain([{}, {}, TABLE], POSITIVE);
  const other = await watch(1);
  assert.ok((await watch(2)).some(isGap));
  assert.deepEqual(other, ['live']);
});

test("a table at a relay has a gap if the relay's role changes at a dispatcher that retains nothing", async () => {
  const { world, watch, set, reload } = await chain([{ linger: '1m' }, TABLE], POSITIVE);
  const lines = await watch();
  await set('a', 1);
  await reload(0, { linger: '1m' }, filtered('attrs.n > 1'));
  await world.advance(3000);
  assert.ok(lines.some(isGap));
  assert.ok((await watch()).some(isGap));
});

test('a slow subscription that moves to its own line receives the value that latest was delaying', async () => {
  const { world, client, run } = await chain([{}]);
  const slow = client(0, { receiveWindow: 4096 });
  const { promise: stall, resolve: resume } = Promise.withResolvers<void>();
  const last = ['', ''];
  for (const index of last.keys()) {
    slow.subscribe(1, { return: 'latest', rate: 1 }, async (message) => {
      await stall;
      last[index] = message.text();
    });
  }
  await world.advance(100);
  run().respond('old'.padEnd(3000), { key: 'a' });
  run().respond('new', { key: 'a' });
  await world.advance(3000);
  resume();
  await world.advance(3000);
  assert.deepEqual(last, ['new', 'new']);
});

for (const keep of ['last', 'none']) {
  for (const [where, upstream] of [
    ['a relay', [TABLE]],
    ['one dispatcher', []],
  ] as const) {
    test(`on ${where}, a reload from keep ${keep} to a table is a gap for those who hold its earlier keys`, async () => {
      const { world, watch, set, run, reload } = await chain([...upstream, { keep }]);
      const lines = await watch(upstream.length, { filter: 'attrs.n > 0', removals: true });
      await set('a', 1);
      await set('b', 1);
      await reload(upstream.length, TABLE);
      await world.advance(100);
      run().respond(undefined, { key: 'a', removed: true });
      await world.advance(5000);
      assert.equal(lines.filter(isGap).length, 1, lines.join());
    });
  }
}
