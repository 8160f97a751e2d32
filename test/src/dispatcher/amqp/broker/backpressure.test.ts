import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MemoryAmqpBroker } from '../../../support/memory-amqp-broker.js';

test('blocks publishers and keeps their messages while the store is full, and recovers automatically', async () => {
  const world = await MemoryAmqpBroker.start();
  const one = world.connect();
  await one.queue('q', { durable: true });
  await one.fill('q', 'before');
  const { behaviour } = world.queues.disk;
  behaviour.capacity = 0;
  await one.fill('q', 'first');
  await one.fill('q', 'second');
  assert.deepEqual([one.confirmed, one.refused], [[1], []]);
  assert.deepEqual(world.events, ['blocked']);
  assert.match(one.connection.blockedReason!, /full/);
  await world.advance(3000);
  assert.deepEqual(world.events, ['blocked']);
  behaviour.capacity = Number.POSITIVE_INFINITY;
  await world.advance(3000);
  assert.deepEqual(world.events, ['blocked', 'unblocked']);
  assert.deepEqual([one.confirmed, one.refused], [[1, 2, 3], []]);
  await one.fill('q', 'after');
  assert.equal(await one.drain('q'), 'before first second after');
});

test('a full store pauses a connection that keeps publishing, but not a consumer', async () => {
  const world = await MemoryAmqpBroker.start();
  const publisher = world.connect();
  await publisher.queue('q', { durable: true });
  world.queues.disk.behaviour.capacity = 0;
  await publisher.fill('q', 'first');
  await publisher.fill('q', 'x'.repeat(300_000));
  assert.equal(publisher.connection.congested, true);
  assert.equal(world.connect().connection.congested, false);
  world.queues.disk.behaviour.capacity = Number.POSITIVE_INFINITY;
  await world.advance(3000);
  assert.ok(world.events.includes('resume'));
  assert.equal(publisher.connection.congested, false);
});

test('pauses a connection that publishes faster than the disk can write', async () => {
  const world = await MemoryAmqpBroker.start();
  const one = world.connect();
  await one.queue('q', { durable: true });
  const body = 'x'.repeat(2 ** 20);
  for (let count = 0; count < 9; count++) one.send('', 'q', body);
  one.channel.flush();
  assert.equal(one.connection.congested, true);
  await world.settle();
  assert.deepEqual(world.events, ['resume']);
  assert.equal(one.connection.congested, false);
  assert.equal(one.confirmed.length, 9);
});

test('closing a channel delivers its in-flight publishes and releases backpressure', async () => {
  const world = await MemoryAmqpBroker.start();
  const one = world.connect();
  await one.queue('q', { durable: true });
  one.send('', 'q', 'sent');
  one.close();
  await world.settle();
  const other = world.connect();
  assert.equal(await other.drain('q'), 'sent');
  assert.equal(one.connection.congested, false);
});

for (const { queues, durable, pauses } of [
  { queues: 300, durable: false, pauses: true },
  { queues: 16, durable: false, pauses: true },
  { queues: 15, durable: false, pauses: false },
  { queues: 300, durable: true, pauses: false },
]) {
  const destinations = `${queues} ${durable ? 'durable' : 'transient'} queues`;
  test(`${pauses ? 'stops' : 'continues'} reading during a burst to ${destinations}`, async () => {
    const world = await MemoryAmqpBroker.start();
    const one = world.connect();
    for (let index = 0; index < queues; index++)
      await one.bind('amq.fanout', await one.queue(`q${index}`, { durable }));
    // Messages with different routing keys do not share a batch.
    for (let index = 0; index < 20; index++) one.send('amq.fanout', `key ${index}`, 'news');
    one.channel.flush();
    assert.equal(one.connection.congested, pauses);
    await world.advance(100);
    assert.deepEqual(
      [world.events, one.confirmed.length, one.connection.congested],
      [pauses ? ['resume'] : [], 20, false],
    );
  });
}

test('a connection may have 256 unfinished appends of wide fan-outs, and no more', async () => {
  const world = await MemoryAmqpBroker.start();
  const one = world.connect();
  for (let index = 0; index < 16; index++) await one.bind('amq.fanout', await one.queue(`q${index}`));
  for (let batches = 1; batches <= 17; batches++) {
    one.send('amq.fanout', '', 'news');
    one.channel.flush();
    assert.equal(one.connection.congested, batches === 17);
  }
  assert.equal(world.connect().connection.congested, false);
  await world.advance(100);
  assert.deepEqual([one.confirmed.length, one.connection.congested], [17, false]);
});

test('a wide fan-out that waits for a full store does not stop the connection from reading', async () => {
  const world = await MemoryAmqpBroker.start();
  const one = world.connect();
  for (let index = 0; index < 300; index++) await one.bind('amq.fanout', await one.queue(`q${index}`));
  await one.queue('disk', { durable: true });
  world.queues.disk.behaviour.capacity = 0;
  await one.fill('disk', 'first');
  one.send('amq.fanout', '', 'news');
  one.channel.flush();
  assert.deepEqual([one.confirmed, one.connection.congested], [[], false]);
});
