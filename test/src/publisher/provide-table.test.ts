import assert from 'node:assert/strict';
import { test } from 'node:test';
import { TrunklineError } from '@trunkline/proto';
import type { ProvidedTable, TableHandler } from '@trunkline/publisher/core';
import { configure } from '../support/memory-dispatcher.js';
import { MemorySystem } from '../support/memory-system.js';
import { stateOf, watch } from '../support/table-states.js';

const CODE = 7;
const SMALL_WINDOW = { session: { receiveWindow: '64KiB', maxMessage: '16KiB' } };
type Entries = [string, unknown][];
const rows = (values: Record<string, unknown>): Entries => Object.entries(values);

function query() {
  let resolve!: (entries: Entries) => void;
  let reject!: (error: Error) => void;
  const promise = new Promise<Entries>((yes, no) => {
    resolve = yes;
    reject = no;
  });
  return { promise, resolve, reject };
}

async function start(handler: TableHandler = () => {}, options: object = {}, more: object = {}) {
  const system = await MemorySystem.start([{ code: CODE, keep: 'lastPerKey', ...options }], more);
  const calls: ProvidedTable[] = [];
  const errors: TrunklineError[] = [];
  const connect = () => {
    const provider = system.provider();
    provider.on('error', (error) => errors.push(error));
    provider.provideTable(CODE, (table) => calls.push(table) && handler(table));
    return provider;
  };
  const provider = connect();
  const table = system.client().table(CODE);
  table.on('error', () => {});
  await system.advance(100);
  return { system, provider, connect, calls, errors, table, call: calls[0]! };
}

async function loaded(options: object = {}, more: object = {}) {
  const started = await start(undefined, options, more);
  await started.call.replace(rows({ a: 1, b: 1 }));
  await started.system.advance(100);
  return { ...started, seen: watch(started.table) };
}

/** Records the keys of the responses from now on. */
async function listen(system: MemorySystem): Promise<string[]> {
  const keys: string[] = [];
  system.client().subscribe(CODE, { start: 'live' }, ({ key, removed }) => void keys.push(removed ? `-${key}` : key));
  await system.advance(100);
  return keys;
}

test('only replace makes a table live, however long it takes, and even without rows', async () => {
  const { system, call, table } = await start((table) => table.set('a', 1), { loadWait: '0s' });
  await system.advance(300_000);
  assert.equal(stateOf(table), 'loading');
  assert.match(table.reason, /waiting for the provider/);
  await call.replace([]);
  await system.advance(100);
  assert.equal(stateOf(table), 'live');
});

test('changes during a query apply after its rows, and are sent at once if the table is live', async () => {
  const { system, call, seen } = await loaded();
  const { promise, resolve } = query();
  const { set, replace } = call;
  set('early', 1);
  void replace(promise);
  set('a', 3);
  call.delete('b');
  await system.advance(100);
  resolve(rows({ a: 2, b: 2, c: 2 }));
  await system.advance(100);
  assert.deepEqual(seen, ['live a1,b1', 'live a3,early1', 'live a3,c2']);
});

test('overlapping queries apply in the order of their calls, and an overtaken one has no effect', async () => {
  const { system, call, seen } = await loaded();
  const [first, second, third, fourth] = [query(), query(), query(), query()];
  void call.replace(first.promise);
  call.set('x', 1);
  for (const { promise } of [second, third, fourth]) void call.replace(promise);
  call.set('y', 1);
  for (const [{ resolve }, a] of [
    [first, 2],
    [fourth, 5],
    [second, 3],
  ] as const) {
    resolve(rows({ a }));
    await system.advance(100);
  }
  third.reject(new Error('late'));
  await system.advance(100);
  assert.deepEqual(seen.slice(-2), ['live a2,x1,y1', 'live a5,y1']);
});

test('neither a change nor a query from before an outage ends it', async () => {
  const { system, call, seen, table } = await loaded();
  const { promise, resolve } = query();
  void call.replace(promise);
  call.stale('the feed is down');
  call.set('a', 2);
  resolve(rows({ a: 3 }));
  await system.advance(120_000);
  assert.equal(table.reason, 'the feed is down');
  const keys = await listen(system);
  await call.replace(rows({ a: 1, c: 1 }));
  await system.advance(100);
  assert.deepEqual(
    [seen, keys],
    [
      ['live a1,b1', 'stale a1,b1', 'live a1,c1'],
      ['-b', 'c'],
    ],
  );
});

test('subscribers keep their rows until a cold standby has loaded', async () => {
  const { system, provider, connect, calls, seen } = await loaded();
  connect();
  await provider.close();
  await system.advance(300_000);
  await calls[1]!.replace(rows({ b: 2 }));
  await system.advance(50);
  assert.deepEqual(seen, ['live a1,b1', 'stale a1,b1', 'live b2']);
});

for (const [what, code, fail] of [
  ['a query that nothing awaits', 'HANDLER_FAILED', (call) => void call.replace(Promise.reject(new Error('secret')))],
  ['a missing key', 'META_INVALID', (call) => void call.replace([{ id: 'c' }, {}], ({ id }) => id!)],
  ['an empty key', 'META_INVALID', (call) => call.delete('')],
  ['an invalid row', 'BODY_INVALID', (call) => call.set('a', () => {})],
  ['a result that is no list', 'OPTION_INVALID', (call) => void call.replace({ rows: [] } as never)],
  ['a list without keys', 'OPTION_INVALID', (call) => void call.replace(['ab'] as never)],
] as [string, string, TableHandler][]) {
  test(`the handler is called again after a failure from ${what}`, async () => {
    const { system, call, calls, errors, seen, table } = await loaded();
    fail(call);
    await system.advance(2000);
    assert.doesNotMatch(table.reason, /secret/);
    await call.replace([]);
    await calls[1]!.replace(rows({ a: 2 }));
    await system.advance(100);
    assert.deepEqual(seen, ['live a1,b1', 'stale a1,b1', 'live a2']);
    assert.deepEqual([call.signal.aborted, errors.map((error) => error.code)], [true, [code]]);
  });
}

test('a handler that keeps failing is called with backoff, and each failure is reported once', async () => {
  const { system, calls, errors, table } = await start((table) => table.replace(Promise.reject(new Error('down'))));
  const plain = system.client().subscribe(CODE, {}, () => {});
  await system.advance(120_000);
  assert.ok(calls.length >= 7 && calls.length <= 10, `${calls.length} calls`);
  assert.deepEqual([errors.length, table.status, plain.state], [calls.length, 'loading', 'stale']);
});

test('the next call waits for a handler that has failed in a callback, and for its cleanup', async () => {
  const events: string[] = [];
  const { promise, resolve } = query();
  const { system, call } = await start(async () => {
    events.push('open');
    await promise;
    return () => events.push('close');
  });
  call.delete('');
  await system.advance(2000);
  resolve([]);
  await system.advance(100);
  assert.deepEqual(events, ['open', 'close', 'open']);
});

test('a refusal ends the table', async () => {
  const { system, calls, errors, table } = await start(() =>
    Promise.reject(new TrunklineError('REFUSED', 'no such desk')),
  );
  await system.advance(60_000);
  assert.deepEqual([table.status, table.reason, calls.length, errors], ['ended', 'no such desk', 1, []]);
});

test('a service without retained keys and a generator are errors that name the remedy', async () => {
  assert.match((await start(undefined, { keep: 'none' })).table.error!.message, /needs "keep": "lastPerKey"/);
  assert.match((await start(async function* () {})).table.error!.message, /must not be a generator/);
});

test('a table with too many rows ends', async () => {
  const { system, call, table, errors } = await loaded();
  let key = 0;
  await assert.rejects(
    call.replace(Array(1_000_001).fill(0), () => key++),
    /1000000 rows/,
  );
  await system.advance(100);
  assert.deepEqual([stateOf(table), table.error?.code, errors.length], ['ended a1,b1', 'LIMIT_EXCEEDED', 1]);
});

test('a large replace yields to the event loop, and of the calls that wait for it only the newest is encoded', async () => {
  const { system, call, table } = await loaded();
  const encoded = [0, 0, 0];
  const padding = 'x'.repeat(20_000);
  for (const round of encoded.keys()) {
    const list = Array(100).fill({ round, padding });
    void call.replace(list, () => encoded[round]!++);
    list.length = 0;
  }
  call.delete(99);
  assert.ok(encoded[0]! < 100);
  await system.advance(100);
  assert.deepEqual(encoded, [100, 0, 100]);
  assert.deepEqual([...table.values()], Array(99).fill({ round: 2, padding }));
});

test('filters see the tags and attributes of rows, and a change of only those is sent', async () => {
  const { system, call } = await start();
  const seen = watch(system.client().table(CODE, undefined, { filter: 'tag == "fx" && attrs.size > 1' }));
  for (const factor of [1, 2]) {
    await call.replace([1, 2], (key) => ({ key, tag: 'fx', attrs: { size: key * factor } }));
    await system.advance(100);
  }
  call.set(2n, 2, { tag: 'bond' });
  await system.advance(100);
  assert.deepEqual(seen, ['loading', 'live 22', 'live 11,22', 'live 11']);
});

test('replacing 100,000 rows of which ten have changed sends ten, and the table stays live', async () => {
  const list = Array.from({ length: 100_000 }, (_, id) => ({ id, price: 1 }));
  const replace = (table: ProvidedTable) => table.replace(list, ({ id }) => id);
  const { system, call, table } = await start(replace, { keep: { lastPerKey: 100_000 } });
  const keys = await listen(system);
  assert.deepEqual([table.status, table.size], ['live', 100_000]);
  table.on('status', (status) => keys.push(status));
  const changed = list.filter(({ id }) => id % 10_000 === 0);
  for (const row of changed) row.price++;
  void replace(call);
  await system.advance(100);
  assert.deepEqual(
    keys,
    changed.map(({ id }) => String(id)),
  );
});

test('under backpressure, the newest value of each key arrives, and a row that came and went does not', async () => {
  const { system, call, table } = await start(
    (table) => table.replace([]),
    { limits: { maxParams: '1KiB' } },
    SMALL_WINDOW,
  );
  const keys = await listen(system);
  const padding = 'x'.repeat(1000);
  for (let round = 1; round <= 20; round++) for (let key = 0; key < 300; key++) call.set(key, { round, padding });
  call.set('brief', 1);
  call.delete('brief');
  await system.advance(1000);
  assert.deepEqual([table.status, ...table.values()], ['live', ...Array(300).fill({ round: 20, padding })]);
  assert.ok(keys.length < 400 && !keys.join().includes('brief'), `${keys.length} responses`);
});

test('a full table can replace all of its keys', async () => {
  const { system, call } = await loaded({ keep: { lastPerKey: 2 } });
  await call.replace(rows({ c: 1, d: 1 }));
  await system.advance(100);
  const late = system.client().table(CODE);
  await system.advance(100);
  assert.equal(stateOf(late), 'live c1,d1');
});

test('a poll without changes restarts staleAfter', async () => {
  const { system, call, seen, table } = await loaded({ staleAfter: '3s' });
  for (let poll = 0; poll < 5; poll++) {
    await system.advance(2000);
    await call.replace(rows({ a: 1, b: 1 }));
  }
  assert.deepEqual(seen, ['live a1,b1']);
  await system.advance(4000);
  assert.equal(table.status, 'stale');
});

test('the deadline repeats a hung load, and leaves a loaded table alone', async () => {
  const { system, calls, table } = await start(() => query().promise, { deadline: '2s' });
  await system.advance(3500);
  assert.match(table.reason, /deadline of 2 s/);
  await calls[1]!.replace(rows({ a: 1 }));
  await system.advance(60_000);
  assert.deepEqual([stateOf(table), calls.map(({ signal }) => signal.aborted)], ['live a1', [true, false]]);
});

test('a subscription is stale while a reload fetches the rows again', async () => {
  const { system, calls } = await loaded({ keep: { lastPerKey: 1 } });
  const plain = system.client().subscribe(CODE, {}, () => {});
  await system.advance(100);
  system.server.reload(configure([{ code: CODE, keep: 'lastPerKey' }]));
  await system.advance(5000);
  assert.equal(plain.state, 'stale');
  await calls[1]!.replace([]);
  await system.advance(2000);
  assert.equal(plain.state, 'live');
});

test('an exception during a shutdown of the dispatcher does not end a subscription', async () => {
  const { system, call } = await loaded();
  const plain = system.client().subscribe(CODE, {}, () => {});
  await system.advance(100);
  call.delete('');
  void system.server.dispatcher.stop();
  await system.advance(1000);
  assert.equal(plain.state, 'disconnected');
});

for (const [sendHandler, expected] of [
  ['all', ['-a', 'c', 'd', '-b', '-e']],
  ['failover', ['c', 'd']],
] as const) {
  test(`a key that the call has not sent gets a tombstone only in a merged table: ${sendHandler}`, async () => {
    const { system, connect, calls, call, table } = await start(undefined, { sendHandler });
    if (sendHandler === 'all') {
      await call.replace(rows({ north: 1 }));
      const earlier = connect();
      await system.advance(100);
      await calls[1]!.replace(rows({ a: 1, b: 1 }));
      await system.advance(100);
      void earlier.close();
      connect();
      await system.advance(100);
    }
    const keys = await listen(system);
    const restarted = calls.at(-1)!;
    restarted.delete('a');
    restarted.delete('c');
    await restarted.replace(rows({ c: 1, d: 1 }));
    restarted.delete('b');
    restarted.delete('e');
    await system.advance(100);
    assert.deepEqual(keys, expected);
    assert.deepEqual([table.status, table.has('a'), table.has('b')], ['live', false, false]);
  });
}
