// Queues that are declared at run time keep their settings across every kind of restart, and stay deleted once deleted.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Client, QueueInfo } from '@trunkline/subscriber';
import { ProcessSystem } from '../../support/process-system.js';
import { publisher } from './members.js';

const DISK = 77;
const RING = 78;

async function find(client: Client, code: number): Promise<QueueInfo | undefined> {
  return (await client.queues.list()).find((queue) => queue.code === code);
}

test('declaring, changing, purging and deleting a queue at run time survives kill -9 and SIGTERM', async () => {
  await using system = await ProcessSystem.start({ services: [{ code: 1 }], dataDirectory: 'data' });
  await using provider = await publisher(system);
  const client = await system.client();
  const stopAndStart = async () => {
    system.dispatcher.signal('SIGTERM');
    assert.equal((await system.dispatcher.ended()).code, 0);
    await system.startDispatcher();
  };
  await client.queues.declare(DISK, { maxMessages: 3, full: 'refuse' }, 'orders');
  await client.queues.declare(RING, { storage: 'memory', maxMessages: 2, full: 'dropOldest' });
  await system.restartDispatcher();
  const [disk, ring] = [await find(client, DISK), await find(client, RING)];
  assert.deepEqual([disk?.name, disk?.storage, disk?.declaredBy], ['orders', 'disk', 'admin']);
  assert.deepEqual([ring?.storage, ring?.declaredBy], ['memory', 'admin']);

  const bodies = ['a', 'b', 'c'].map((body) => ({ body }));
  await provider.publishMany(DISK, bodies);
  await provider.publishMany(RING, bodies);
  assert.equal((await find(client, RING))?.messages, 2, 'the limit applies after the restart');
  await stopAndStart();
  assert.deepEqual(
    (await client.queues.peek(DISK)).map(({ sequence, text }) => [sequence, text]),
    [
      [1, 'a'],
      [2, 'b'],
      [3, 'c'],
    ],
  );
  assert.equal((await find(client, RING))?.messages, 0, 'a memory queue is empty after a restart');
  await assert.rejects(provider.publish(DISK, 'd'), { code: 'QUEUE_FULL' });

  await client.queues.declare(DISK, { maxMessages: 4, full: 'refuse' }, 'orders');
  await system.restartDispatcher();
  assert.equal(await provider.publish(DISK, 'd'), 4, 'the changed limit applies');
  await assert.rejects(provider.publish(DISK, 'e'), { code: 'QUEUE_FULL' });

  assert.equal(await client.queues.purge(DISK), 4);
  await stopAndStart();
  assert.equal((await find(client, DISK))?.messages, 0, 'purged messages stay purged');
  assert.equal(await provider.publish(DISK, 'f'), 5, 'sequence numbers continue');

  for (const code of [DISK, RING]) assert.equal(await client.queues.delete(code), true);
  await system.restartDispatcher();
  assert.deepEqual(await client.queues.list(), []);
  await assert.rejects(provider.publish(DISK, 'g'), { code: 'UNKNOWN_SERVICE' });
});
