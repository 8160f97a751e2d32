// Runs on a small disk: a backup gives way to commits, and a full store can still be backed up.

import assert from 'node:assert/strict';
import { SqliteStore } from '@trunkline/dispatcher/internal/stores';
import { chunk, commit, put, rejects } from '../dispatcher/stores/helpers.js';

const store = new SqliteStore({ directory: process.argv[2]! });
await store.open();
let last = 0;
const append = () => store.commit(commit({ append: [chunk(1, last + 1, last + 1, 100_000)] })).then(() => ++last);

// Commits without messages are not checked for space, but must not use up the room for the checkpoint either.
let snapshot = await store.snapshot();
while (last < 80) await append();
for (let count = 0; count < 300; count++)
  await store.commit(commit({ put: put({ group: `${count}`.repeat(40_000) }) }));
await rejects(snapshot.read(0, 100), 'STORE_FULL', /cancelled the backup/);
snapshot.release();

// 24 MB of messages fit on the disk once, but not in both the write-ahead log and the database.
snapshot = await store.snapshot();
while (last < 240) await append();
await rejects(snapshot.read(0, 100), 'STORE_FULL', /cancelled the backup/);
snapshot.release();

await store.probe();
await assert.rejects(
  async () => {
    for (;;) await append();
  },
  { code: 'STORE_FULL' },
);
snapshot = await store.snapshot();
await rejects(append(), 'STORE_FULL');
await rejects(store.probe(), 'STORE_FULL');
assert.match(atob(await snapshot.read(0, 100)), /^SQLite format 3/);
snapshot.release();
await store.close();
