import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Subscription as Source } from '@trunkline/publisher/core';
import type { Client, TableOptions } from '@trunkline/subscriber/core';
import { CODE, serve, whileDisconnected } from '../dispatcher/streams/gap-helpers.js';
import { configure } from '../support/memory-dispatcher.js';
import type { MemoryLink } from '../support/memory-link.js';
import { FRONT, MemorySystem } from '../support/memory-system.js';

/** At 1 KiB each, the rows are several times the size of the client's window. */
const ROWS = 400;
const KINDS: Record<string, TableOptions<number>> = {
  plain: {},
  filtered: { filter: 'attrs.n % 2 == 0' },
  conflated: { rate: 5 },
  'filtered and conflated': { filter: 'attrs.n % 2 == 0', rate: 5 },
};

async function start(keep: unknown = 'lastPerKey') {
  const { system, source } = await serve({ keep });
  const state = new Map<string, number>();
  const set = async (key: string, n?: number) => {
    if (n === undefined) state.delete(key);
    else state.set(key, n);
    source.respond(`${n}`.padEnd(1024), n === undefined ? { key, removed: true } : { key, attrs: { n } });
    await system.advance(5);
  };
  for (let n = 0; n < ROWS; n++) await set(`k${n}`, n);
  source.loaded();
  await system.advance(1000);
  const client = system.client({ receiveWindow: 64 * 1024 });
  const reading = { count: 0, onRow: () => {} };
  const open = (options: TableOptions<number>) => {
    const table = client.table<number>(CODE, undefined, {
      ...options,
      decode: (message) => {
        reading.count++;
        reading.onRow();
        return Number(message.text());
      },
    });
    const expected = () => new Map([...state].filter(([, n]) => options.filter === undefined || n % 2 === 0));
    const wrong: string[] = [];
    table.on('status', (status) => {
      if (status === 'live' && table.size !== expected().size) wrong.push(`live with ${table.size} rows`);
    });
    const check = () => assert.deepEqual([table.status, new Map(table), wrong], ['live', expected(), []]);
    return { table, check };
  };
  return { system, client, set, reading, open };
}

const cut = (client: Client) => (client.connection.session?.link as MemoryLink | undefined)?.cut();

for (const [kind, options] of Object.entries(KINDS)) {
  test(`after a reconnect, a ${kind} table receives only the changes`, async () => {
    const { system, client, set, reading, open } = await start();
    const { table, check } = open(options);
    await system.advance(1000);
    reading.count = 0;
    await whileDisconnected(system, client, async () => {
      await set('k0');
      await set('k2', 1);
      await set('new', 8);
      assert.equal(table.status, 'stale');
    });
    check();
    assert.ok(reading.count <= 2, `${reading.count} rows`);
  });

  test(`a ${kind} table loads over a link that breaks during every snapshot`, async () => {
    const { system, client, set, reading, open } = await start();
    reading.onRow = () => reading.count % 40 === 0 && cut(client);
    const { table, check } = open(options);
    await system.advance(100);
    for (let round = 0; round < 20 && table.status !== 'live'; round++) {
      await set(`k${4 * round}`);
      await set(`k${4 * round + 2}`, 1);
      system.server.network.restore(FRONT);
      for (let waited = 0; waited < 600 && client.state !== 'connected'; waited++) await system.advance(50);
      await system.advance(500);
    }
    check();
    assert.ok(reading.count < 1.25 * ROWS, `${reading.count} rows`);
  });
}

test('a table loads again if a tombstone that it missed was evicted', async () => {
  const { system, client, set, reading, open } = await start({ lastPerKey: ROWS });
  const { check } = open({});
  await system.advance(1000);
  await whileDisconnected(system, client, async () => {
    await set('k0');
    await set('new', 1);
  });
  check();
  assert.equal(reading.count, 2 * ROWS);
});

test('a filtered table loads again once the dispatcher has forgotten its removals', async () => {
  const { system, client, set, open } = await start();
  const { check } = open(KINDS.filtered!);
  await system.advance(1000);
  cut(client);
  await system.advance(70_000);
  assert.equal(client.state, 'disconnected');
  await set('k0', 1);
  system.server.network.restore(FRONT);
  await system.advance(40_000);
  check();
});

test('a table ends if the service has stopped retaining keys during a disconnection', async () => {
  const { system, client, open } = await start();
  const { table } = open({});
  table.on('error', () => {});
  await system.advance(1000);
  await whileDisconnected(system, client, () => void system.server.reload(configure([{ code: CODE, keep: 'last' }])));
  assert.equal(table.error?.code, 'OPTION_INVALID');
});

test('a conflated subscription continues its snapshot after each reconnect', async () => {
  const { system, client } = await start();
  const keys: string[] = [];
  const subscription = client.subscribe(CODE, { return: 'latest', rate: 5 }, ({ key }) => {
    if (keys.push(key) % 40 === 0 && keys.length < ROWS) cut(client);
  });
  const events: string[] = [];
  subscription.on('gap', () => events.push('gap'));
  subscription.on('snapshot', () => events.push('snapshot'));
  const before = system.wire.length;
  for (let round = 0; round < 100 && events.length === 0; round++) {
    system.server.network.restore(FRONT);
    await system.advance(1000);
  }
  assert.deepEqual([events, keys.length, new Set(keys).size], [['snapshot'], ROWS, ROWS]);
  const sent = system.wire.slice(before).filter(({ type }) => type === 'RESPONSE').length;
  assert.ok(sent < 2.5 * ROWS, `${sent} responses`);
});

test('a table loads again after a gap that took no sequence number', async () => {
  const system = await MemorySystem.start([{ code: CODE, keep: { lastPerKey: 2 } }]);
  let source!: Source;
  system.provider().provide(CODE, (subscription) => {
    for (const key of source === undefined ? ['a', 'b'] : ['b', 'c']) subscription.respond(1, { key });
    subscription.loaded();
    source = subscription;
  });
  system.client().subscribe(CODE, {}, () => {});
  const client = system.client();
  const table = client.table(CODE);
  await system.advance(1000);
  source.respond(1, { key: 'c' });
  await system.advance(3000);
  assert.equal(table.size, 3);
  // The dispatcher has evicted "a", so it sends no tombstone when the handler's next run omits that key.
  await whileDisconnected(system, client, async () => {
    system.server.reload(configure([{ code: CODE, keep: 'lastPerKey' }]));
    await system.advance(100);
  });
  assert.deepEqual([table.status, [...table.keys()]], ['live', ['b', 'c']]);
});
