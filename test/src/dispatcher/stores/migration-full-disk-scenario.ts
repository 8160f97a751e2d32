// Migrates a store that takes more than half of its disk, and fills the disk midway. Usage: `node
// migration-full-disk-scenario.js DIRECTORY`.
import assert from 'node:assert/strict';
import { rmSync, statfsSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { SqliteStore } from '@trunkline/dispatcher/internal/stores';
import { databaseOf } from './damaged-files.js';
import { chunk, commit, put, record, rejects } from './helpers.js';
import {
  assertQueues,
  inspect,
  legacyChunks,
  migrate,
  migratePartly,
  POOL_TABLES,
  writeLegacyStore,
} from './legacy-store.js';
import { fill } from './small-disk.js';

const QUEUES = 400;
const SIZE = 5000;
const [directory = ''] = process.argv.slice(2);
const filler = join(directory, 'filler');
writeLegacyStore(directory, { format: 3, queues: QUEUES, sizeOf: () => SIZE });
const { blocks, bsize } = statfsSync(directory);
assert.ok(statSync(databaseOf(directory)).size > (blocks * bsize) / 2, 'a copy of the store would not fit');

migratePartly(directory, QUEUES - 1);
assert.ok(inspect(directory).tables > POOL_TABLES, 'the migration is unfinished');

let store = new SqliteStore({ directory });
await store.open();
fill(filler);
// The store uses the pages that the migration frees in the background. A commit takes space in both the log and the
// database, so one of a quarter of the disk cannot fit, however far the migration has come.
await rejects(store.commit(commit({ append: [chunk(QUEUES + 2, 1, 1, (blocks * bsize) / 4)] })), 'STORE_FULL');
for (let round = 1; round <= 500; round++) await store.commit(commit({ put: put({ group: String(round) }) }));
const [dropped, trimmed] = [POOL_TABLES + 1, POOL_TABLES + 3];
await store.commit(commit({ drop: [dropped], trim: [{ queue: trimmed, upTo: 3 }] }));
await store.close();

async function verify(): Promise<void> {
  store = new SqliteStore({ directory });
  const contents = await store.open();
  assert.equal(record(contents.records.get('group')), '500');
  await assertQueues(store, contents, QUEUES, (queue) =>
    queue === dropped ? [] : legacyChunks(queue, SIZE).slice(queue === trimmed ? 2 : 0),
  );
  await store.close();
}

await verify();
rmSync(filler);
await migrate(directory);
await verify();
