import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MemoryQueueEngine } from '../../support/memory-queue-engine.js';

/** Records the numbers of messages whose deletion is logged because every group has skipped them. */
function skipWarnings(world: MemoryQueueEngine): unknown[] {
  const counts: unknown[] = [];
  world.onLog = (_text, { cause, messages }) => {
    if (/every group skipped them.*"retain"/.test(String(cause))) counts.push(messages);
  };
  return counts;
}

/** Adds enough groups that skip everything to delay the write of their positions by five seconds. */
async function addIdleGroups(world: MemoryQueueEngine): Promise<void> {
  for (let index = 0; index < 200; index++) world.consume(`idle${index}`, 10, { filter: 'q' });
  await world.advance(100);
}

test('many groups that only skip are not written for each message, but within seconds', async () => {
  const world = await MemoryQueueEngine.start({ retain: 3_600_000 });
  const idle = world.consume('idle', 10, { filter: 'z' });
  await addIdleGroups(world);
  const sizes = world.recordSizes(/^(group|page)\/.*idle$/);
  const writes = () => sizes.filter((size) => size > 0).length;
  for (let round = 0; round < 30; round++) {
    await world.store('a');
    await world.advance(60);
  }
  assert.equal(writes(), 0);
  await world.advance(3000);
  assert.equal(writes(), 1);
  await world.store('z');
  assert.deepEqual(idle.take(), [{ sequence: 31, body: 'z', count: 1, redelivered: false }]);
});

for (const groups of ['few', 'many']) {
  test(`with ${groups} groups, finished messages do not return after a crash, to be lost to maxAge`, async () => {
    const world = await MemoryQueueEngine.start({ maxAge: 5000 });
    const taker = world.consume('taker', 10, { filter: 'a' });
    world.consume('idle', 10, { filter: 'z' });
    if (groups === 'many') await addIdleGroups(world);
    await world.store('a', 'a');
    void taker.ack(1, 2);
    await world.advance(200);
    world.date += 60_000;
    await world.crash();
    await world.advance(1000);
    assert.deepEqual([world.consume('idle', 10, { filter: 'z' }).lost, world.queue.counters.dropped], [[], 0]);
  });
}

test('after a crash, the deleted messages that a group has skipped are no loss, but dropped ones are', async () => {
  const world = await MemoryQueueEngine.start({ maxMessages: 3, full: 'dropOldest' });
  const taker = world.consume('taker', 10, { filter: 'a' });
  world.consume('idle', 10, { filter: 'z' });
  await addIdleGroups(world);
  await world.store('a', 'a', 'a');
  void taker.ack(1, 3);
  await world.advance(200);
  await world.crash();
  assert.equal(world.queue.floor, 3);
  const idle = world.consume('idle', 10, { filter: 'z' });
  await world.store('z');
  assert.deepEqual([idle.lost, idle.sequences], [[], [4]]);

  void idle.ack(4);
  idle.member.leave(false);
  await world.store('z', 'z', 'z');
  await world.store('z');
  await world.advance(200);
  await world.crash();
  assert.deepEqual(world.consume('idle', 10, { filter: 'z' }).lost, [
    { count: 1, first: 5, last: 5, reason: 'retention' },
  ]);
});

test('a message that a filtered group may have delivered is marked as redelivered after a crash', async () => {
  const world = await MemoryQueueEngine.start();
  world.consume('g', 10, { filter: 'z' });
  await world.advance(100);
  await world.store('a', 'z');
  await world.crash();
  const consumer = world.consume('g', 10, { filter: 'z' });
  await world.settle();
  assert.deepEqual(
    consumer.got.map(({ sequence, redelivered }) => [sequence, redelivered]),
    [[2, true]],
  );
});

test('a new filter does not apply to the messages that the group has skipped, even after a crash', async () => {
  const world = await MemoryQueueEngine.start({ retain: 3_600_000 });
  const first = world.consume('g', 10, { filter: 'z' });
  await addIdleGroups(world);
  await world.store('a', 'a');
  first.member.leave(false);
  world.consume('g', 10, { filter: 'a' });
  await world.settle();
  await world.crash();
  const consumer = world.consume('g', 10, { filter: 'a' });
  await world.store('a');
  assert.deepEqual(consumer.sequences, [3]);
});

test('logs the deletion of messages that every group has skipped, at a limited rate', async () => {
  const world = await MemoryQueueEngine.start();
  const warnings = skipWarnings(world);
  const [one] = [world.consume('one', 10, { filter: 'a' }), world.consume('other', 10, { filter: 'b' })];
  await world.store('x', 'x', 'a');
  await world.advance(200);
  assert.deepEqual(warnings, [2]);
  // These are deleted from the middle of the queue, behind an unacknowledged message.
  for (let round = 0; round < 5; round++) await world.store('x', 'b');
  void one.ack(3);
  await world.advance(11_000);
  assert.deepEqual(warnings, [2, 5]);
});

test('logs nothing if an offline group wants a message, or a new group takes it while it is retained', async () => {
  const world = await MemoryQueueEngine.start({ retain: 5000 });
  const warnings = skipWarnings(world);
  world.consume('offline', 10, { filter: 'b' }).member.leave(false);
  world.consume('online', 10, { filter: 'a' });
  await world.store('b', 'c');
  const [offline, added] = [world.consume('offline', 10, { filter: 'b' }), world.consume('added', 10, { filter: 'c' })];
  await world.settle();
  void offline.ack(1);
  void added.ack(2);
  world.date += 6000;
  await world.advance(6000);
  assert.deepEqual([world.queue.depth, warnings], [0, []]);
});
