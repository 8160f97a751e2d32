import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { GroupRules } from '@trunkline/dispatcher/internal';
import { readU32 } from '@trunkline/proto/internal';
import { Confirms, MemoryQueueEngine } from '../../support/memory-queue-engine.js';

const bodies = (count: number) => Array.from({ length: count }, (_, index) => `m${index + 1}`);

async function start(rules: Partial<GroupRules> = { deal: 'turns' }, storage: 'memory' | 'disk' = 'disk') {
  const world = await MemoryQueueEngine.start({ storage, ackTimeout: 0, maxBytes: 0 });
  const group = world.queue.groupSet.ensure('amqp', rules);
  await world.settle();
  return { world, group };
}

test('round-robin delivers one message to each consumer in turn, regardless of its load', async () => {
  const { world } = await start();
  const consumers = ['a', 'b', 'c'].map(() => world.consume('amqp', 100));
  await world.settle();
  await world.store(...bodies(9));
  assert.deepEqual(
    consumers.map(({ sequences }) => sequences),
    [
      [1, 4, 7],
      [2, 5, 8],
      [3, 6, 9],
    ],
  );
  consumers[1]!.ready = false;
  await world.store(...bodies(4));
  assert.deepEqual(consumers[0]!.sequences.slice(3), [10, 12]);
  assert.deepEqual(consumers[2]!.sequences.slice(3), [11, 13]);
});

test('a lower-priority consumer receives messages only when higher priorities have no capacity', async () => {
  const { world } = await start();
  const low = world.consume('amqp', 100, { priority: -5 });
  const high = [1, 2].map(() => world.consume('amqp', 2, { priority: 10 }));
  const normal = world.consume('amqp', 1);
  await world.store(...bodies(8));
  assert.deepEqual(
    [...high, normal, low].map(({ sequences }) => sequences),
    [[1, 3], [2, 4], [5], [6, 7, 8]],
  );
  high[1]!.member.ackSoon([{ first: 4, last: 4 }]);
  await world.store('next');
  assert.deepEqual(high[1]!.sequences, [2, 4, 9]);
});

test('respects a capacity limit that several consumers share', async () => {
  const { world } = await start();
  const channel = { room: 3 };
  const consumers = [1, 2].map(() => {
    const consumer = world.consume('amqp', 100);
    Object.defineProperty(consumer, 'room', { get: () => channel.room });
    consumer.onGot = () => void channel.room--;
    return consumer;
  });
  await world.store(...bodies(10));
  assert.deepEqual(
    consumers.map(({ sequences }) => sequences),
    [[1, 3], [2]],
  );
  channel.room = 2;
  consumers[0]!.member.wake();
  assert.equal(consumers[0]!.got.length + consumers[1]!.got.length, 5);
});

test('takeOne fetches one ready message', async () => {
  for (const storage of ['disk', 'memory'] as const) {
    const { world, group } = await start({ deal: 'turns' }, storage);
    const taker = world.consume('amqp', 0);
    const answers: boolean[] = [];
    const take = () => taker.member.takeOne((found) => void answers.push(found));
    take();
    await world.settle();
    assert.deepEqual(answers, [false]);
    assert.equal(group.consumerCount, 0);
    world.publish(['a', 'b'], 1, new Confirms());
    await world.settle();
    take();
    await world.settle();
    assert.deepEqual(answers, [false, true]);
    assert.deepEqual(taker.sequences, [1]);
    assert.equal(group.readyCount, 1);
    assert.equal(group.inFlightCount, 1);
    take();
    take();
    await world.settle();
    assert.deepEqual(answers, [false, true, true, false]);
    taker.member.nack([{ first: 1, last: 2 }], 0, '');
    take();
    await world.settle();
    assert.equal(taker.got.at(-1)!.sequence, 1);
    assert.equal(taker.got.at(-1)!.redelivered, true);
  }
});

test('takeOne loads the message from disk if it is not cached', async () => {
  const { world } = await start();
  const body = 'x'.repeat(1_000_000);
  for (let number = 1; number <= 12; number++) {
    world.publish([body], number, new Confirms());
    await world.settle();
  }
  const taker = world.consume('amqp', 0);
  let found: boolean | undefined;
  taker.member.takeOne((answer) => {
    found = answer;
  });
  assert.equal(found, undefined);
  await world.settle();
  assert.equal(found, true);
  assert.deepEqual(taker.sequences, [1]);
});

test('a pending takeOne delivers nothing if the member leaves or the group is deleted', async () => {
  for (const ending of ['leave', 'delete']) {
    const { world } = await start();
    world.publish(['a'], 1, new Confirms());
    await world.settle();
    const gone = world.consume('amqp', 0);
    const other = world.consume('amqp', 0);
    const answers: string[] = [];
    // Both requests wait until the store has recorded that the message may be delivered.
    gone.member.takeOne((found) => void answers.push(`gone ${found}`));
    other.member.takeOne((found) => void answers.push(`other ${found}`));
    gone.member.leave();
    if (ending === 'delete') world.queue.groupSet.delete('amqp');
    await world.settle();
    assert.deepEqual(answers, [`other ${ending === 'leave'}`]);
  }
});

test('a purge drops ready messages and keeps in-flight messages', async () => {
  const { world, group } = await start();
  const one = world.consume('amqp', 3);
  await world.store(...bodies(10));
  one.nack(2);
  await world.store('more');
  one.ready = false;
  one.nack(3);
  assert.equal(group.readyCount, 9);
  assert.equal(group.dropReady(4, 'purged'), 4);
  assert.equal(group.dropReady(Number.POSITIVE_INFINITY, 'purged'), 5);
  assert.equal(group.readyCount, 0);
  assert.equal(group.inFlightCount, 2);
  one.ready = true;
  one.take();
  await world.store('after');
  assert.deepEqual(
    one.got.map(({ body }) => body),
    ['after'],
  );
  await world.crash();
  const late = world.consume('amqp', 100);
  await world.settle();
  assert.deepEqual(late.sequences, [1, 2, 12]);
});

test('maxReady drops the oldest ready messages and does not count in-flight messages', async () => {
  const world = await MemoryQueueEngine.start({ ackTimeout: 0, deadLetter: 4002 });
  const group = world.queue.groupSet.ensure('amqp', { deal: 'turns', maxReady: 3 });
  const one = world.consume('amqp', 2);
  await world.settle();
  await world.store(...bodies(10));
  assert.deepEqual(one.sequences, [1, 2]);
  assert.equal(group.readyCount, 3);
  assert.equal(world.second.depth, 5);
  const reader = world.second.groupSet.ensure('reader', {});
  assert.equal(reader.readyCount, 5);
  one.ready = false;
  one.nack(1);
  await world.settle();
  assert.equal(group.readyCount, 3, 'a requeued message is the oldest and is dropped first');
  assert.equal(world.second.depth, 6);
});

test('noAck ignores the window and leaves no messages in the queue', async () => {
  const { world, group } = await start();
  const one = world.consume('amqp', 2, { noAck: true });
  await world.store(...bodies(50));
  assert.equal(one.got.length, 50);
  assert.equal(group.inFlightCount, 0);
  assert.equal(world.queue.depth, 0);
});

test('a retired consumer keeps its in-flight messages until it leaves', async () => {
  const { world, group } = await start();
  const one = world.consume('amqp', 2);
  await world.store(...bodies(4));
  one.member.retire();
  assert.equal(group.consumerCount, 0);
  assert.equal(await Promise.all([one.ack(1), world.settle()]).then(([failed]) => failed), 0);
  assert.deepEqual(one.sequences, [1, 2]);
  const other = world.consume('amqp', 100);
  await world.settle();
  assert.deepEqual(other.sequences, [3, 4]);
  one.member.leave(false);
  assert.deepEqual(other.sequences, [3, 4, 2]);
});

test('dead-letters rejected messages immediately, or drops them without a dead letter queue', async () => {
  for (const deadLetter of [0, 4002]) {
    const world = await MemoryQueueEngine.start({ ackTimeout: 0, deadLetter });
    const one = world.consume('amqp', 10);
    await world.store(...bodies(5));
    assert.deepEqual(one.member.reject([{ first: 2, last: 9 }]), [{ first: 6, last: 9 }]);
    await world.settle();
    assert.equal(world.second.depth, deadLetter === 0 ? 0 : 4);
    assert.equal(world.queue.counters.deadLettered, 4);
    void one.ack(1);
    await world.settle();
    assert.equal(world.queue.depth, 0);
  }
});

test('calls drained each time the backlog becomes empty', async () => {
  let drained = 0;
  const { world, group } = await start({ deal: 'turns', drained: () => void drained++ });
  const one = world.consume('amqp', 2);
  await world.store('a', 'b');
  assert.equal(drained, 0, 'there was no backlog');
  await world.store('c', 'd');
  one.member.ackSoon([{ first: 1, last: 1 }]);
  assert.equal(drained, 0);
  one.member.ackSoon([{ first: 2, last: 2 }]);
  assert.equal(drained, 1);
  await world.store('e');
  group.dropReady(1, 'purged');
  assert.equal(drained, 2);
});

for (const storage of ['disk', 'memory'] as const) {
  test(`maxReadyBytes drops the oldest ready messages: ${storage}`, async () => {
    const size = (bytes: Uint8Array, at: number) => readU32(bytes, at) - 32;
    const rules = { deal: 'turns', maxReadyBytes: 1000, sizeOf: size } as const;
    const { world, group } = await start(rules, storage);
    await world.store(...bodies(20).map(() => 'x'.repeat(100)));
    assert.equal(group.readyCount, 10);
    assert.equal(group.readyMessages.bytes, 1000);
    await world.store('y'.repeat(250));
    assert.equal(group.readyCount, 8, 'three messages are dropped to fit the new message');
    const one = world.consume('amqp', 4);
    await world.settle();
    assert.equal(group.readyMessages.bytes, 550);
    await world.store('z'.repeat(450));
    assert.deepEqual([group.readyCount, group.readyMessages.bytes], [5, 1000]);
    one.ready = false;
    one.nack(one.sequences[2]!, one.sequences[3]!);
    assert.deepEqual(
      [group.readyCount, group.readyMessages.bytes],
      [5, 1000],
      'requeued messages are the oldest and are dropped first',
    );
  });
}
