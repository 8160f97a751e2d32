import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Timer } from '@trunkline/proto/internal';
import { StreamSnapshot } from '../../../../dispatcher/dist/streams/delivery/stream-snapshot.js';
import type { MemoryRuntime } from '../../support/memory-link.js';
import { CODE } from '../../support/topologies.js';
import { costlyTables, TEAMS } from './costly-table.js';

const ROWS = 2000;
const ROW_MS = 0.05;
/** Snapshots per second. */
const CAPACITY = 1000 / (ROWS * ROW_MS);

const many = <Item>(length: number, make: (index: number) => Item) => Array.from({ length }, (_, index) => make(index));
const later = (runtime: MemoryRuntime, ms: number, onTimer: () => void) =>
  runtime.timers.start(new Timer({ onTimer }), ms);

/** Calls `arrive` at a multiple of the capacity, without waiting for answers. */
async function offer(runtime: MemoryRuntime, load: number, seconds: number, arrive: () => void): Promise<void> {
  const rate = load * CAPACITY;
  for (let index = 0; index < rate * seconds; index++) later(runtime, (index * 1000) / rate, arrive);
  await runtime.advance(seconds * 1000);
}

for (const rows of [200, ROWS]) {
  test(`filtered snapshots of ${rows} rows share one time slice across sessions`, async (t) => {
    const { runtime, client, open, advance } = await costlyTables(t, [rows], ROW_MS);
    const clients = many(40, () => client());
    await advance(100);
    let stall = 0;
    const tick = (since: number) =>
      later(runtime, 1, () => {
        stall = Math.max(stall, runtime.time - since);
        tick(runtime.time);
      });
    tick(runtime.time);
    const tables = clients.map((each, team) => open(each, rows, team));
    await advance(4500);
    for (const { status, size } of tables) assert.deepEqual([status, size], ['live', rows / TEAMS]);
    assert.ok(stall < 100, `${stall} ms`);
  });
}

test('a small snapshot does not wait for many large ones, also in their session', async (t) => {
  const { client, open, advance } = await costlyTables(t, [500, 8000], ROW_MS);
  const clients = many(20, () => client());
  const large = clients.map((each, team) => open(each, 8000, team));
  await advance(100);
  const small = [open(client(), 500, 0), open(clients[10]!, 500, 1)];
  await advance(250);
  assert.deepEqual(
    small.map(({ status }) => status),
    ['live', 'live'],
  );
  assert.ok(large.filter(({ status }) => status === 'live').length <= 1);
});

test('a scheduled snapshot continues whenever it receives credit', async (t) => {
  const { client, advance } = await costlyTables(t, [8000], ROW_MS);
  const tables = many(4, () => client({ receiveWindow: 65_536 }).table(CODE, 8000, { filter: 'tag != "t0"' }));
  await advance(3000);
  for (const { status, size } of tables) assert.deepEqual([status, size], ['live', 7920]);
});

test('a cancelled snapshot is not read for an identical request that remains', async (t) => {
  const { runtime, client, open, advance } = await costlyTables(t, [8000], ROW_MS);
  const page = client();
  const began = runtime.time;
  let table = open(page, 8000, 0);
  for (let reloads = 0; reloads < 5; reloads++) {
    await runtime.settle();
    const previous = table;
    table = open(page, 8000, 0);
    void previous.close();
  }
  const loadedAt = table.ready().then(() => runtime.time);
  await advance(3000);
  assert.deepEqual([table.status, table.size], ['live', 80]);
  assert.ok((await loadedAt) - began < 2 * 8000 * ROW_MS);
});

for (const [sessions, patience] of [
  [100, 2000],
  [100, 600],
  [1, 2000],
] as const) {
  test(`pages in ${sessions} session(s) that reload after ${patience} ms load at capacity in an overload, and all load after it`, async (t) => {
    const { system, runtime, client, open, advance } = await costlyTables(t, [ROWS], ROW_MS);
    const clients = many(sessions, () => client());
    let pages = 0;
    let loaded = 0;
    const visit = (onLoad = () => {}, page = pages++, attempts = 3): void => {
      const table = clients[page % sessions]!.table(CODE, ROWS, { filter: `tag.endsWith("t7") && key != "${page}"` });
      const deadline = runtime.time + patience;
      const timer = new Timer({
        onTimer: () => {
          void table.close();
          if (attempts > 1) visit(onLoad, page, attempts - 1);
        },
      });
      runtime.timers.start(timer, patience);
      table.on('status', (status) => {
        // A stalled dispatcher also delays the page's timer, because they share the clock.
        if (status !== 'live' || runtime.time > deadline) return;
        assert.equal(table.size, ROWS / TEAMS);
        loaded++;
        onLoad();
        runtime.timers.stop(timer);
        void table.close();
      });
    };
    await offer(runtime, 3, 5, () => visit());
    const patient = open(client(), ROWS, 0);
    const began = runtime.time;
    loaded = 0;
    await offer(runtime, 3, 10, () => visit());
    const rate = (loaded * 1000) / (runtime.time - began);
    const { status } = patient;
    await offer(runtime, 0.6, 6, () => visit());
    let recovered = 0;
    await offer(runtime, 0.6, 5, () => visit(() => void recovered++));
    await advance(patience);
    t.diagnostic(`${rate.toFixed(1)} of ${CAPACITY} per second, then ${recovered} of 30`);
    assert.ok(rate >= 0.8 * CAPACITY);
    assert.deepEqual([status, recovered], ['live', 30]);
    assert.equal(
      system.warnings.filter((text) => text.includes('snapshots are overloaded')).length,
      Number(patience > 1000),
    );
  });
}

test('tables that reload after gaps do so at capacity in an overload, and all are live after it', async (t) => {
  const { runtime, runs, client, advance } = await costlyTables(t, [ROWS], ROW_MS);
  const clients = many(50, () => client({ maxMessage: 65_536 }));
  let reloaded = 0;
  const tables: { status: string; size: number }[] = [];
  await offer(runtime, 0.8, 20, () => {
    const page = tables.length;
    const table = clients[page % 50]!.table(CODE, ROWS, { filter: `key.endsWith("00") || key == "${page}x"` });
    tables.push(table);
    table.on('status', (status) => {
      if (status === 'live') reloaded++;
    });
  });
  await advance(1000);
  let gaps = 0;
  const tooLarge = new Uint8Array(70_000);
  const causeGap = () => {
    const key = `${gaps++ % tables.length}x`;
    runs[0]!.respond(tooLarge, { key });
    later(runtime, 1, () => runs[0]!.respond(undefined, { key, removed: true }));
  };
  await offer(runtime, 3, 1, causeGap);
  const began = runtime.time;
  reloaded = 0;
  await offer(runtime, 3, 4, causeGap);
  const rate = (reloaded * 1000) / (runtime.time - began);
  await offer(runtime, 0.6, 30, causeGap);
  await advance(1000);
  const live = tables.filter(({ status, size }) => status === 'live' && size === 19).length;
  t.diagnostic(`${rate.toFixed(1)} of ${CAPACITY} per second, then ${live} of ${tables.length} live`);
  assert.ok(rate >= 0.8 * CAPACITY);
  assert.equal(live, tables.length);
});

for (const filter of ['', 'key != ""']) {
  test(`${filter ? 'filtered' : 'unfiltered'} tables recover although updates overflow while they wait for their snapshots`, async (t) => {
    const rows = 500;
    const { runtime, runs, client, advance } = await costlyTables(t, [rows], 0);
    const { address } = StreamSnapshot.prototype;
    StreamSnapshot.prototype.address = function (target, at) {
      runtime.time += 0.5;
      address.call(this, target, at);
    };
    t.after(() => {
      StreamSnapshot.prototype.address = address;
    });
    for (let n = 0; n < rows; n++) runs[0]!.respond('x'.repeat(1000), { key: `k${n}` });
    await advance(100);
    // The updates fill an outbox in 5 seconds, and the snapshots take 15.
    const update = () => {
      runs[0]!.respond('x'.repeat(6500), { key: 'busy' });
      later(runtime, 500, update);
    };
    update();
    const began = runtime.time;
    const tables = many(60, () => client().table(CODE, rows, { filter, overflow: 'dropOldest', decode: () => 0 }));
    const live = () => tables.filter(({ status }) => status === 'live').length;
    while (live() < tables.length && runtime.time - began < 120_000) await advance(1000);
    t.diagnostic(`${live()} of ${tables.length} live after ${Math.round(runtime.time - began)} ms`);
    assert.ok(runtime.time - began < 40_000);
  });
}
