// Small commits reach the store's thread through shared memory, and all other requests through its message port.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Worker } from 'node:worker_threads';
import { fitsSlot } from '../../../../dispatcher/dist/stores/sqlite/commit-slot.js';
import { Mailbox } from '../../../../dispatcher/dist/stores/sqlite/mailbox.js';
import { temporaryFolder } from '../../support/cli-daemon.js';
import { opened } from './damaged-files.js';
import { assertChunks, chunk, commit, put, ranges, readAll, rejects } from './helpers.js';

test('a small commit is not sent as a message', async (t) => {
  const store = opened(t, temporaryFolder(t));
  await store.open();
  const { mock } = t.mock.method(Worker.prototype, 'postMessage');
  await store.commit(commit({ append: [chunk(1, 1)], put: put({ group: 'a' }) }));
  await store.commit(commit({ append: [chunk(1, 2)], put: put({ group: null }), trim: [{ queue: 1, upTo: 1 }] }));
  assert.equal(mock.callCount(), 0);
  assertChunks(await readAll(store, 1), [chunk(1, 2)]);
});

test('small commits, large commits and reads keep their order, however many are in flight', async (t) => {
  const store = opened(t, temporaryFolder(t));
  await store.open();
  const chunkAt = (sequence: number) => chunk(1, sequence, sequence, sequence % 5 === 0 ? 70_000 : 40);
  let last = 0;
  const write = async () => {
    for (let left = 6; left > 0; left--) {
      const sequence = ++last;
      const stored = store.commit(commit({ append: [chunkAt(sequence)] }));
      if (sequence % 7 === 0) assertChunks(await store.read(1, sequence, 1e6), [chunkAt(sequence)]);
      await stored;
    }
  };
  for (const length of [1, 3, 4, 5, 9]) await Promise.all(Array.from({ length }, write));
  assertChunks(
    await readAll(store, 1),
    Array.from({ length: last }, (_, index) => chunkAt(index + 1)),
  );
});

test('a request that cannot be sent does not disturb the following ones', async (t) => {
  const store = opened(t, temporaryFolder(t));
  await store.open();
  const detached = chunk(1, 1);
  structuredClone(undefined, { transfer: [detached.bytes.buffer as ArrayBuffer] });
  await rejects(store.commit(commit({ append: [detached] })), 'STORE_FAILED');
  assert.deepEqual(await readAll(store, 1), []);
  await store.commit(commit({ append: [chunk(1, 1)] }));
  assert.equal(ranges(await readAll(store, 1)), '1-1');
});

const growing = {
  'a chunk': (size: number) => commit({ append: [chunk(1, 2 ** 53 - 1, 2 ** 53 - 1, size)] }),
  'a key outside ASCII': (size: number) => commit({ put: put({ empty: '', gone: null, ['€'.repeat(size)]: 'a' }) }),
  chunks: (length: number) => commit({ append: Array.from({ length }, (_, queue) => chunk(queue, 1)) }),
  records: (length: number) => commit({ put: new Map(Array.from({ length }, (_, key) => [`${key}`, null])) }),
  trims: (length: number) => commit({ trim: Array.from({ length }, (_, queue) => ({ queue, upTo: 7 })) }),
};
for (const [what, create] of Object.entries(growing)) {
  test(`a slot that is filled to its limit with ${what} returns the same commit`, () => {
    let size = 1;
    while (fitsSlot(create(2 * size))) size *= 2;
    for (let step = size / 2; step >= 1; step /= 2) if (fitsSlot(create(size + step))) size += step;
    const slot = new Mailbox().slotFor(1);
    slot.write(1, 0, create(size));
    const read = slot.read().commit;
    const records = new Map([...read.put].map(([key, value]) => [Buffer.from(key).toString(), value]));
    assert.deepEqual({ ...read, put: records }, create(size));
  });
}

test('announces requests whose IDs exceed 32 bits', () => {
  const mailbox = new Mailbox();
  for (const id of [2 ** 31, 2 ** 32, 2 ** 40 + 1]) {
    mailbox.announce(id);
    assert.deepEqual([mailbox.waitAfter(id - 1, 0), mailbox.waitAfter(id, 0)], [true, false]);
  }
});
