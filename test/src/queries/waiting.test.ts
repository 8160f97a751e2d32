import assert from 'node:assert/strict';
import { test } from 'node:test';
import { record } from '../sim/scripted-cluster.js';
import { ARRANGEMENTS, COUNT, startDesk, TICKETS } from './desk.js';

for (const arrangement of ARRANGEMENTS) {
  test(`a command resolves once the caller's table and value show it, ${arrangement}`, async () => {
    const { database, page, done, wait } = await startDesk(arrangement);
    const { open, create, client } = page();
    const table = await open(1);
    const counts = record(client.subscribe(COUNT, { params: { team: 1 } }));
    await wait(100);
    database.takes = 300;
    const seen = await done(create(1).then((answer) => [answer.json(), table.size, counts.at(-1)]));
    assert.deepEqual([seen, database.runs.length], [[1, 1, '1'], 4]);
  });

  test(`a command waits 2 seconds at most, and not for the views of others, ${arrangement}`, async () => {
    const { system, database, page, done } = await startDesk(arrangement);
    const [viewer, other] = [page(), page()];
    await viewer.open(1);
    await other.open(2);
    database.takes = 10_000;
    const secondsOf = async ({ create }: typeof viewer) => {
      const { now } = system.world;
      await done(create(1));
      return Math.round((system.world.now - now) / 1000);
    };
    assert.deepEqual([await secondsOf(viewer), await secondsOf(other), await secondsOf(page())], [2, 0, 0]);
  });

  test(`a new subscriber of an outdated query waits for one run, whatever follows, ${arrangement}`, async () => {
    const { database, insert, changed, page, done, wait } = await startDesk(arrangement);
    page().client.subscribe(COUNT, { params: { team: 1 } }, () => {});
    const { client } = page();
    await wait(100);
    database.takes = 1000;
    void changed(1);
    await wait(100);
    insert(1);
    await done(changed(1));
    const counts = record(client.subscribe(COUNT, { params: { team: 1 } }));
    for (let turn = 0; turn < 25; turn++) {
      void changed(1);
      await wait(100);
    }
    assert.deepEqual(counts, ['accepted', 'live', '1']);
  });

  test(`a subscriber does not get a first run that an invalidation has overtaken, ${arrangement}`, async () => {
    const { database, insert, changed, page, done, wait } = await startDesk(arrangement);
    const [first, second] = [page(), page()];
    await wait(100);
    database.takes = 1000;
    first.client.table(TICKETS, { team: 1 });
    await wait(100);
    insert(1);
    await done(changed(1));
    assert.equal((await second.open(1)).size, 1);
  });

  for (const seed of [1, 2, 3]) {
    test(`no command resolves early among random writes and new views, ${arrangement}, seed ${seed}`, async () => {
      const { system, database, page, done, wait } = await startDesk(arrangement, {}, seed);
      const { dice } = system.world;
      const work = Array.from({ length: 6 }, async () => {
        const { client, create } = page();
        for (let turn = 0; turn < 15; turn++) {
          const team = dice.between(1, 2);
          const known = database.tickets.filter((ticket) => ticket.team === team).length;
          await system.sleep(50);
          const table = client.table(TICKETS, { team });
          await table.ready();
          assert.ok(table.size >= known, `a new view has ${table.size} of ${known} rows`);
          database.takes = dice.pick([0, 5, 200]);
          const id = (await create(team)).text();
          assert.ok(table.has(id), `a command has resolved without row ${id}`);
          await table.close();
        }
      });
      await done(Promise.all(work));
      await wait(100);
    });
  }
}

test('a subscriber that waits for a provider is told why, and gets the rows of the next one', async () => {
  const { backend, startBackend, insert, changed, page, done, wait } = await startDesk();
  await page().open(1);
  await done(backend.close());
  insert(1);
  await done(changed(1));
  const table = page().client.table(TICKETS, { team: 1 });
  table.on('status', () => {});
  await wait(6000);
  assert.deepEqual([table.status, table.reason.includes('has not delivered it')], ['loading', true]);
  startBackend();
  await done(table.ready());
  assert.equal(table.size, 1);
});

test('a waiting subscriber is accepted when a handler that is no query takes over', async () => {
  const { backend, writer, changed, page, done, wait } = await startDesk();
  const before = await page().open(1);
  await done(backend.close());
  await done(changed(1));
  const table = page().client.table(TICKETS, { team: 1 });
  table.on('status', () => {});
  await wait(6000);
  writer.provideTable(TICKETS, ({ replace }) => replace([[7, {}]]));
  await done(table.ready());
  assert.deepEqual([table.size, before.status], [1, 'live']);
});

test('an edge serves its stale rows while the central dispatcher is down', async () => {
  const { system, insert, page, wait } = await startDesk('behind an edge');
  insert(1);
  await page().open(1);
  system.nodes.get('a')!.process.kill();
  await wait(30_000);
  const table = page().client.table(TICKETS, { team: 1 });
  await wait(100);
  assert.deepEqual([table.status, table.size], ['stale', 1]);
});

test('a command waits for the next provider if that of its query leaves', async () => {
  const { backend, database, startBackend, page, done, wait } = await startDesk();
  const { open, create } = page();
  const table = await open(1);
  database.takes = 60_000;
  const seen = create(1).then(() => [table.status, table.size]);
  await wait(100);
  database.takes = 10;
  void backend.close();
  await wait(100);
  startBackend();
  assert.deepEqual(await done(seen), ['live', 1]);
});
