import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Timers } from '@trunkline/proto/internal';
import type { DeliveredMessages, DeliveryOrigin } from '../../../../../dispatcher/dist/amqp/broker/ports.js';
import { PublishBuffer } from '../../../../../dispatcher/dist/queues/publish/publish-buffer.js';
import { Queue } from '../../../../../dispatcher/dist/queues/queue.js';
import { MemoryCommitter } from '../../../../../dispatcher/dist/queues/storage/memory-committer.js';
import { ack, int, MemoryAmqpBroker, table } from '../../../support/memory-amqp-broker.js';

const QUEUES = ['a', 'b', 'c'];
const numbers = (count: number) => Array.from({ length: count }, (_, index) => `${index + 1}`);

/** Consumes three queues with backlogs on one channel, whose socket accepts `socket.room` more deliveries. */
async function start(prefetch: number, room: number) {
  const world = await MemoryAmqpBroker.start();
  const worker = world.connect();
  const socket = { room };
  const served = QUEUES.map(() => 0);
  const held: { origin: DeliveryOrigin; sequence: number }[] = [];
  worker.channel.setPrefetch(prefetch, true);
  for (const [index, queue] of QUEUES.entries()) {
    await worker.queue(queue, { durable: true });
    await worker.fill(queue, ...numbers(2000));
    const port = {
      get ready() {
        return socket.room > 0;
      },
      deliver({ origin, first, count }: DeliveredMessages) {
        socket.room--;
        served[index]! += count;
        for (let at = 0; at < count; at++) held.push({ origin, sequence: first + at });
      },
      cancelled() {},
    };
    const terms = { queue, tag: queue, noAck: false, exclusive: false, arguments: table() };
    (await world.done(worker.channel.consume(terms, port))).start();
    await world.settle();
  }
  // A durable queue can use its turn only after its consumer has been stored.
  await world.advance(100);
  await world.settle();
  const acknowledge = (count: number) => {
    for (const { origin, sequence } of held.splice(0, count)) origin.ack([{ first: sequence, last: sequence }]);
  };
  const drain = async () => {
    socket.room = 1;
    worker.connection.wake();
    await world.settle();
  };
  return { world, worker, served, acknowledge, drain };
}

test('a channel-wide prefetch serves all queues in turn', async () => {
  const { world, served, acknowledge } = await start(4, Number.POSITIVE_INFINITY);
  for (let round = 0; round < 90; round++) {
    acknowledge(1);
    await world.settle();
  }
  assert.deepEqual(served, [34, 30, 30]);
});

test('raising a channel-wide prefetch divides the new capacity', async () => {
  const { world, worker, served } = await start(1, Number.POSITIVE_INFINITY);
  worker.channel.setPrefetch(31, true);
  await world.settle();
  assert.deepEqual(served, [11, 10, 10]);
});

test('a slow socket serves all queues in turn', async () => {
  const { served, drain } = await start(0, 0);
  for (let round = 0; round < 9; round++) await drain();
  assert.deepEqual(served, [192, 192, 192]);
});

test('queues take turns when the socket and the prefetch are both exhausted', async () => {
  const { served, acknowledge, drain } = await start(1, 0);
  for (let round = 0; round < 30; round++) {
    await drain();
    acknowledge(1);
  }
  assert.deepEqual(served, [10, 10, 10]);
});

test('an idle queue leaves a channel-wide prefetch to the others, and consumer priorities still apply', async () => {
  const world = await MemoryAmqpBroker.start();
  const worker = world.connect();
  for (const queue of QUEUES) await worker.queue(queue);
  worker.channel.setPrefetch(3, true);
  await worker.consume('a');
  const low = await worker.consume('b');
  const high = await worker.consume('b', { arguments: table({ 'x-priority': int(1) }) });
  await worker.fill('b', ...numbers(30));
  for (let round = 0; round < 5; round++) {
    assert.deepEqual([low.got.length, high.got.length], [0, 3]);
    ack(...high.take());
  }
});

test('consumers of a lower priority take turns between deliveries to a higher priority', async () => {
  const world = await MemoryAmqpBroker.start();
  const worker = world.connect();
  await worker.queue('q');
  const lows = [await worker.consume('q'), await worker.consume('q')];
  worker.channel.setPrefetch(1, false);
  const high = await worker.consume('q', { arguments: table({ 'x-priority': int(1) }) });
  for (let round = 0; round < 10; round++) {
    await worker.fill('q', 'high', 'low');
    ack(...high.take());
  }
  assert.deepEqual(
    lows.map(({ got }) => got.length),
    [5, 5],
  );
});

for (const durable of [false, true]) {
  test(`a publish to a ${durable ? 'durable' : 'transient'} queue does not wait for the queues of a wide fan-out`, async (context) => {
    const world = await MemoryAmqpBroker.start();
    const [burst, caller] = [world.connect(), world.connect()];
    for (const name of numbers(100)) await burst.bind('amq.fanout', await burst.queue(name, { durable }));
    await caller.queue('own', { durable });
    const stored = context.mock.method(Queue.prototype, 'stored');
    burst.send('amq.fanout', '', 'x'.repeat(60_000));
    burst.channel.flush();
    await caller.fill('own', 'ping');
    const { queue } = world.queues.queues.named('/', 'own')!;
    assert.ok([0, 1].includes(stored.mock.calls.findIndex((call) => call.this === queue)));
  });
}

for (const queues of [16, 400]) {
  test(`a burst of small batches to ${queues} queues yields when its time slice has ended`, async (context) => {
    const world = await MemoryAmqpBroker.start();
    const burst = world.connect();
    for (const name of numbers(queues)) await burst.bind('amq.fanout', await burst.queue(name));
    const appends = context.mock.method(PublishBuffer.prototype, 'append');
    const { clock } = world.queues.queues;
    const now = clock.now.bind(clock);
    // Each append takes 25 µs.
    context.mock.method(clock, 'now', () => now() + appends.mock.callCount() / 40);
    for (const key of numbers(20)) burst.send('amq.fanout', key, 'news');
    burst.channel.flush();
    assert.equal(appends.mock.callCount(), queues === 16 ? 208 : 256);
    for (let round = 0; round < 100 && burst.confirmed.length < 20; round++) await world.advance(10);
    assert.equal(burst.confirmed.length, 20);
  });
}

test('the time slices of a wide fan-out start short, grow during a burst and start short again', () => {
  let now = 0;
  let stored = 0;
  const clock = { now: () => now };
  const timers = new Timers(clock);
  const committer = new MemoryCommitter(clock, timers, new MemoryCommitter(clock, timers));
  const publishBuffer = { isWideFanOut: true, hasPending: false, takeBatch: () => ({}) };
  const store = () => {
    stored++;
    now += 1 / 8;
  };
  /** Returns the number of queues stored in each slice. */
  const burst = (queues: number) => {
    stored = 0;
    for (let index = 0; index < queues; index++) committer.add({ publishBuffer, stored: store } as unknown as Queue);
    committer.run();
    const slices = [stored];
    while (stored < queues) {
      const before = stored;
      now++;
      timers.advance();
      slices.push(stored - before);
    }
    return slices;
  };
  const long = burst(10_000);
  assert.deepEqual([long[0], Math.max(...long)], [8, 64]);
  now += 1000;
  timers.advance();
  assert.ok(Math.max(...burst(40)) <= 9);
});
