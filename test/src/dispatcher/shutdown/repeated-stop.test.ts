import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MemoryDispatcher } from '../../support/memory-dispatcher.js';

const service = { code: 100, name: 'test', providers: 'dynamic' };

test('a repeated stop returns the same promise, and a reload after stop is rejected', async () => {
  const made = await MemoryDispatcher.start([service]);
  const stops = [made.dispatcher.stop(), made.dispatcher.stop()];
  assert.equal(stops[0], stops[1]);
  const static1 = { code: 200, name: 'static', providers: ['tcp://127.0.0.1:9'] };
  const next = await MemoryDispatcher.start([static1], { listen: ['tcp://127.0.0.1:7401'] });
  assert.throws(() => made.reload(next.configuration), { code: 'CLOSED' });
  await made.advance(10_000);
  await Promise.all(stops);
  assert.equal(made.network.links('tcp://127.0.0.1:9').length, 0);
  assert.equal(made.runtime.timers.size, 0);
});
