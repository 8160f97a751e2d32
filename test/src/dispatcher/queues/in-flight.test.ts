import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Confirms, MemoryQueueEngine, type TestConsumer } from '../../support/memory-queue-engine.js';

const counts = ({ got }: TestConsumer) => got.map(({ sequence, count }) => `${sequence}x${count}`).join(' ');
const bodies = (count: number) => Array.from({ length: count }, () => 'x');

test('messages that no handler started are requeued without counting an attempt when a consumer leaves', async () => {
  const world = await MemoryQueueEngine.start({ maxDeliveries: 2 });
  await world.store(...bodies(5));
  for (let round = 0; round < 5; round++) {
    const one = world.consume('g', 10, { concurrency: 1 });
    await world.settle();
    assert.equal(one.got.length, 5, `round ${round}`);
    one.member.leave(false);
  }
  const last = world.consume('g', 10, { concurrency: 1 });
  await world.settle();
  assert.equal(counts(last), '1x1 2x1 3x1 4x1 5x1');
  last.member.progress({ begun: 1, received: 5 });
  last.member.leave(false);
  const next = world.consume('g', 10);
  await world.settle();
  assert.equal(counts(next), '1x2 2x1 3x1 4x1 5x1');
});

test('a crashing consumer counts an attempt only for as many messages as its concurrency', async () => {
  const world = await MemoryQueueEngine.start({ maxDeliveries: 3, deadLetter: 4002 });
  await world.store(...bodies(6));
  // Two crashes together, and then one for each last attempt.
  for (let round = 0; round < 4; round++) {
    const one = world.consume('g', 10, { concurrency: 2 });
    await world.settle();
    one.member.leave(true);
  }
  const last = world.consume('g', 10, { concurrency: 2 });
  await world.settle();
  assert.equal(world.second.depth, 2);
  assert.equal(counts(last), '3x1 4x1 5x1 6x1');
});

test('ackTimeout starts when the handler starts, however long the message was buffered', async () => {
  const world = await MemoryQueueEngine.start({ ackTimeout: 1000, maxDeliveries: 2 });
  const slow = world.consume('g', 10, { concurrency: 1 });
  await world.store(...bodies(10));
  for (let sequence = 1; sequence <= 10; sequence++) {
    slow.member.progress({ begun: sequence, received: 10 });
    await world.advance(900);
    assert.equal((await Promise.all([slow.ack(sequence), world.settle()]))[0], 0, `${sequence}`);
  }
  assert.equal(slow.got.length, 10);
  assert.equal(world.queue.depth, 0);
});

test('a stuck consumer loses its buffered messages and gets none until it reports an idle handler', async () => {
  const world = await MemoryQueueEngine.start({ ackTimeout: 1000 });
  const stuck = world.consume('g', 4, { concurrency: 1 });
  await world.store(...bodies(4));
  stuck.member.progress({ begun: 1, received: 4 });
  const other = world.consume('g', 4, { concurrency: 1 });
  await world.advance(1100);
  assert.deepEqual(
    stuck.recalled.flatMap(({ first, last }) => [first, last]),
    [1, 1, 2, 4],
  );
  assert.equal(counts(other), '1x2 2x1 3x1 4x1');
  await Promise.all([other.ack(1, 4), world.settle()]);
  await world.store(...bodies(3));
  assert.equal(other.got.length, 7, 'the stuck consumer gets nothing');
  other.member.leave(false);
  await world.settle();
  assert.equal(stuck.got.length, 4);
  stuck.member.progress({ begun: 1, received: 4, idle: 1 });
  await world.settle();
  assert.equal(stuck.got.length, 7);
});

test('a settlement applies only to a delivery that the consumer had received', async () => {
  const world = await MemoryQueueEngine.start({ ackTimeout: 1000, retry: 'immediate' });
  const one = world.consume('g', 10, { concurrency: 1 });
  await world.store('a', 'b');
  one.member.progress({ begun: 1, received: 2 });
  await world.advance(1100);
  one.member.progress({ begun: 1, received: 2, idle: 1 });
  await world.settle();
  assert.equal(counts(one), '1x1 2x1 1x2 2x1');
  assert.equal(one.nack(1), 1);
  assert.equal((await Promise.all([one.ack(1), world.settle()]))[0], 0, 'the late acknowledgement counts');
  assert.equal(one.member.inFlight.size, 2);
  one.member.progress({ begun: 3, received: 3 });
  assert.equal((await Promise.all([one.ack(1), world.settle()]))[0], 0);
});

test('after a crash, only messages that a handler had started count an attempt', async () => {
  const world = await MemoryQueueEngine.start();
  const one = world.consume('g', 10, { concurrency: 1 });
  world.publish(bodies(5), 1, new Confirms());
  await world.settle();
  one.member.progress({ begun: 2, received: 5 });
  await Promise.all([one.ack(1), world.settle()]);
  await world.crash();
  const next = world.consume('g', 10);
  await world.settle();
  assert.equal(counts(next), '2x2 3x1 4x1 5x1');
  assert.ok(next.got.every(({ redelivered }) => redelivered));
});
