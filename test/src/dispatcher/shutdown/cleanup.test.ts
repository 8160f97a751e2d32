import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MemoryDispatcher } from '../../support/memory-dispatcher.js';

test('rule 12: shutdown closes lingering streams and stops all timers', async () => {
  const made = await MemoryDispatcher.start([{ code: 100, linger: '1h' }]);
  const provider = await made.provider(100);
  const peer = await made.peer();
  peer.request(100, 1);
  await made.settle();
  provider.answer(provider.take('REQUEST')[0]!);
  await made.settle();
  peer.cancel(1);
  await made.settle();
  assert.equal(made.dispatcher.registry.streamCount, 1);
  const stopped = made.dispatcher.stop();
  await made.advance(5000);
  await stopped;
  assert.equal(made.dispatcher.registry.streamCount, 0);
  assert.equal(made.runtime.timers.size, 0);
});
