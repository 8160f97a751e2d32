import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { QueueMessage } from '@trunkline/subscriber/core';
import { QUEUE, settled, startQueueSystem, stored } from '../support/memory-queue-system.js';

test('a late return, nack or throw for a timed-out delivery does not affect the redelivery', async () => {
  for (const way of ['return', 'nack', 'throw'] as const) {
    const system = await startQueueSystem({ ackTimeout: '1s', maxDeliveries: 3, retry: 'immediate' });
    const got: QueueMessage[] = [];
    const ends: ((error?: Error) => void)[] = [];
    const consumer = system.client().consume(QUEUE, { group: 'g', ack: 'manual' }, (message) => {
      got.push(message);
      return new Promise<void>((resolve, reject) => ends.push((error) => (error ? reject(error) : resolve())));
    });
    consumer.on('error', () => {});
    await settled(system, system.provider().publishMany(QUEUE, [{ body: 'a' }, { body: 'b' }]));
    await stored(system);
    await system.advance(1500);
    assert.equal(got.length, 1, 'the handler is still busy');
    if (way === 'throw') ends[0]!(new Error('late'));
    else {
      if (way === 'nack') await assert.rejects(settled(system, got[0]!.nack()), { code: 'NOT_HELD' });
      ends[0]!();
    }
    await system.advance(10);
    assert.deepEqual([got[1]!.text(), got[1]!.deliveries, got[1]!.redelivered], ['a', 2, true], way);
    await settled(system, got[1]!.ack());
    ends[1]!();
    await system.advance(10);
    assert.deepEqual(
      [got[2]!.text(), got[2]!.deliveries],
      ['b', 1],
      'a buffered message that no handler started does not count as delivered',
    );
    await settled(system, got[2]!.ack());
    assert.equal(system.server.owner.queues.find(QUEUE)!.depth, 0);
  }
});

test("a loop that lingers after an acknowledgement does not raise the next message's delivery count", async () => {
  const system = await startQueueSystem({ ackTimeout: '1s', maxDeliveries: 2 });
  const loop = system.client().consume(QUEUE, { group: 'g', ack: 'manual' })[Symbol.asyncIterator]();
  await settled(system, system.provider().publishMany(QUEUE, [{ body: 'a' }, { body: 'b' }]));
  const first = await settled(system, loop.next());
  await settled(system, first.value!.ack());
  await system.advance(5000);
  const second = await settled(system, loop.next());
  assert.deepEqual([second.value!.text(), second.value!.deliveries], ['b', 1]);
});
