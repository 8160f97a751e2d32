import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { QueueOptions } from '@trunkline/dispatcher/internal';
import { DataMessage, OFFSET, readU32, readU53 } from '@trunkline/proto/internal';
import { Confirms, MemoryQueueEngine } from '../../support/memory-queue-engine.js';

const DEAD = 4002;

interface FoundDeadLetter {
  readonly sequence: number;
  readonly count: number;
  readonly reason: string;
}

/** Reads the contents of the dead letter queue. */
async function deadLetters(world: MemoryQueueEngine): Promise<FoundDeadLetter[]> {
  const found: FoundDeadLetter[] = [];
  const { second } = world;
  for (let next = second.floor + 1; next <= second.last;) {
    const loading = second.chunks.load(next);
    await world.settle();
    const chunk = (await loading)!;
    for (let at = chunk.offsetOf(next); at < chunk.bytes.length; at += readU32(chunk.bytes, at)) {
      const { attrs } = new DataMessage(chunk.bytes, at).meta;
      found.push({
        sequence: Number(attrs.deadSequence),
        count: Number(attrs.deadCount),
        reason: String(attrs.deadReason),
      });
      next = readU53(chunk.bytes, at + OFFSET.sequence) + 1;
    }
  }
  return found;
}

const start = (options: Partial<QueueOptions> = {}) => MemoryQueueEngine.start({ deadLetter: DEAD, ...options });

test('after a crash at any moment, a dead letter is in exactly one queue', async () => {
  let there = 0;
  for (let ms = 0; ms < 40; ms++) {
    const world = await start({ maxDeliveries: 1 });
    const one = world.consume('g', 10);
    await world.store('bad', 'good', 'bad too');
    await Promise.all([one.ack(2), world.settle()]);
    // Vary the random state, which decides how much of an in-flight commit reaches the disk.
    for (let skipped = 0; skipped < ms; skipped++) world.runtime.random.next();
    world.disk.behaviour.flush = [8, 8];
    one.nack(1);
    one.nack(3);
    await world.runtime.advance(ms);
    await world.crash();
    world.disk.behaviour.flush = [0, 2];
    there += world.second.depth;
    const again = world.consume('g', 10);
    await world.settle();
    again.nack(1, 3);
    await world.settle();
    const numbers = (await deadLetters(world)).map(({ sequence }) => sequence);
    assert.deepEqual(numbers.sort(), [1, 3], `killed after ${ms} ms`);
    assert.equal(world.queue.depth, 0);
  }
  assert.ok(there > 0 && there < 80, `${there} dead letters survived the crashes`);
});

test("a group's record stays readable while its first messages are being dead-lettered", async () => {
  const world = await start({ maxDeliveries: 2 });
  const one = world.consume('g', 10);
  await world.store('a', 'b', 'c');
  one.nack(1, 2);
  await world.settle();
  world.disk.behaviour.flush = [20, 20];
  one.nack(1, 2);
  await world.runtime.settle();
  void one.ack(3);
  await world.runtime.advance(50);
  await world.crash();
  assert.deepEqual(world.queues.damages, []);
  assert.ok(world.queue.groups.get('g')!.isDone(2));
  assert.equal(world.second.depth, 2);
});

test('retries a dead letter that the full dead letter queue rejected', async () => {
  const world = await start({ maxDeliveries: 1 });
  const one = world.consume('g', 10);
  await world.store('bad', 'good');
  world.second.reconfigure({ ...world.second.options, maxMessages: 1 });
  one.nack(1, 2);
  await world.settle();
  await world.advance(1500);
  assert.deepEqual(
    (await deadLetters(world)).map(({ sequence }) => sequence),
    [1],
  );
  assert.equal(world.queue.groups.get('g')!.waitingCount, 1);
  world.second.purge();
  await world.advance(1500);
  assert.deepEqual(
    (await deadLetters(world)).map(({ sequence }) => sequence),
    [2],
  );
  assert.equal(world.queue.depth, 0);
});

test('logs a missing dead letter queue only once', async () => {
  const world = await start({ maxDeliveries: 1, deadLetter: 4999 });
  const said: string[] = [];
  world.onLog = (text) => void said.push(text);
  const one = world.consume('g', 10);
  await world.store('a', 'b', 'c');
  one.nack(1, 3);
  for (let round = 0; round < 5; round++) await world.advance(1000);
  assert.deepEqual(said, ['failed to move messages to the dead letter queue']);
  const { options } = world.second;
  await Promise.all([world.queues.declare({ code: 4999, name: 'dead', options }), world.settle()]);
  await world.advance(1000);
  assert.equal(world.queues.find(4999)!.depth, 3);
});

test('dead-letters an expired message once for each group that has not processed it', async () => {
  const world = await start();
  const confirms = new Confirms();
  world.publish(['short', 'short too'], 1, confirms, 'p', { ttlMs: 500 });
  world.publish(['plain'], 3, confirms, 'p');
  await world.settle();
  const slow = world.consume('slow', 1);
  await world.settle();
  assert.deepEqual(slow.sequences, [1]);
  await world.advance(600);
  const late = world.consume('late', 10);
  await world.settle();
  assert.deepEqual(late.sequences, [3]);
  // Message 1 was delivered once and has expired, so it is not redelivered.
  slow.nack(1);
  await world.settle();
  assert.deepEqual(slow.sequences, [1, 3]);
  const found = (await deadLetters(world)).sort(
    (one, other) => one.sequence - other.sequence || one.count - other.count,
  );
  assert.deepEqual(found, [
    { sequence: 1, count: 0, reason: 'expired' },
    { sequence: 1, count: 1, reason: 'expired' },
    { sequence: 2, count: 0, reason: 'expired' },
    { sequence: 2, count: 0, reason: 'expired' },
  ]);
  await Promise.all([slow.ack(3), late.ack(3), world.settle()]);
  assert.equal(world.queue.depth, 0);
});

test('dead-letters thousands of expired messages with a limited number in flight', async () => {
  const world = await start();
  const count = 4000;
  let number = 1;
  for (let round = 0; round < 10; round++) {
    const bodies = Array.from({ length: count / 10 }, () => 'x'.repeat(100));
    world.publish(bodies, number, new Confirms(), 'p', { ttlMs: 500 });
    number += bodies.length;
    await world.settle();
  }
  await world.advance(600);
  const one = world.consume('g', 10);
  let largest = 0;
  const { append } = world.second.publishBuffer;
  let waiting = 0;
  world.second.publishBuffer.append = (message, start, end, each, number, confirm) => {
    largest = Math.max(largest, ++waiting);
    append.call(world.second.publishBuffer, message, start, end, each, number, {
      ...confirm,
      stored: (...outcome) => {
        waiting--;
        confirm.stored(...outcome);
      },
    });
  };
  for (let round = 0; round < 30 && world.queue.depth > 0; round++) await world.advance(10);
  assert.equal(world.queue.depth, 0);
  assert.equal(world.second.depth, count);
  assert.ok(largest <= 256, `${largest} dead letters at once`);
  assert.deepEqual(one.sequences, []);
});
