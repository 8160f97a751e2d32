// Tables on slow links whose keys come and go faster than the link can carry them.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TableOptions } from '@trunkline/subscriber/core';
import { startPages } from './pages.js';

const ROWS = 200;
const TEXT = 'x'.repeat(120);

/** A provider with 200 rows, which deletes the oldest row, or moves it out of the filter, whenever it adds one. */
async function start(options: TableOptions = {}) {
  const world = await startPages({ keep: 'lastPerKey' });
  const { client, link } = await world.page(15_000);
  const table = client.table(1, undefined, options);
  await world.system.advance(200);
  let next = 0;
  const add = () => world.respond({ open: true, text: TEXT }, { key: `${next++}` });
  const remove = (key: string) =>
    options.filter === undefined
      ? world.respond(undefined, { key, removed: true })
      : world.respond({ open: false }, { key });
  while (next < ROWS) add();
  await world.system.advance(10_000);
  assert.deepEqual([table.status, table.size], ['live', ROWS]);
  /** Replaces 200 rows per second, and calls `check` ten times per second. */
  async function churn(seconds: number, check: () => void): Promise<void> {
    for (let step = 0; step < seconds * 10; step++) {
      for (let count = 0; count < 20; count++) {
        add();
        remove(`${next - ROWS - 1}`);
      }
      await world.system.advance(100);
      check();
    }
  }
  const current = () => Array.from({ length: ROWS }, (_, index) => `${next - ROWS + index}`).sort();
  /** The number of seconds since the provider has deleted the table's oldest row. */
  const age = () => (next - ROWS - Math.min(...[...table.keys()].map(Number))) / 200;
  return { world, link, table, churn, current, age };
}

for (const [name, options] of [
  ['a table', { maxKeys: ROWS + 20 }],
  ['a filtered table', { filter: 'body.open' }],
] as const) {
  test(`${name} keeps its number of rows and a bounded delay, and then converges`, async () => {
    const { world, table, churn, current, age } = await start(options);
    await churn(40, () => {
      assert.ok(table.size >= ROWS - 1, `${table.size} rows`);
      assert.ok(age() < (table.status === 'live' ? 8 : 12), `${table.status} with a row deleted ${age()} s ago`);
    });
    await world.system.advance(15_000);
    assert.deepEqual([table.status, [...table.keys()].sort()], ['live', current()]);
  });
}

test('a table with a rate keeps its number of rows', async () => {
  const { world, table, churn, current } = await start({ rate: 5 });
  await churn(20, () => assert.ok(table.size >= ROWS - 20, `${table.size} rows`));
  await world.system.advance(60_000);
  assert.deepEqual([table.status, [...table.keys()].sort()], ['live', current()]);
});

test('a table that is disconnected within a round keeps no deleted row', async () => {
  const { world, link, table, churn, current } = await start();
  let isCut = false;
  await churn(10, () => {
    if (isCut || table.size < ROWS + 50) return;
    isCut = true;
    link.close();
  });
  assert.ok(isCut);
  await world.system.advance(60_000);
  assert.deepEqual([table.status, [...table.keys()].sort()], ['live', current()]);
});

test('a key that the table has is deleted, although its last value and an earlier tombstone were skipped', async () => {
  const { world, table } = await start();
  for (let key = 2; key < ROWS; key++) world.respond({ text: TEXT.repeat(10) }, { key: `${key}` });
  await world.system.advance(1000);
  world.respond({}, { key: '0' });
  world.respond(undefined, { key: '1', removed: true });
  world.respond({}, { key: '1' });
  for (const key of ['0', '1']) world.respond(undefined, { key, removed: true });
  await world.system.advance(30_000);
  assert.deepEqual([table.status, table.size, table.has('0'), table.has('1')], ['live', ROWS - 2, false, false]);
});

test('a subscription without removals receives the tombstone of a skipped value', async () => {
  const world = await startPages({ keep: 'lastPerKey' });
  const received: string[] = [];
  (await world.page(15_000)).client.subscribe(1, { overflow: 'latest' }, ({ key, removed }) => {
    received.push(removed ? `-${key}` : key);
  });
  await world.system.advance(200);
  world.respond('x'.repeat(100_000), { key: 'large' });
  await world.system.advance(100);
  world.respond({}, { key: 'order' });
  world.respond(undefined, { key: 'order', removed: true });
  await world.system.advance(15_000);
  assert.deepEqual(received, ['large', '-order']);
});
