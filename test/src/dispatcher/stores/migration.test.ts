import assert from 'node:assert/strict';
import { statSync } from 'node:fs';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { temporaryFolder } from '../../support/cli-daemon.js';
import { requires } from '../../support/requirements.js';
import { change, databaseOf, opened, PAGE, salvage } from './damaged-files.js';
import { assertChunks, chunk, commit, ranges, readAll } from './helpers.js';
import { assertQueues, inspect, legacyChunks, migrate, POOL_TABLES, writeLegacyStore } from './legacy-store.js';
import { onSmallDisk } from './small-disk.js';

const QUEUES = 200;

for (const format of [1, 2, 3]) {
  test(`merges the tables of a store in format ${format}, starting with its first commit`, async (context) => {
    const directory = temporaryFolder(context);
    writeLegacyStore(directory, { format, queues: QUEUES });
    const { size } = statSync(databaseOf(directory));
    let store = opened(context, directory);
    await assertQueues(store, await store.open(), QUEUES, legacyChunks);
    await store.close();
    assert.deepEqual(inspect(directory), { format, tables: QUEUES + 1 });
    await migrate(directory);
    assert.deepEqual(inspect(directory), { format: 5, tables: POOL_TABLES });
    assert.ok(statSync(databaseOf(directory)).size <= size, 'the database has not grown');
    store = opened(context, directory);
    await assertQueues(store, await store.open(), QUEUES, legacyChunks);
  });
}

test('a large queue is not copied, continues in a shared table, and loses its table once consumed', async (context) => {
  const directory = temporaryFolder(context);
  const large = 199;
  const sizeOf = (queue: number) => (queue === large ? 500_000 : 100);
  writeLegacyStore(directory, { format: 3, queues: QUEUES, sizeOf });
  await migrate(directory, POOL_TABLES + 1);
  let store = opened(context, directory);
  await store.open();
  await store.commit(commit({ append: [chunk(large, 10), chunk(large, 11)] }));
  await store.close();
  assert.equal(inspect(directory).tables, POOL_TABLES + 1);
  store = opened(context, directory);
  await assertQueues(store, await store.open(), QUEUES, (queue) => [
    ...legacyChunks(queue, sizeOf(queue)),
    ...(queue === large ? [chunk(large, 10), chunk(large, 11)] : []),
  ]);
  await store.commit(commit({ trim: [{ queue: large, upTo: 10 }] }));
  await store.close();
  await migrate(directory);
  store = opened(context, directory);
  await store.open();
  assert.equal(ranges(await readAll(store, large)), '11-11');
});

test('a corrupt queue stays in its table and is reported, and the other queues stay intact', async (context) => {
  const directory = temporaryFolder(context);
  const corrupt = 151;
  writeLegacyStore(directory, { format: 3, queues: QUEUES });
  change(databaseOf(directory), (bytes) => {
    const at = bytes.indexOf(`${corrupt}:4-9;`);
    return bytes.fill(0, at - (at % PAGE), at - (at % PAGE) + PAGE);
  });
  // DROP TABLE moves the last root page of the file, so a corrupt root page also keeps the older tables in place.
  await migrate(directory, corrupt);
  const store = opened(context, directory);
  const { damages } = await store.open();
  assert.deepEqual(
    damages.map(({ queue }) => queue),
    [corrupt],
  );
  assert.equal((await salvage(store, corrupt)).damages.length, 1);
  for (let queue = 1; queue <= QUEUES; queue++) {
    if (queue !== corrupt) assertChunks(await readAll(store, queue), legacyChunks(queue));
  }
});

test(
  'a migration needs no second copy of the store, and survives a full disk midway',
  requires('sh', 'mount-namespaces'),
  (context) => {
    const directory = temporaryFolder(context);
    const script = fileURLToPath(new URL('./migration-full-disk-scenario.js', import.meta.url));
    const { status, stdout, stderr } = onSmallDisk(directory, script, 'exec "$0" "$1" "$2"');
    assert.equal(status, 0, `${stdout}${stderr}`);
  },
);
