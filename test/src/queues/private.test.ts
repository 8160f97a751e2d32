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

test('a private consumer of a queue that began anew, with sequences from 1, gets everything of it', async () => {
  const system = await startQueueSystem();
  const provider = system.provider();
  const got: QueueMessage[] = [];
  const consumption = system.client().consume(RING, {}, (message) => void got.push(message));
  const told = events(consumption);
  await stored(system);
  await settled(system, provider.publishMany(RING, bodies('a', 'b', 'c')));
  await stored(system);
  // the ring ends with the process
  await system.made.restart();
  // here before the consumer is
  const early = system.provider();
  await settled(system, early.publish(RING, 'd'));
  await system.advance(3000);
  await settled(system, provider.publishMany(RING, bodies('e', 'f')));
  await stored(system);
  assert.deepEqual(texts(got), ['a', 'b', 'c', 'd', 'e', 'f']);
  assert.ok(told.includes('gap 0 history lost'), told.join());
});

test('nor does a store that was taken away make it deaf', async () => {
  const system = await startQueueSystem();
  const provider = system.provider();
  const got: QueueMessage[] = [];
  system.client().consume(QUEUE, {}, (message) => void got.push(message));
  await stored(system);
  await settled(system, provider.publishMany(QUEUE, bodies('a', 'b', 'c')));
  await stored(system);
  system.made.disk.wipe();
  await system.made.restart();
  await system.advance(3000);
  await settled(system, system.provider().publishMany(QUEUE, bodies('d', 'e')));
  await stored(system);
  assert.deepEqual(texts(got), ['a', 'b', 'c', 'd', 'e']);
});

test('a private consumer that has seen nothing yet misses nothing while it is away', async () => {
  const system = await startQueueSystem();
  const provider = system.provider();
  await settled(system, provider.publishMany(QUEUE, bodies('before')));
  const client = system.client();
  const got: QueueMessage[] = [];
  const consumption = client.consume(QUEUE, {}, (message) => void got.push(message));
  const told = events(consumption);
  await stored(system);
  (client.connection.session!.link as MemoryLink).cut();
  await system.settle();
  assert.equal(consumption.state, 'disconnected');
  await settled(system, provider.publishMany(QUEUE, bodies('a', 'b')));
  system.made.network.restore(system.made.configuration.listen[0]!.address);
  await system.advance(3000);
  await settled(system, provider.publish(QUEUE, 'c'));
  await stored(system);
  assert.deepEqual(
    [told, texts(got)],
    [
      ['active', 'disconnected', 'active'],
      ['a', 'b', 'c'],
    ],
  );
});

test('a private consumer goes on with its group: a dead letter is one for good, and nothing behind it comes again', async () => {
  for (const restart of [false, true]) {
    const system = await startQueueSystem({ maxDeliveries: 3, deadLetter: RING });
    const client = system.client();
    const got: QueueMessage[] = [];
    const consumption = client.consume(QUEUE, {}, (message) => {
      got.push(message);
      if (message.text() === 'poison') throw new Error('no');
    });
    consumption.on('error', () => {});
    const gaps: unknown[] = [];
    consumption.on('gap', (gap) => gaps.push(gap));
    await stored(system);
    await settled(system, system.provider().publishMany(QUEUE, bodies('poison', 'a', 'b')));
    await system.advance(200);
    for (let round = 0; round < 3; round++) {
      if (restart) await system.made.restart();
      else (client.connection.session!.link as MemoryLink).cut();
      await system.settle();
      system.made.network.restore(system.made.configuration.listen[0]!.address);
      await system.advance(3000);
    }
    assert.equal(consumption.state, 'active');
    assert.equal(got.filter((message) => message.text() === 'poison').length, 3, `restart: ${restart}`);
    assert.equal(got.length, 5);
    assert.deepEqual(gaps, []);
  }
});
