// Checks that the space of deleted messages is usable while the file system has none left.
// Usage: `node free-pages-scenario.js DIRECTORY FILLER-FILE`.
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { SqliteStore } from '@trunkline/dispatcher/internal/stores';
import { until } from '../../support/wait.js';
import { chunk, commit, put, ranges, readAll, rejects } from './helpers.js';
import { fill } from './small-disk.js';

const SIZE = 60_000;
const [directory = '', filler = ''] = process.argv.slice(2);
let store = new SqliteStore({ directory });
await store.open();
let last = 0;

async function publish(count: number): Promise<void> {
  for (let left = count; left > 0; left--) {
    await store.commit(commit({ append: [chunk(1, last + 1, last + 1, SIZE)] }));
    last++;
  }
}

/** Deletes 6 MB, which is less than background cleanup keeps as spare pages. */
async function deleteUpTo(upTo: number): Promise<void> {
  await store.commit(commit({ trim: [{ queue: 1, upTo }] }));
  await until(async () => (await store.usage()).free! > 2_500_000, 'the rows are deleted');
}

const batch = Buffer.alloc(100 * 1000);
for (let at = 0; at < batch.length; at += 1000) batch.writeUInt32LE(1000, at);
await store.commit(commit({ append: [{ queue: 2, first: 1, last: 100, bytes: batch }] }));
await rejects(publish(1000), 'STORE_FULL');

// A split would enlarge the database, but a cut shrinks it.
await store.commit(commit({ split: [{ queue: 2, first: 1, last: 100 }], cut: [{ queue: 2, first: 21, last: 80 }] }));
await until(async () => ranges(await readAll(store, 2)) !== '1-100', 'the chunk is cut');
assert.equal(ranges(await readAll(store, 2)), '1-20 81-100');

await deleteUpTo(100);
fill(filler);
await publish(80);
await rejects(publish(1000), 'STORE_FULL');

// After a restart, the write-ahead log is empty, so the first acknowledgement needs the reserve.
await store.close();
store = new SqliteStore({ directory });
await store.open();
fill(filler);
await store.commit(commit({ put: put({ 'group/a': 'position' }) }));
assert.ok(!existsSync(join(directory, 'queues.reserve')));
await deleteUpTo(200);
await publish(30);
assert.ok(existsSync(join(directory, 'queues.reserve')));

await store.close();
store = new SqliteStore({ directory });
assert.deepEqual((await store.open()).damages, []);
assert.equal((await readAll(store, 1)).length, last - 200);
await store.close();
