import assert from 'node:assert/strict';
import { test } from 'node:test';
import { QUEUE, settled, startQueueSystem, stored } from '../support/memory-queue-system.js';

test('a dropOldest queue keeps its byte limit after a restart, when chunk boundaries are unknown', async () => {
  const maxBytes = 300 * 1024;
  const system = await startQueueSystem({ full: 'dropOldest', maxBytes: '300KiB' });
  const provider = system.provider();
  const bodies = (count: number) => Array.from({ length: count }, () => ({ body: 'x'.repeat(60) }));
  const queue = () => system.server.owner.queues.find(QUEUE)!;
  await settled(system, provider.publishMany(QUEUE, bodies(2500)));
  await stored(system);
  await system.server.restart();
  await system.advance(3000);
  assert.ok(queue().depth > 2000);
  for (let round = 0; round < 10; round++) {
    await settled(system, provider.publishMany(QUEUE, bodies(500)));
    await stored(system);
    assert.ok(queue().bytes <= maxBytes, `${queue().bytes} bytes`);
    assert.ok(queue().depth > 1000, `${queue().depth} messages`);
  }
  assert.equal(queue().last, 7500);
});
