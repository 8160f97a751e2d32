// Tests stores that have more queues than chunk tables.
import assert from 'node:assert/strict';
import { readFileSync, statSync } from 'node:fs';
import { type TestContext, test } from 'node:test';
import { type Commit, MemoryImage } from '@trunkline/dispatcher/internal/stores';
import { temporaryFolder } from '../../support/cli-daemon.js';
import { SeededRandom } from '../../support/memory-link.js';
import { until } from '../../support/wait.js';
import { change, databaseOf, opened, PAGE, salvage, snapshot } from './damaged-files.js';
import { assertChunks, chunk, commit, ranges, readAll } from './helpers.js';
import { assertQueues, inspect, POOL_TABLES } from './legacy-store.js';

const numbers = (count: number) => Array.from({ length: count }, (_, index) => index + 1);

test('the number of tables does not grow with the number of queues', async (context) => {
  const directory = temporaryFolder(context);
  const store = opened(context, directory);
  await store.open();
  await store.commit(commit({ append: numbers(3000).map((queue) => chunk(queue, 1)) }));
  await store.close();
  assert.equal(inspect(directory).tables, POOL_TABLES);
  assert.ok(statSync(databaseOf(directory)).size < 3000 * 1024, 'a small queue takes less than a page');
});

test('agrees with an in-memory model while queues are trimmed, dropped and recreated', async (context) => {
  const QUEUES = 600;
  const directory = temporaryFolder(context);
  const random = new SeededRandom(4);
  const below = (limit: number) => Math.floor(random.next() * limit);
  const model = new MemoryImage();
  const endOf = (queue: number) => model.queues.get(queue)?.newest?.last;
  for (let round = 0; round < 6; round++) {
    const store = opened(context, directory);
    await assertQueues(store, await store.open(), QUEUES, (queue) => model.queues.get(queue)?.read(1, 1e9) ?? []);
    for (let step = 0; step < 12; step++) {
      const some = (share: number) => numbers(QUEUES).filter(() => random.next() < share);
      const changes: Commit = commit({
        append: some(0.4).map((queue) => {
          const first = (endOf(queue) ?? below(20)) + 1;
          // A trim of more than 4,096 sequence numbers leaves its rows to housekeeping.
          return chunk(queue, first, first + (below(20) === 0 ? 5000 : below(3)), 1);
        }),
        trim: some(step === 5 ? 1 : 0.1).map((queue) => ({ queue, upTo: (endOf(queue) ?? 0) - below(3) })),
        drop: some(0.1),
      });
      const copy = () => ({
        ...changes,
        append: changes.append.map((each) => ({ ...each, bytes: each.bytes.slice() })),
      });
      // A failed commit must leave no trace in the assignment of slots.
      if (step % 4 === 0) await assert.rejects(store.commit({ ...copy(), append: [...copy().append, chunk(1, 0)] }));
      model.apply(copy());
      await store.commit(changes);
    }
    await store.close();
  }
});

test('releases the space of dropped queues in shared tables, also after a restart', async (context) => {
  const directory = temporaryFolder(context);
  let store = opened(context, directory);
  await store.open();
  await store.commit(commit({ append: numbers(400).map((queue) => chunk(queue, 1, 1, 100_000)) }));
  const kept = (queue: number) => queue % 50 === 0;
  await Promise.all([store.commit(commit({ drop: numbers(400).filter((queue) => !kept(queue)) })), store.close()]);
  store = opened(context, directory);
  const contents = await store.open();
  await until(() => statSync(databaseOf(directory)).size < 20 * 1024 * 1024, 'the database shrinks', 30_000);
  await assertQueues(store, contents, 400, (queue) => (kept(queue) ? [chunk(queue, 1, 1, 100_000)] : []));
});

/** Three queues that share a table, and that have several pages of small chunks each. */
const NEIGHBOURS = [1, 1 + POOL_TABLES, 1 + 2 * POOL_TABLES];
const QUEUES = 3 * POOL_TABLES;
const lengthOf = (queue: number) => (NEIGHBOURS.includes(queue) ? 30 : 1);
const chunksOf = (queue: number) => numbers(lengthOf(queue)).map((first) => chunk(queue, first, first, 1000));

async function storeWithNeighbours(context: TestContext): Promise<string> {
  const directory = temporaryFolder(context);
  const store = opened(context, directory);
  await store.open();
  await store.commit(commit({ append: numbers(QUEUES).flatMap(chunksOf) }));
  await store.close();
  return directory;
}

test('a corrupt page of a shared table loses nothing silently, and undamaged queues stay writable', async (context) => {
  const directory = await storeWithNeighbours(context);
  const file = readFileSync(databaseOf(directory));
  const middle = NEIGHBOURS[1]!;
  const pages = new Set(
    numbers(30)
      .map((first) => file.indexOf(`${middle}:${first}-${first};`))
      .map((at) => at - (at % PAGE)),
  );
  assert.ok(pages.size >= 4);
  for (const page of pages) {
    const damaged = snapshot(context, directory);
    change(databaseOf(damaged), (bytes) => bytes.fill(0, page, page + PAGE));
    let store = opened(context, damaged);
    const { queues, damages } = await store.open();
    for (const { queue } of damages) assert.ok(queue === undefined || NEIGHBOURS.includes(queue));
    // Filling a page makes SQLite rebalance it with its neighbours, which include the corrupt page.
    const added = (queue: number) => numbers(20).map((index) => chunk(queue, 30 + index, 30 + index, 1000));
    const writable = NEIGHBOURS.filter((queue) => queues.some((stored) => stored.queue === queue));
    assert.ok(writable.length > 0 && queues.length >= QUEUES - 2);
    await store.commit(commit({ append: writable.flatMap(added) }));
    await store.commit(commit({ append: numbers(2 * POOL_TABLES).map((index) => chunk(QUEUES + index, 1)) }));
    await store.close();
    store = opened(context, damaged);
    await store.open();
    for (const queue of NEIGHBOURS) {
      const found = await salvage(store, queue);
      for (const part of [...chunksOf(queue), ...(writable.includes(queue) ? added(queue) : [])]) {
        const read = found.chunks.find(({ first }) => first === part.first);
        if (read !== undefined) assertChunks([read], [part]);
        else {
          assert.ok(part.first <= 30, `queue ${queue}: the new message ${part.first} is readable`);
          assert.ok(found.damages.some(({ first, last }) => first <= part.first && last >= part.last));
        }
      }
    }
    await store.commit(commit({ drop: NEIGHBOURS }));
    await store.commit(commit({ append: NEIGHBOURS.map((queue) => chunk(queue, 5)) }));
    await store.close();
    store = opened(context, damaged);
    assert.deepEqual((await store.open()).damages, []);
    for (const queue of NEIGHBOURS) assert.equal(ranges(await readAll(store, queue)), '5-5');
    await store.close();
  }
});
