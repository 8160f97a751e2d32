import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Confirms, MemoryQueueEngine, type TestConsumer } from '../../support/memory-queue-engine.js';

const BODY = 'x'.repeat(1000);

/** Publishes 100 messages in ten commits. */
async function publish(world: MemoryQueueEngine, from: number): Promise<Confirms> {
  const confirms = new Confirms();
  for (let number = from; number < from + 100; number += 10) {
    world.publish(
      Array.from({ length: 10 }, () => BODY),
      number,
      confirms,
    );
    await world.settle();
  }
  return confirms;
}

for (const storage of ['disk', 'memory'] as const) {
  test(`one unacknowledged old message does not prevent freeing later messages: ${storage}`, async () => {
    const world = await MemoryQueueEngine.start({ storage, maxMessages: 150, maxBytes: 200_000 });
    const one = world.consume('g', 1000);
    const other = world.consume('h', 1000);
    for (let round = 0; round < 5; round++) {
      const confirms = await publish(world, 1 + round * 100);
      assert.equal(confirms.refusals.size, 0, `round ${round}`);
      // One consumer never acknowledges the first message.
      for (const { sequence } of one.take()) if (sequence > 1) void one.ack(sequence);
      for (const { sequence } of other.take()) void other.ack(sequence);
      await world.advance(300);
    }
    assert.equal(world.queue.depth, 1);
    assert.ok(world.queue.bytes < 25_000, `${world.queue.bytes} bytes`);
    assert.ok(world.queue.chunks.cache.bytes < 25_000, `${world.queue.chunks.cache.bytes} bytes in memory`);
    if (storage === 'disk') {
      assert.ok(world.disk.usage().bytes < 30_000, `${world.disk.usage().bytes} bytes on disk`);
      await world.crash();
      assert.ok(world.queue.bytes < 25_000, `${world.queue.bytes} bytes after a crash`);
    }
    const late = world.consume('late', 1000);
    await world.settle();
    assert.deepEqual([late.sequences, late.lost], [[1], [{ count: 499, first: 2, last: 500, reason: 'retention' }]]);
  });
}

test('dropOldest counts only the messages that are still stored against the limit', async () => {
  const world = await MemoryQueueEngine.start({ maxMessages: 130, full: 'dropOldest' });
  const one = world.consume('g', 1000);
  await publish(world, 1);
  for (const { sequence } of one.take()) if (sequence % 50 !== 1) void one.ack(sequence);
  await world.advance(300);
  await publish(world, 101);
  assert.equal(world.queue.floor, 0, 'all messages fit without dropping any');
  await publish(world, 201);
  assert.equal(world.queue.depth, 130);
});

/** Stores each message in its own chunk and acknowledges every second message, which leaves holes in the queue. */
async function leaveHoles(
  world: MemoryQueueEngine,
  consumer: TestConsumer,
  from: number,
  count: number,
): Promise<void> {
  for (let number = from; number < from + count; number++) {
    world.publish(['x'], number, new Confirms());
    await world.runtime.settle();
    await world.runtime.advance(3);
    for (const { sequence } of consumer.take()) if (sequence % 2 === 0) void consumer.ack(sequence);
    if (number % 10 === 0) await world.runtime.advance(110);
  }
  await world.advance(200);
}

test('removed and freed messages stay removed after a restart, and their records stay small', async () => {
  const world = await MemoryQueueEngine.start();
  const one = world.consume('g', 10_000);
  const sizes = world.recordSizes(/^(queue|removed)/);
  await leaveHoles(world, one, 1, 2500);
  assert.ok(Math.max(...sizes) < 4000, `a commit writes ${Math.max(...sizes)} bytes`);
  world.queue.remove(2301);
  await world.settle();
  const before = [...world.queue.removed];
  assert.ok(before.length > 1200);
  await world.crash();
  assert.deepEqual([...world.queue.removed], before);
  const late = world.consume('late', 10_000);
  await world.settle();
  assert.ok(late.sequences.includes(2299) && !late.sequences.includes(2301) && !late.sequences.includes(2));
  assert.deepEqual(late.lost, [{ count: 1250, first: 2, last: 2500, reason: 'retention' }]);
  world.queue.purge();
  await world.settle();
  assert.deepEqual([...world.queue.removed], []);
  world.disk.crash();
  const { records } = await world.disk.attach().open();
  assert.deepEqual(
    [...records.keys()].filter((key) => key.startsWith('removed/')),
    [],
  );
});
