import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MemoryDispatcher } from '../../support/memory-dispatcher.js';

const service = { code: 100, name: 'test', providers: 'dynamic' };

test('allocates and releases 300,000 line IDs quickly, without reusing an ID', async () => {
  const { lines } = (await MemoryDispatcher.start([service])).dispatcher.core;
  const item = {} as never;
  const taken = Array.from({ length: 300_000 }, () => lines.allocate(item));
  for (const line of taken) lines.release(line);
  assert.equal(lines.size, 0);
  const again = Array.from({ length: 300_000 }, () => lines.allocate(item));
  assert.equal(new Set([...taken, ...again]).size, 600_000, 'no line ID is reused');
  for (const line of taken) assert.equal(lines.get(line), undefined);
});
