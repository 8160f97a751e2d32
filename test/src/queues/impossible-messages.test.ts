// A queue refuses the messages that it could never hold or deliver.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { QUEUE, settled, startQueueSystem } from '../support/memory-queue-system.js';

for (const full of ['refuse', 'dropOldest']) {
  test(`a message above maxBytes is too large, and displaces nothing, with "${full}"`, async () => {
    const system = await startQueueSystem({ maxBytes: 1024, full });
    const provider = system.provider();
    await settled(system, provider.publish(QUEUE, 'first'));
    const batch = ['x'.repeat(1024), 'last'].map((body) => provider.publish(QUEUE, body).catch((error) => error));
    const [{ code, retryable, message }, last] = await settled(system, Promise.all(batch));
    assert.deepEqual([code, retryable, last], ['MESSAGE_TOO_LARGE', false, 2]);
    assert.match(message, /maxBytes/);
    assert.equal((await settled(system, system.client().queues.peek(QUEUE))).length, 2);
  });
}

test('the queue refuses a message that would expire before it is due', async () => {
  const system = await startQueueSystem();
  const publish = async (ttlMs: number) =>
    settled(system, system.provider().publish(QUEUE, 'job', { ttlMs, delayMs: 100 }));
  for (const ttlMs of [99, 100])
    await assert.rejects(publish(ttlMs), { code: 'META_INVALID', message: /add the delay/ });
  assert.equal(await publish(101), 1);
});
