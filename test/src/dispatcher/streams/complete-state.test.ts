import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog } from '@trunkline/proto/internal';
import { Provider, type Subscription } from '@trunkline/publisher/core';
import { Client } from '@trunkline/subscriber/core';
import { relayTo } from '../../support/memory-relays.js';
import { MemorySystem } from '../../support/memory-system.js';
import { stateOf, watch } from '../../support/table-states.js';
import { CENTRE, CODE, dial, EDGE, standalone, type Topology, topologies } from '../../support/topologies.js';

const TABLE = { keep: 'lastPerKey' };

async function relayed(options: object): Promise<Topology> {
  const { system, ...centre } = await standalone(options);
  await system.start(EDGE, [{ code: CODE, ...TABLE, providers: [relayTo(CENTRE)] }]);
  return { ...centre, client: () => new Client(dial(system, EDGE)) };
}

function send(subscription: Subscription, rows: Record<string, number>): void {
  for (const [key, value] of Object.entries(rows)) subscription.respond(value, { key });
}

/** A handler that accepts the request and keeps running, like a generator. */
function running(run: Subscription): Promise<void> {
  run.live();
  return new Promise(() => {});
}

/** Starts a topology whose provider the test drives, and a table that has been complete. */
async function loaded(start: (options: object) => Promise<Topology>) {
  const topology = await start(TABLE);
  const runs = await topology.provide(running);
  const table = topology.client().table(CODE);
  await topology.advance(500);
  send(runs[0]!, { a: 1, b: 1 });
  runs[0]!.loaded();
  await topology.advance(500);
  return { ...topology, runs, table, seen: watch(table) };
}

for (const [where, plain] of topologies) {
  const start = where === 'through a relay' ? relayed : plain;

  test(`a table is loading until its provider marks the end of the keys ${where}`, async () => {
    const { provide, client, advance } = await start(TABLE);
    const runs = await provide();
    const seen = watch(client().table(CODE));
    await advance(1000);
    send(runs[0]!, { a: 1 });
    await advance(1000);
    const late = watch(client().table(CODE));
    await advance(300);
    send(runs[0]!, { b: 1 });
    runs[0]!.loaded();
    await advance(300);
    for (const each of [seen, late]) assert.deepEqual(each, ['loading', 'live a1,b1']);
  });

  test(`a provider is awaited for any time ${where}`, async () => {
    const { client, advance, runs } = await loaded(start);
    const seen = watch(client().table(CODE, 'other'));
    await advance(300_000);
    assert.deepEqual(seen, ['loading']);
    runs[1]!.loaded();
    await advance(300);
    assert.deepEqual(seen, ['loading', 'live']);
  });

  test(`no wait completes the table of a provider that never marks ${where}`, async () => {
    for (const handler of [() => {}, running]) {
      const { provide, client, advance } = await start(TABLE);
      const runs = await provide(handler);
      const [changing, silent] = [1, 2].map((params) => watch(client().table(CODE, params)));
      for (let round = 0; round < 10; round++) {
        await advance(20_000);
        send(runs.find(({ params }) => params === 1)!, { a: round });
      }
      assert.deepEqual([changing, silent], [['loading'], ['loading']]);
    }
  });

  test(`after a gap, the state is fetched again and a vanished key is removed ${where}`, async () => {
    const { advance, runs, seen } = await loaded(start);
    runs[0]!.gap();
    await advance(10_000);
    assert.deepEqual([runs.length, runs[0]!.over], [2, true]);
    send(runs[1]!, { b: 2 });
    await advance(500);
    send(runs[1]!, { c: 2 });
    runs[1]!.loaded();
    await advance(2000);
    assert.deepEqual(seen, ['live a1,b1', 'stale a1,b1', 'live b2,c2']);
  });

  for (const [how, finish] of [
    ['a mark and an end', (run: Subscription) => run.loaded() && run.end()],
    ['an end', (run: Subscription) => run.end()],
    ['a final response', (run: Subscription) => run.respond(2, { key: 'b', final: true })],
  ] as const) {
    test(`a vanished key does not survive ${how} ${where}`, async () => {
      const { advance, runs, table } = await loaded(start);
      runs[0]!.gap();
      await advance(10_000);
      send(runs[1]!, { b: 2 });
      finish(runs[1]!);
      await advance(500);
      assert.deepEqual([stateOf(table), table.error], ['ended b2', undefined]);
    });
  }

  test(`a provider that sends its state after a gap is not asked again ${where}`, async () => {
    const { advance, runs, seen } = await loaded(start);
    runs[0]!.gap();
    send(runs[0]!, { b: 2 });
    runs[0]!.loaded();
    await advance(10_000);
    assert.deepEqual([runs.length, seen], [1, ['live a1,b1', 'stale a1,b1', 'live b2']]);
  });

  test(`a state without keys repairs the gap of an empty table ${where}`, async () => {
    const { provide, client, advance } = await start(TABLE);
    const runs = await provide((run) => void run.loaded());
    const table = client().table(CODE);
    await advance(500);
    for (let round = 0; round < 10; round++) {
      runs[0]!.gap();
      runs[0]!.loaded();
      await advance(2000);
      assert.deepEqual([stateOf(table), runs.length], ['live', 1]);
    }
  });

  test(`a state without keys after an outage is confirmed by a new request ${where}`, async () => {
    const { advance, runs, seen } = await loaded(start);
    runs[0]!.stale('the API is down');
    await advance(5000);
    runs[0]!.gap();
    runs[0]!.loaded();
    await advance(10_000);
    assert.equal(runs.length, 2);
    runs[1]!.gap();
    runs[1]!.loaded();
    await advance(1000);
    assert.deepEqual(seen, ['live a1,b1', 'stale a1,b1', 'live']);
  });

  test(`a table that has exceeded its limit recovers once its keys fit ${where}`, async () => {
    const { provide, client, advance } = await start({ keep: { lastPerKey: 10 } });
    const runs = await provide((run) => send(run, { a: 1, b: 1 }));
    client().subscribe(CODE, {}, () => {});
    await advance(500);
    const spike = Array.from({ length: 12 }, (_, index) => `k${index}`);
    for (const key of spike) runs[0]!.respond(0, { key });
    await advance(500);
    for (const key of spike) runs[0]!.respond(undefined, { key, removed: true });
    await advance(500);
    const table = client().table(CODE);
    await advance(90_000);
    assert.equal(stateOf(table), 'live a1,b1');
    assert.ok(runs.length <= 2, `${runs.length} calls of the handler`);
  });

  test(`a table is live again soon after each of many repaired gaps ${where}`, async () => {
    const { advance, runs, table } = await loaded(start);
    for (let round = 0; round < 10; round++) {
      runs[0]!.gap();
      send(runs[0]!, { a: round, b: round });
      runs[0]!.loaded();
      await advance(1500);
      assert.equal(stateOf(table), `live a${round},b${round}`);
    }
  });
}

test('a new state reports only its differences, and unchanged values keep their identity', async () => {
  const topology = await standalone(TABLE);
  const rows = new Map([...'abc'].map((key) => [key, { n: 1 }]));
  const runs = await topology.provide((run) => {
    for (const [key, value] of rows) run.respond(value, { key });
  });
  const table = topology.client().table(CODE);
  await topology.advance(300);
  const unchanged = table.get('a');
  const changes: string[] = [];
  table.on('change', (keys) => changes.push([...keys].sort().join()));
  rows.set('b', { n: 2 }).delete('c');
  runs[0]!.gap();
  await topology.advance(5000);
  assert.deepEqual([table.status, changes], ['live', ['b,c']]);
  assert.equal(table.get('a'), unchanged);
});

test('the only subscriber of a table keeps its rows across a reconnect', async () => {
  const { system, provide, advance } = await standalone(TABLE);
  const runs = await provide();
  const connection = dial(system, CENTRE);
  const seen = watch(new Client(connection).table(CODE));
  await advance(300);
  send(runs[0]!, { a: 1, b: 1 });
  runs[0]!.loaded();
  await advance(300);
  connection.session!.lost('cut');
  await advance(20_000);
  send(runs.at(-1)!, { a: 1 });
  await advance(300);
  send(runs.at(-1)!, { b: 2 });
  runs.at(-1)!.loaded();
  await advance(300);
  assert.deepEqual(seen, ['loading', 'live a1,b1', 'stale a1,b1', 'live a1,b2']);
});

test('after a restart of the dispatcher and the provider, a table waits for the mark', async () => {
  const system = await MemorySystem.start([{ code: CODE, ...TABLE }]);
  const before = system.provider();
  before.provide(CODE, (run) => send(run, { a: 1, b: 1 }));
  const seen = watch(system.client().table(CODE));
  await system.settle();
  await before.close();
  await system.server.restart();
  const runs: Subscription[] = [];
  system.provider().provide(CODE, (run) => runs.push(run) && running(run));
  await system.advance(40_000);
  send(runs[0]!, { a: 2 });
  await system.advance(200_000);
  assert.equal(seen.at(-1), 'stale a1,b1');
  runs[0]!.loaded();
  await system.advance(500);
  assert.deepEqual(seen, ['loading', 'live a1,b1', 'stale a1,b1', 'live a2']);
});

test('a gap of a provider that may send only changes causes one warning, which names the remedy', async () => {
  const outcome = async (options: object, marks: boolean) => {
    const { provide, client, advance, system } = await standalone({ ...TABLE, ...options });
    const runs = await provide();
    const table = client().table(CODE);
    await advance(300);
    send(runs[0]!, { a: 1 });
    if (marks) runs[0]!.loaded();
    for (const key of ['b', 'c']) {
      await advance(10_000);
      runs.at(-1)!.gap();
      await advance(2000);
      send(runs.at(-1)!, { [key]: 1 });
      if (marks) runs.at(-1)!.loaded();
    }
    await advance(60_000);
    return [stateOf(table), system.warnings.filter((text) => text.includes('"loadWait" to "0s"')).length];
  };
  assert.deepEqual(await outcome({}, false), ['loading a1,b1,c1', 1]);
  assert.deepEqual(await outcome({}, true), ['live c1', 0]);
  assert.deepEqual(await outcome({ loadWait: '0s' }, false), ['live a1,b1,c1', 0]);
});

test('a table that has exceeded its limit is fetched again once its keys fit', async () => {
  const { provide, client, advance } = await standalone({ keep: { lastPerKey: 10 } });
  const runs = await provide((run) => send(run, { a: 1, b: 1 }));
  client().subscribe(CODE, {}, () => {});
  await advance(300);
  const spike = Array.from({ length: 12 }, (_, index) => `k${index}`);
  for (const key of spike) runs[0]!.respond(0, { key });
  const table = client().table(CODE);
  await advance(10_000);
  assert.deepEqual([table.status, runs.length], ['stale', 1]);
  for (const key of spike) runs[0]!.respond(undefined, { key, removed: true });
  await advance(90_000);
  assert.deepEqual([stateOf(table), runs.length], ['live a1,b1', 2]);
});

test('a provider that restarts with other keys may evict the old ones', async () => {
  const { provide, client, advance } = await standalone({ keep: { lastPerKey: 3 }, retry: true });
  const runs = await provide((run) => send(run, runs.length === 1 ? { a: 1, b: 1 } : { c: 1, d: 1 }));
  const table = client().table(CODE);
  await advance(300);
  runs[0]!.end({ code: 'REFUSED', retryable: true });
  await advance(10_000);
  assert.deepEqual([stateOf(table), runs.length], ['live c1,d1', 2]);
});

test('a mark directly after a gap deletes no key', async () => {
  const { advance, runs, seen } = await loaded(standalone);
  runs[0]!.gap();
  runs[0]!.loaded();
  await advance(10_000);
  assert.deepEqual([runs.length, seen], [2, ['live a1,b1', 'stale a1,b1']]);
});

test('a long loadWait does not delay the repair of a gap during an outage', async () => {
  const { advance, runs } = await loaded((options) => standalone({ ...options, loadWait: '10m' }));
  runs[0]!.stale('the API is down');
  runs[0]!.gap();
  await advance(20_000);
  assert.equal(runs.length, 1);
  runs[0]!.live();
  await advance(10_000);
  assert.equal(runs.length, 2);
});

test('refetches back off while a provider keeps reporting gaps', async () => {
  const { provide, client, advance } = await standalone(TABLE);
  const runs = await provide((run) => {
    send(run, { a: 1 });
    run.gap();
  });
  const table = client().table(CODE);
  await advance(120_000);
  assert.notEqual(table.status, 'live');
  assert.ok(runs.length >= 6 && runs.length <= 12, `${runs.length} calls of the handler`);
});

test('a restarted handler that returns without a key leaves the table stale until loaded()', async () => {
  const { provide, client, advance } = await standalone({ ...TABLE, retry: true });
  let rows: Record<string, number> = { a: 1 };
  const runs = await provide((run) => send(run, rows));
  const seen = watch(client().table(CODE));
  await advance(300);
  rows = {};
  runs[0]!.end({ code: 'REFUSED', retryable: true });
  await advance(10_000);
  assert.deepEqual(seen, ['loading', 'live a1', 'stale a1']);
  runs[1]!.loaded();
  await advance(500);
  assert.equal(seen.at(-1), 'live');
});

test('with a loadWait of 0, a table is live at once and a gap causes no new request', async () => {
  const { provide, client, advance } = await standalone({ ...TABLE, loadWait: '0s' });
  const runs = await provide();
  const table = client().table(CODE);
  await advance(100);
  assert.equal(stateOf(table), 'live');
  send(runs[0]!, { a: 1 });
  runs[0]!.gap();
  await advance(10_000);
  assert.deepEqual([runs.length, stateOf(table)], [1, 'live a1']);
});

test('a handler that returns during an outage has not sent all of its keys', async () => {
  const { provide, client, advance } = await standalone({ ...TABLE, retry: true });
  const runs = await provide((run) => {
    send(run, { a: 1 });
    if (runs.length === 1) send(run, { b: 1 });
    else run.stale('the database is down');
  });
  const table = client().table(CODE);
  await advance(300);
  runs[0]!.end({ code: 'REFUSED', retryable: true });
  await advance(10_000);
  send(runs[1]!, { a: 2 });
  await advance(90_000);
  assert.equal(stateOf(table), 'stale a1,b1');
  runs[1]!.loaded();
  await advance(500);
  assert.equal(stateOf(table), 'live a2');
});

test('with the send handler all, a table waits for every provider', async () => {
  const { provide, client, advance } = await standalone({ ...TABLE, sendHandler: 'all' });
  await provide((run) => send(run, { a: 1 }));
  const runs = await provide(() => new Promise(() => {}));
  const seen = watch(client().table(CODE));
  await advance(1000);
  send(runs[0]!, { b: 1 });
  runs[0]!.loaded();
  await advance(300);
  assert.deepEqual(seen, ['loading', 'live a1,b1']);
});

test('no wait empties the table of a service whose handler has called loaded()', async () => {
  const { provide, client, advance } = await standalone({ ...TABLE, retry: true });
  const warm = await provide((run) => {
    send(run, { a: 1, b: 1 });
    if (run.params === undefined) run.loaded();
  });
  const seen = watch(client().table(CODE));
  await advance(300);
  client().table(CODE, 'completed by returning');
  const cold = await provide();
  warm[0]!.end({ code: 'REFUSED', retryable: true });
  await advance(300_000);
  send(cold[0]!, { a: 2 });
  cold[0]!.loaded();
  await advance(500);
  assert.deepEqual(seen, ['loading', 'live a1,b1', 'stale a1,b1', 'live a2']);
});

test('exceptions during a refetch do not end a table, but a refusal does', async () => {
  const { provide, client, advance } = await standalone(TABLE);
  const runs = await provide((run) => {
    if (runs.length === 2 || runs.length === 3) throw new Error('fetch failed');
    if (runs.length === 5) run.refuse();
    send(run, { a: runs.length });
  });
  const seen = watch(client().table(CODE));
  await advance(300);
  for (let round = 0; round < 2; round++) {
    runs.at(-1)!.gap();
    await advance(10_000);
  }
  assert.deepEqual(seen, ['loading', 'live a1', 'stale a1', 'live a4', 'stale a4', 'ended a4']);
});

test('loaded() does not repair a gap that the handler knows nothing of', async () => {
  const { advance, runs, table } = await loaded(standalone);
  const run = runs[0]!;
  while (run.respond(['x'.repeat(100_000)], { key: 'a' }));
  run.loaded();
  await advance(300);
  send(run, { a: 2 });
  run.loaded();
  await advance(5000);
  assert.deepEqual([table.status, table.has('b'), runs.length], ['stale', true, 2]);
});

test('loaded() after an outage warns that it deletes no keys, unless a gap precedes it', async () => {
  const { system, client, advance } = await standalone(TABLE);
  const warnings: string[] = [];
  const provider = new Provider({ log: { ...silentLog, warn: (_, text) => void warnings.push(text) } });
  provider.attach(dial(system, CENTRE));
  provider.provide(CODE, (run) => {
    run.loaded();
    run.stale('the feed is down');
    if (run.params === true) run.gap();
    send(run, { a: 1 });
    run.loaded();
  });
  for (const hasGap of [true, false]) {
    client().table(CODE, hasGap);
    await advance(300);
    assert.match(warnings.join(), hasGap ? /^$/ : /deletes no keys/);
  }
});
