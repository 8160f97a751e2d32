// Appends to the queues of a migrating store in an endless loop, and prints each confirmed queue and sequence number.
// Usage: `node migration-writer.js DIRECTORY QUEUES`.
import { writeSync } from 'node:fs';
import { SqliteStore } from '@trunkline/dispatcher/internal/stores';
import { chunk, commit } from './helpers.js';

const [directory = '', count = ''] = process.argv.slice(2);
const store = new SqliteStore({ directory, logBytes: 512 * 1024, reserveBytes: 64 * 1024 });
const ends = new Map((await store.open()).queues.map(({ queue, last }) => [queue, last]));
for (;;) {
  const queue = 1 + Math.floor(Math.random() * Number(count));
  const sequence = (ends.get(queue) ?? 9) + 1;
  await store.commit(commit({ append: [chunk(queue, sequence)] }));
  ends.set(queue, sequence);
  writeSync(1, `${queue} ${sequence}\n`);
}
