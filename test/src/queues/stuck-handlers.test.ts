import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { QueueMessage } from '@trunkline/subscriber';
import { items, member, numbers, QUEUE, startQueueSystem, stored } from '../support/queue-clients.js';

test('a stuck handler affects neither the session nor other consumers, and its message is redelivered', async () => {
  const system = await startQueueSystem({ ackTimeout: '10s' });
  const client = system.client();
  const stuck: QueueMessage[] = [];
  client.consume(QUEUE, { group: 'g', window: 2 }, (message) => {
    stuck.push(message);
    return system.sleep(60_000);
  });
  const beside: QueueMessage[] = [];
  client.consume(QUEUE, { group: 'beside' }, (message) => void beside.push(message));
  await stored(system);
  await items(system, system.provider(), 4);
  await stored(system);
  assert.deepEqual([numbers(stuck), numbers(beside)], [[1], [1, 2, 3, 4]]);
  const other = await member(system, { ack: 'auto' });
  assert.deepEqual(numbers(other.got), [3, 4]);
  await system.advance(25_000);
  assert.deepEqual(numbers(other.got), [3, 4, 2, 1]);
  assert.deepEqual([client.state, system.server.sessions.length], ['connected', 3]);
  assert.equal(system.server.owner.queues.find(QUEUE)!.depth, 0);
});

test('the default window does not limit the concurrency', async () => {
  const system = await startQueueSystem();
  let running = 0;
  system.client().consume(QUEUE, { group: 'g', concurrency: 300 }, () => new Promise(() => running++));
  await items(system, system.provider(), 310);
  await system.advance(1000);
  assert.equal(running, 300);
});
