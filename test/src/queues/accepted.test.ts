import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { QueueMessage } from '@trunkline/subscriber/core';
import { events, QUEUE, settled, startQueueSystem, stored, texts } from '../support/memory-queue-system.js';

test('accepts a consumer only once its group is stored, so that a restart loses no message', async () => {
  const system = await startQueueSystem();
  const provider = system.provider();
  await settled(system, provider.publish(QUEUE, 'before'));
  const { disk } = system.server;
  disk.behaviour.flush = [500, 500];
  const got: QueueMessage[] = [];
  const client = system.client();
  const consumer = client.consume(QUEUE, { group: 'g', start: 'latest', ack: 'manual' }, (message) => {
    got.push(message);
  });
  await system.advance(300);
  assert.equal(consumer.state, 'pending', 'the group is not stored yet');
  await system.advance(300);
  assert.equal(consumer.state, 'active');
  system.kill(client.connection);
  disk.behaviour.flush = [0, 2];
  await system.server.restart();
  await system.advance(3000);
  await settled(system, provider.publish(QUEUE, 'while away'));
  system.client().consume(QUEUE, { group: 'g', start: 'latest', ack: 'manual' }, (message) => void got.push(message));
  await stored(system);
  assert.deepEqual(
    texts(got).map((text) => text.split(':')[0]),
    ['while away'],
  );
});

test('reports messages dropped before a consumer was accepted as a gap', async () => {
  const system = await startQueueSystem({ maxMessages: 2, full: 'dropOldest' });
  const provider = system.provider();
  await settled(system, provider.publishMany(QUEUE, [{ body: 'a' }, { body: 'b' }]));
  system.server.disk.behaviour.flush = [500, 500];
  const more = provider.publishMany(QUEUE, [{ body: 'c' }, { body: 'd' }, { body: 'e' }]);
  await system.settle();
  const got: QueueMessage[] = [];
  const consumer = system.client().consume(QUEUE, { group: 'g' }, (message) => void got.push(message));
  const seen = events(consumer);
  await system.advance(700);
  assert.equal(consumer.state, 'pending', 'the group is not stored yet');
  await system.advance(2000);
  await more;
  assert.deepEqual(texts(got), ['d', 'e']);
  assert.deepEqual(seen, ['active', 'gap 3 retention']);
});
