import assert from 'node:assert/strict';
import { test } from 'node:test';
import { TrunklineError } from '@trunkline/proto';
import { record } from '../sim/scripted-cluster.js';
import { ARRANGEMENTS, COUNT, startDesk, TICKETS } from './desk.js';

for (const arrangement of ARRANGEMENTS) {
  test(`an invalidation causes one run, of which only the differences travel, ${arrangement}`, async () => {
    const { database, insert, changed, page, wait, errors } = await startDesk(arrangement);
    insert(1);
    const { client } = page();
    const rows = record(client.subscribe(TICKETS, { params: { team: 1 } }));
    const counts = record(client.subscribe(COUNT, { params: { team: 1 } }));
    await wait(500);
    insert(1);
    for (const _ of [1, 2]) {
      void changed(1);
      await wait(500);
    }
    const bodies = (events: string[]) => events.filter((event) => !['accepted', 'live'].includes(event));
    assert.deepEqual(bodies(rows), ['{"id":1,"team":1}', '{"id":2,"team":1}']);
    assert.deepEqual([bodies(counts), database.runs.length, errors], [['1', '2'], 6, []]);
  });

  test(`a view is stale while its announced run is 5 seconds late, ${arrangement}`, async () => {
    const { database, insert, changed, page, wait } = await startDesk(arrangement);
    const table = await page().open(1);
    database.takes = 8000;
    insert(1);
    void changed(1);
    await wait(4900);
    assert.equal(table.status, 'live');
    await wait(300);
    assert.deepEqual([table.status, table.size], ['stale', 0]);
    assert.match(table.reason, /has not delivered it within 5 seconds/);
    await wait(3000);
    assert.deepEqual([table.status, table.size], ['live', 1]);
  });

  for (const [what, trouble] of [
    ['throws', { failure: new Error('no connection') }],
    ['takes 20 seconds', { takes: 25_000 }],
  ] as const) {
    test(`a run that ${what} makes the stream stale and is retried, ${arrangement}`, async () => {
      const { database, insert, changed, page, wait, errors } = await startDesk(arrangement);
      const { open, client } = page();
      const table = await open(1);
      const count = client.subscribe(COUNT, { params: { team: 1 } });
      const counts = record(count);
      await wait(100);
      Object.assign(database, trouble);
      insert(1);
      void changed(1);
      await wait(19_000);
      assert.deepEqual([table.status, count.state], ['stale', 'stale']);
      Object.assign(database, { failure: undefined, takes: 10 });
      await wait(40_000);
      assert.deepEqual([table.status, table.size, count.state, counts.includes('1')], ['live', 1, 'live', true]);
      assert.notEqual(errors.length, 0);
    });
  }
}

test('an invalidation spares only the streams that have another value for a given param', async () => {
  const { database, writer, page, done, wait } = await startDesk();
  const { open } = page();
  for (const team of [1, 2, undefined]) await open(team);
  const runsAfter = async (params?: object) => {
    database.runs.length = 0;
    assert.equal(await done(writer.invalidate(TICKETS, params)), true);
    await wait(100);
    return database.runs.toSorted();
  };
  assert.deepEqual(await runsAfter({ team: 1 }), [1, undefined]);
  assert.deepEqual(await runsAfter({ team: 3, limit: 5 }), [undefined]);
  assert.deepEqual(await runsAfter(), [1, 2, undefined]);
});

test('the invalidations during a run cause one more run', async () => {
  const { database, insert, changed, page, wait } = await startDesk();
  const table = await page().open(1);
  database.takes = 1000;
  for (let write = 0; write < 10; write++) {
    insert(1);
    void changed(1);
    await wait(50);
  }
  await wait(3000);
  assert.deepEqual([table.size, database.runs.length, database.mostRunning], [10, 3, 1]);
});

for (const [options, within] of [
  [{}, 30_100],
  [{ rerunMs: 2000 }, 2100],
] as const) {
  test(`a safety rerun repairs an unannounced change within ${within} ms`, async () => {
    const { insert, page, wait } = await startDesk('on one dispatcher', options);
    const table = await page().open(1);
    insert(1);
    await wait(within / 2);
    assert.equal(table.size, 0);
    await wait(within / 2);
    assert.deepEqual([table.status, table.size], ['live', 1]);
  });
}

test('four runs are in progress at most, but one that a command waits for starts at once', async () => {
  const { database, writer, page, done, wait } = await startDesk();
  const others = page();
  for (let team = 1; team <= 20; team++) await others.open(team);
  const own = page();
  const table = await own.open(21);
  Object.assign(database, { takes: 500, mostRunning: 0 });
  void writer.invalidate(TICKETS);
  await wait(100);
  assert.equal(database.mostRunning, 4);
  await done(own.create(21));
  assert.deepEqual([table.size, database.mostRunning], [1, 5]);
});

test('an announced run goes before the safety reruns that are due', async () => {
  const { database, changed, page, wait } = await startDesk('on one dispatcher', { rerunMs: 10_000 });
  const { open } = page();
  for (let team = 1; team <= 20; team++) await open(team);
  database.takes = 3000;
  await wait(10_000);
  const waiting = Array.from({ length: 20 }, (_, at) => at + 1).find(
    (team) => !database.runs.slice(20).includes(team),
  )!;
  database.runs.length = 0;
  void changed(waiting);
  await wait(20);
  assert.deepEqual(database.runs, [waiting]);
});

test('a refusal ends the stream, and is not retried', async () => {
  const { database, changed, page, wait } = await startDesk();
  const table = await page().open(1);
  table.on('error', () => {});
  database.failure = new TrunklineError('FORBIDDEN', 'the team is closed');
  void changed(1);
  await wait(60_000);
  assert.deepEqual([table.status, table.error?.code, database.runs.length], ['ended', 'FORBIDDEN', 2]);
});

test('no query runs after its last subscriber has left', async () => {
  const { database, changed, page, wait } = await startDesk();
  await (await page().open(1)).close();
  await wait(100);
  void changed(1);
  await wait(90_000);
  assert.equal(database.runs.length, 1);
});

test('a query is refused for a service that retains nothing, or for a table without keys', async () => {
  const { system, backend, page, wait } = await startDesk();
  system.reload('a', [{ code: 8 }, { code: 9, keep: 'lastPerKey' }]);
  for (const code of [8, 9]) backend.provideQuery(code, () => 1);
  await wait(100);
  const { client } = page();
  const reasons: string[] = [];
  for (const code of [8, 9]) {
    const subscription = client.subscribe(code);
    subscription.on('error', () => {});
    subscription.on('end', ({ message }) => reasons.push(message));
    await wait(100);
  }
  assert.match(reasons.join('\n'), /needs "keep": "last" .*\n.*needs a function that returns the key of a row/);
  assert.throws(() => backend.provideQuery(10, () => 1, { rerunMs: 0 }), { code: 'OPTION_INVALID' });
});

test('the blocked runs of one service do not stop those of another', async () => {
  const { database, writer, insert, page, wait } = await startDesk();
  const { open, client } = page();
  for (let team = 1; team <= 6; team++) await open(team);
  const counts = record(client.subscribe(COUNT, { params: { team: 1 } }));
  await wait(100);
  database.takes = 60_000;
  void writer.invalidate(TICKETS);
  await wait(100);
  database.takes = 10;
  insert(1);
  void writer.invalidate(COUNT);
  await wait(100);
  assert.equal(counts.at(-1), '1');
});

test('an invalidation ends the backoff of a query that has failed', async () => {
  const { database, changed, page, done, wait } = await startDesk();
  const { open, create } = page();
  const table = await open(1);
  database.failure = new Error('a bad row');
  void changed(1);
  await wait(40_000);
  database.failure = undefined;
  await done(create(1));
  assert.deepEqual([table.status, table.size], ['live', 1]);
});
