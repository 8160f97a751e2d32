import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { FlushQueue } from '../../../../../dispatcher/dist/http/clients/flush-queue.js';

test('a queue gathers items while more arrive in every iteration, for at most 5 ms', async (t) => {
  let now = 0;
  t.mock.method(performance, 'now', () => now);
  const queue = new FlushQueue(undefined);
  const flushedAt: number[] = [];
  for (; now < 8; now++) {
    queue.add({ flush: () => void flushedAt.push(now) });
    queue.expectMore();
    await nextTurn();
  }
  await nextTurn();
  assert.deepEqual(flushedAt, [5, 5, 5, 5, 5, 5, 8, 8]);
});
