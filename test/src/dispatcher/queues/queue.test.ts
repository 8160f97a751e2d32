import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Confirms, MemoryQueueEngine } from '../../support/memory-queue-engine.js';

const bodies = (count: number, from = 1) => Array.from({ length: count }, (_, index) => `m${from + index}`);
const numbers = (from: number, to: number) => Array.from({ length: to - from + 1 }, (_, index) => from + index);

test('confirms messages with their sequence numbers once stored, and delivers them in order', async () => {
  const world = await MemoryQueueEngine.start();
  const consumer = world.consume('g', 100);
  const confirms = new Confirms();
  world.publish(bodies(5), 1, confirms);
  assert.equal(confirms.sequences.size, 0);
  await world.settle();
  assert.deepEqual(
    [...confirms.sequences],
    numbers(1, 5).map((each) => [each, each]),
  );
  assert.deepEqual(consumer.sequences, numbers(1, 5));
  assert.deepEqual(
    consumer.got.map(({ body, count }) => `${body}:${count}`),
    bodies(5).map((body) => `${body}:1`),
  );
});

test('stores a repeated publish only once, also across a crash', async () => {
  const world = await MemoryQueueEngine.start();
  const confirms = new Confirms();
  world.publish(bodies(3), 1, confirms);
  await world.settle();
  await world.crash();
  const again = new Confirms();
  world.publish(bodies(5), 1, again);
  const once = new Confirms();
  world.publish(bodies(5), 1, once);
  await world.settle();
  assert.equal(world.queue.last, 5);
  for (const confirmed of [again, once]) assert.deepEqual([...confirmed.sequences.values()].sort(), numbers(1, 5));
});

test('limits each member to its window and delivers to the member with the fewest unacknowledged messages', async () => {
  const world = await MemoryQueueEngine.start();
  const one = world.consume('g', 4);
  const other = world.consume('g', 4);
  await world.store(...bodies(20));
  assert.equal(one.got.length, 4);
  assert.equal(other.got.length, 4);
  const [first] = other.sequences;
  assert.equal(await Promise.all([other.ack(first!), world.settle()]).then(([failed]) => failed), 0);
  assert.equal(other.got.length, 5);
  assert.equal(one.got.length, 4);
});

test("redelivers a departed member's messages in order, ahead of new messages, with a higher count", async () => {
  const world = await MemoryQueueEngine.start();
  const one = world.consume('g', 5);
  await world.store(...bodies(8));
  assert.deepEqual(one.sequences, numbers(1, 5));
  one.member.leave();
  const other = world.consume('g', 100);
  await world.settle();
  assert.deepEqual(other.sequences, numbers(1, 8));
  assert.deepEqual(
    other.got.map(({ count }) => count),
    [2, 2, 2, 2, 2, 1, 1, 1],
  );
});

test('redelivers in the same order after a nack, a timeout and a lost session', async () => {
  for (const way of ['nack', 'timeout', 'lost'] as const) {
    const world = await MemoryQueueEngine.start({ ackTimeout: 1000 });
    const one = world.consume('g', 5);
    await world.store(...bodies(8));
    one.take();
    if (way === 'nack') one.nack(2, 4);
    else if (way === 'timeout') {
      await world.advance(900);
      await Promise.all([one.ack(1), one.ack(5), world.settle()]);
      one.ready = false;
      await world.advance(200);
      one.ready = true;
      one.member.wake();
    } else {
      void one.ack(1);
      void one.ack(5);
      one.member.leave();
    }
    const reader = way === 'lost' ? world.consume('g', 5) : one;
    await world.settle();
    const back = reader.got.filter(({ redelivered }) => redelivered).map(({ sequence }) => sequence);
    assert.deepEqual(back.slice(0, 3), [2, 3, 4], way);
  }
});

test('duplicate, foreign and unknown acknowledgements fail without affecting other messages', async () => {
  const world = await MemoryQueueEngine.start();
  const one = world.consume('g', 3);
  const other = world.consume('g', 3);
  await world.store(...bodies(6));
  const mine = one.sequences;
  const acked = async (consumer: typeof one, first: number, last = first) =>
    (await Promise.all([consumer.ack(first, last), world.settle()]))[0];
  assert.equal(await acked(one, mine[0]!), 0);
  assert.equal(await acked(one, mine[0]!), 1);
  assert.equal(await acked(one, other.sequences[0]!), 1);
  assert.equal(await acked(one, 10_000, 10_002), 3);
  assert.equal(one.nack(mine[0]!), 1);
  assert.equal(one.member.inFlight.size + other.member.inFlight.size, 5);
});

test('a confirmed acknowledgement survives a crash, and in-flight messages are redelivered with a higher count', async () => {
  const world = await MemoryQueueEngine.start();
  const one = world.consume('g', 10);
  await world.store(...bodies(10));
  await Promise.all([one.ack(1, 3), one.ack(5), world.settle()]);
  let minCount = 2;
  for (let round = 0; round < 4; round++) {
    await world.crash();
    const next = world.consume('g', 10);
    // Wait for the lazy commit that records the in-flight messages.
    await world.advance(60);
    assert.deepEqual(next.sequences, [4, 6, 7, 8, 9, 10]);
    for (const { count } of next.got) assert.ok(count >= minCount, `count ${count} in round ${round}`);
    minCount = Math.max(...next.got.map(({ count }) => count)) + 1;
  }
});

test('restarts without a consumer do not count as deliveries', async () => {
  const world = await MemoryQueueEngine.start({ maxDeliveries: 3, deadLetter: 4002 });
  const one = world.consume('g', 10);
  await world.store('a');
  await world.advance(60);
  assert.equal(one.got.length, 1);
  for (let round = 0; round < 5; round++) await world.crash();
  const next = world.consume('g', 10);
  await world.settle();
  assert.deepEqual(
    next.got.map(({ count }) => count),
    [2],
  );
});

test('dead-letters a message after maxDeliveries, with attributes that describe the failure', async () => {
  const world = await MemoryQueueEngine.start({ maxDeliveries: 2, deadLetter: 4002 });
  const one = world.consume('g', 10);
  await world.store('bad', 'good');
  one.nack(1);
  await world.settle();
  one.nack(1);
  await world.settle();
  assert.deepEqual(one.sequences, [1, 2, 1]);
  assert.equal(world.second.last, 1);
  const [chunk] = [world.second.chunks.find(1)!];
  const text = new TextDecoder().decode(chunk.bytes);
  for (const part of ['deadReason', 'deadOrigin', 'deadCount', 'bad']) assert.ok(text.includes(part), part);
  assert.equal(world.queue.groups.get('g')!.deadLettered, 1);
  assert.ok(world.queue.groups.get('g')!.isDone(1));
});

test('redelivers a message after exactly the delay requested in the nack', async () => {
  const world = await MemoryQueueEngine.start();
  const one = world.consume('g', 10);
  await world.store('a', 'b');
  one.nack(1, 1, 5000);
  await world.advance(4900);
  assert.deepEqual(one.sequences, [1, 2]);
  await world.advance(200);
  assert.deepEqual(one.sequences, [1, 2, 1]);
});

test('delivers a delayed message that becomes due between two readings of the clock', async () => {
  for (let delayMs = 1; delayMs <= 20; delayMs++) {
    const world = await MemoryQueueEngine.start();
    const time = world.queue.time.bind(world.queue);
    let readings = 0;
    world.queue.time = () => time() + readings++;
    const consumer = world.consume('g', 10);
    world.publish(['late'], 1, new Confirms(), 'p', { delayMs });
    await world.settle();
    await world.advance(1000);
    assert.deepEqual(consumer.sequences, [1], `delay of ${delayMs} ms`);
  }
});

test('applies the TTL and the delay of individual messages', async () => {
  const world = await MemoryQueueEngine.start();
  const confirms = new Confirms();
  world.publish(['late'], 1, confirms, 'p', { delayMs: 1000 });
  world.publish(['short'], 2, confirms, 'p', { ttlMs: 500 });
  world.publish(['plain'], 3, confirms, 'p');
  const one = world.consume('g', 10);
  await world.settle();
  assert.deepEqual(
    one.got.map(({ body }) => body),
    ['short', 'plain'],
  );
  await world.advance(1100);
  assert.deepEqual(
    one.got.map(({ body, count }) => `${body}:${count}`),
    ['short:1', 'plain:1', 'late:1'],
  );
  const late = world.consume('h', 10);
  await world.settle();
  assert.deepEqual(
    late.got.map(({ body }) => body),
    ['late', 'plain'],
  );
});

test('TTLs stay correct when the system date goes back an hour across a restart', async () => {
  const world = await MemoryQueueEngine.start();
  world.publish(['short'], 1, new Confirms(), 'p', { ttlMs: 600_000 });
  await world.settle();
  world.date -= 3_600_000;
  await world.crash();
  const one = world.consume('g');
  await world.settle();
  assert.deepEqual(one.sequences, [1]);
  one.member.leave();
  await world.advance(700_000);
  const other = world.consume('h');
  await world.settle();
  assert.deepEqual(other.sequences, []);
});

test('changing the system date right after startup does not age messages', async () => {
  for (const hours of [2, -2]) {
    const world = await MemoryQueueEngine.start({ maxAge: 3_600_000 });
    world.date += hours * 3_600_000;
    world.publish(['short'], 1, new Confirms(), 'p', { ttlMs: 600_000 });
    world.publish(['later'], 2, new Confirms(), 'p', { delayMs: 600_000 });
    await world.settle();
    await world.crash();
    const one = world.consume('g');
    await world.settle();
    assert.deepEqual(one.sequences, [1], `${hours} h`);
    // Downtime counts towards TTLs and delays.
    world.date += 700_000;
    await world.crash();
    const other = world.consume('h');
    await world.settle();
    assert.deepEqual(other.sequences, [2], `${hours} h`);
  }
});

test('each group has its own position, and a private group ends with its member', async () => {
  const world = await MemoryQueueEngine.start();
  await world.store(...bodies(4));
  const one = world.consume('one');
  const two = world.consume('two', 10, { start: { after: 2 } });
  const live = world.consume('', 10, { start: 'latest' });
  await world.settle();
  await world.store('m5');
  assert.deepEqual([one.sequences, two.sequences, live.sequences], [numbers(1, 5), numbers(3, 5), [5]]);
  live.member.leave();
  assert.equal(world.queue.privateGroups.size, 0);
  await Promise.all([one.ack(1, 5), two.ack(3, 4), world.settle()]);
  assert.equal(world.queue.floor, 4);
  await world.crash();
  assert.equal(world.queue.depth, 1);
});

test('a filter applies to the whole group and survives a restart', async () => {
  const world = await MemoryQueueEngine.start();
  const one = world.consume('g', 10, { filter: 'x' });
  await world.store('ax', 'b', 'cx');
  assert.deepEqual(one.sequences, [1, 3]);
  assert.throws(() => world.consume('g', 10, { filter: 'b' }), { code: 'FILTER_INVALID' });
  const other = world.consume('g', 10, { filter: 'x' });
  await Promise.all([one.ack(1), one.ack(3), world.settle()]);
  await world.store('d', 'ex');
  assert.equal(one.got.length + other.got.length, 3);
  one.member.leave();
  other.member.leave();
  await world.settle();
  await world.crash();
  await world.store('fx', 'g');
  assert.throws(() => world.consume('g', 10), { code: 'FILTER_INVALID' });
  const later = world.consume('g', 10, { filter: 'x' });
  await world.settle();
  assert.deepEqual(later.sequences, [5, 6]);
});

test('a full queue rejects publishes, or drops the oldest messages and reports the gap to its groups', async () => {
  const refusing = await MemoryQueueEngine.start({ maxMessages: 3 });
  const confirms = await refusing.store(...bodies(5));
  assert.deepEqual([...confirms.sequences.keys()], [1, 2, 3]);
  assert.deepEqual(
    [...confirms.refusals.values()].map(({ code }) => code),
    ['QUEUE_FULL', 'QUEUE_FULL'],
  );
  const one = refusing.consume('g');
  await refusing.settle();
  await Promise.all([one.ack(1, 2), refusing.settle()]);
  assert.deepEqual([...(await refusing.store('x', 'y')).sequences.values()], [4, 5]);

  for (const storage of ['memory', 'disk'] as const) {
    const ring = await MemoryQueueEngine.start({ maxMessages: 3, full: 'dropOldest', storage });
    const slow = ring.consume('g', 1);
    await ring.store('m1');
    await ring.store(...bodies(9, 2));
    assert.deepEqual(slow.sequences, [1]);
    assert.equal(ring.queue.floor, 7);
    assert.deepEqual(slow.lost, [{ count: 6, first: 2, last: 7, reason: 'retention' }]);
    assert.equal((await Promise.all([slow.ack(1), ring.settle()]))[0], 0);
    assert.deepEqual(slow.sequences, [1, 8]);
  }
});

test('deletes messages older than maxAge', async () => {
  const world = await MemoryQueueEngine.start({ maxAge: 10_000 });
  await world.store('a', 'b');
  await world.advance(6000);
  await world.store('c');
  await world.advance(6000);
  assert.equal(world.queue.floor, 2);
  await world.crash();
  await world.advance(12_000);
  assert.equal(world.queue.depth, 0);
});

test('operators can remove, redeliver and purge messages', async () => {
  const world = await MemoryQueueEngine.start();
  const one = world.consume('g', 2);
  await world.store(...bodies(5));
  assert.ok(world.queue.remove(4));
  assert.ok(!world.queue.remove(4));
  assert.equal(world.queue.groups.get('g')!.redeliver(), 2);
  await world.settle();
  assert.deepEqual(
    one.got.map(({ sequence, count }) => [sequence, count]),
    [
      [1, 1],
      [2, 1],
      [1, 2],
      [2, 2],
    ],
  );
  await Promise.all([one.ack(1, 2), world.settle()]);
  assert.deepEqual(
    one
      .take()
      .slice(4)
      .map(({ sequence }) => sequence),
    [3, 5],
  );
  await world.store(...bodies(3));
  // Messages 3 and 5 to 8 remain, because 1 and 2 were acknowledged and 4 was removed.
  assert.equal(world.queue.purge(), 5);
  await world.settle();
  await world.crash();
  assert.equal(world.queue.depth, 0);
  assert.deepEqual([...(await world.store('z')).sequences.values()], [9]);
});

test('a queue declared at run time survives a restart and can be deleted', async () => {
  const world = await MemoryQueueEngine.start();
  const { options } = world.queues.entry(4001)!.declaration;
  await Promise.all([world.queues.declare({ code: 77, name: 'seven', options }), world.settle()]);
  await world.crash();
  assert.equal(world.queues.entry(77)?.declaration.name, 'seven');
  await Promise.all([world.queues.delete(77), world.settle()]);
  await world.crash();
  assert.equal(world.queues.entry(77), undefined);
  await assert.rejects(world.queues.delete(4001), { code: 'OPTION_INVALID' });
  assert.equal(world.queues.time() >= world.date, true);
});

test('limits the deduplication state by evicting old ranges and idle publishers', async () => {
  const world = await MemoryQueueEngine.start();
  const confirms = new Confirms();
  for (let number = 1; number <= 1100; number++) {
    // Alternate between two publishers, so that each message forms its own range.
    world.publish([`a${number}`], number, confirms, 'a');
    world.publish([`b${number}`], number, new Confirms(), 'b');
    if (number % 100 === 0) await world.settle();
  }
  await world.settle();
  const again = new Confirms();
  world.publish(['a1'], 1, again, 'a');
  world.publish(['a1100'], 1100, again, 'a');
  await world.settle();
  assert.equal(again.sequences.get(1100), confirms.sequences.get(1100));
  assert.ok(again.refusals.get(1) !== undefined || again.sequences.get(1) === confirms.sequences.get(1));
  for (let index = 0; index < 1100; index++) {
    world.publish(['x'], 1, new Confirms(), `many-${index}`);
    if (index % 100 === 0) await world.settle();
  }
  await world.settle();
  assert.ok(world.queue.publishBuffer.publishers.size <= 1024);
  assert.ok(world.queue.publishBuffer.publishers.has('many-1099'));
});

test('retain keeps consumed messages for later groups until they expire or space is needed', async () => {
  const world = await MemoryQueueEngine.start({ retain: 10_000, maxMessages: 6 });
  await world.store('a', 'b', 'c');
  const one = world.consume('g');
  await world.settle();
  await Promise.all([one.ack(1, 3), world.settle()]);
  assert.equal(world.queue.depth, 3);
  const late = world.consume('h');
  await world.settle();
  assert.deepEqual(late.sequences, [1, 2, 3]);
  await Promise.all([late.ack(1, 3), world.settle()]);
  await world.advance(12_000);
  assert.equal(world.queue.depth, 0);
  await world.store(...bodies(5));
  await Promise.all([one.ack(4, 8), late.ack(4, 8), world.settle()]);
  const confirms = await world.store(...bodies(4));
  assert.equal(confirms.refusals.size, 0);
  assert.equal(world.queue.depth, 6);
});
