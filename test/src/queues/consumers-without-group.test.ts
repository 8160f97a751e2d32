import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { QueueMessage } from '@trunkline/subscriber/core';
import type { MemoryLink } from '../support/memory-link.js';
import {
  events,
  QUEUE,
  DEAD as RING,
  settled,
  startQueueSystem,
  stored,
  texts,
} from '../support/memory-queue-system.js';

const bodies = (...texts: string[]) => texts.map((body) => ({ body }));

test('a consumer without a group receives all messages of a memory queue whose sequences restarted', async () => {
  const system = await startQueueSystem();
  const provider = system.provider();
  const got: QueueMessage[] = [];
  const consumer = system.client().consume(RING, {}, (message) => void got.push(message));
  const eventLog = events(consumer);
  await stored(system);
  await settled(system, provider.publishMany(RING, bodies('a', 'b', 'c')));
  await stored(system);
  // The restart discards the memory queue's messages.
  await system.server.restart();
  // Publish before the consumer has reconnected.
  const early = system.provider();
  await settled(system, early.publish(RING, 'd'));
  await system.advance(3000);
  await settled(system, provider.publishMany(RING, bodies('e', 'f')));
  await stored(system);
  assert.deepEqual(texts(got), ['a', 'b', 'c', 'd', 'e', 'f']);
  assert.ok(eventLog.includes('gap 0 history lost'), eventLog.join());
});

test('a consumer without a group receives new messages after the store was wiped', async () => {
  const system = await startQueueSystem();
  const provider = system.provider();
  const got: QueueMessage[] = [];
  system.client().consume(QUEUE, {}, (message) => void got.push(message));
  await stored(system);
  await settled(system, provider.publishMany(QUEUE, bodies('a', 'b', 'c')));
  await stored(system);
  system.server.disk.wipe();
  await system.server.restart();
  await system.advance(3000);
  await settled(system, system.provider().publishMany(QUEUE, bodies('d', 'e')));
  await stored(system);
  assert.deepEqual(texts(got), ['a', 'b', 'c', 'd', 'e']);
});

test('a consumer without a group that has received nothing misses no message while disconnected', async () => {
  const system = await startQueueSystem();
  const provider = system.provider();
  await settled(system, provider.publishMany(QUEUE, bodies('before')));
  const client = system.client();
  const got: QueueMessage[] = [];
  const consumer = client.consume(QUEUE, {}, (message) => void got.push(message));
  const eventLog = events(consumer);
  await stored(system);
  (client.connection.session!.link as MemoryLink).cut();
  await system.settle();
  assert.equal(consumer.state, 'disconnected');
  await settled(system, provider.publishMany(QUEUE, bodies('a', 'b')));
  system.server.network.restore(system.server.configuration.listen[0]!.address);
  await system.advance(3000);
  await settled(system, provider.publish(QUEUE, 'c'));
  await stored(system);
  assert.deepEqual(
    [eventLog, texts(got)],
    [
      ['active', 'disconnected', 'active'],
      ['a', 'b', 'c'],
    ],
  );
});

test('a consumer without a group gets neither a dead-lettered message nor its successors again after a reconnect', async () => {
  for (const restart of [false, true]) {
    const system = await startQueueSystem({ maxDeliveries: 3, deadLetter: RING });
    const client = system.client();
    const got: QueueMessage[] = [];
    const consumer = client.consume(QUEUE, {}, (message) => {
      got.push(message);
      if (message.text() === 'poison') throw new Error('no');
    });
    consumer.on('error', () => {});
    const gaps: unknown[] = [];
    consumer.on('gap', (gap) => gaps.push(gap));
    await stored(system);
    await settled(system, system.provider().publishMany(QUEUE, bodies('poison', 'a', 'b')));
    await system.advance(200);
    for (let round = 0; round < 3; round++) {
      if (restart) await system.server.restart();
      else (client.connection.session!.link as MemoryLink).cut();
      await system.settle();
      system.server.network.restore(system.server.configuration.listen[0]!.address);
      await system.advance(3000);
    }
    assert.equal(consumer.state, 'active');
    assert.equal(got.filter((message) => message.text() === 'poison').length, 3, `restart: ${restart}`);
    assert.equal(got.length, 5);
    assert.deepEqual(gaps, []);
  }
});

for (const reconnects of [false, true]) {
  test(`a consumer without a group receives a scheduled message after later ones, reconnecting: ${reconnects}`, async () => {
    const system = await startQueueSystem();
    const [client, provider] = [system.client(), system.provider()];
    const got: QueueMessage[] = [];
    const eventLog = events(client.consume(QUEUE, {}, (message) => void got.push(message)));
    await stored(system);
    await settled(system, provider.publish(QUEUE, 'scheduled', { delayMs: 10_000 }));
    await settled(system, provider.publish(QUEUE, 'plain'));
    if (reconnects) (client.connection.session!.link as MemoryLink).cut();
    await system.settle();
    system.server.network.restore(system.server.configuration.listen[0]!.address);
    await system.advance(11_000);
    assert.deepEqual(texts(got), ['plain', 'scheduled']);
    assert.ok(!eventLog.some((event) => event.startsWith('gap')), eventLog.join());
  });
}

for (const cutsFirst of [false, true]) {
  test(`a consumer without a group receives each scheduled message once across restarts, cut first: ${cutsFirst}`, async () => {
    const system = await startQueueSystem();
    const [client, provider] = [system.client(), system.provider()];
    const got: QueueMessage[] = [];
    const eventLog = events(client.consume(QUEUE, {}, (message) => void got.push(message)));
    await stored(system);
    await settled(system, provider.publish(QUEUE, 'late', { delayMs: 100_000 }));
    await settled(system, provider.publish(QUEUE, 'early', { delayMs: 1000 }));
    await settled(system, provider.publish(QUEUE, 'middle', { delayMs: 30_000 }));
    if (cutsFirst) (client.connection.session!.link as MemoryLink).cut();
    await system.settle();
    system.server.network.restore(system.server.configuration.listen[0]!.address);
    await system.advance(10_000);
    await settled(system, provider.publish(QUEUE, 'plain'));
    for (const expected of [['early', 'plain', 'middle'], ['late'], []]) {
      await system.advance(100);
      await system.server.restart();
      await system.advance(60_000);
      assert.deepEqual(texts(got.splice(0)), expected);
    }
    assert.ok(!eventLog.some((event) => event.startsWith('gap')), eventLog.join());
  });
}

test('messages that were deleted behind a scheduled one are a gap, unless the consumer had finished them', async () => {
  const system = await startQueueSystem();
  const [client, provider] = [system.client(), system.provider()];
  const got: QueueMessage[] = [];
  client.consume(QUEUE, { group: 'workers' }, () => {});
  const options = { ack: 'manual', window: 1 } as const;
  const eventLog = events(client.consume(QUEUE, options, (message) => void got.push(message)));
  await stored(system);
  await settled(system, provider.publish(QUEUE, 'scheduled', { delayMs: 60_000 }));
  await settled(system, provider.publishMany(QUEUE, [{ body: 'finished' }, { body: 'held' }, { body: 'unseen' }]));
  await settled(system, got[0]!.ack());
  await system.advance(1000);
  await system.server.restart();
  system.server.owner.queues.find(QUEUE)!.makeRoom({ messages: 1, bytes: Number.POSITIVE_INFINITY });
  await system.advance(20_000);
  const lateLog = events(client.consume(QUEUE, { group: 'late', start: { after: 0 } }, () => {}));
  await system.advance(50_000);
  assert.deepEqual(
    [...eventLog, ...lateLog].filter((event) => event.startsWith('gap')),
    ['gap 2 retention', 'gap 3 retention'],
  );
  assert.deepEqual(texts(got), ['finished', 'held', 'scheduled']);
});
