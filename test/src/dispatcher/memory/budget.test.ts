import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MemoryAmqpBroker } from '../../support/memory-amqp-broker.js';
import { MemorySystem } from '../../support/memory-system.js';

const KIB = 1024;
const MIB = KIB * KIB;

async function brokerWith(limit: number) {
  const broker = await MemoryAmqpBroker.start();
  const { memory } = broker.queues.queues;
  memory.setLimit(limit);
  return { broker, memory, channel: broker.connect() };
}

async function systemWith(limit: number, service: object) {
  const system = await MemorySystem.start([service]);
  const { memory } = system.server['kind' in service ? 'owner' : 'dispatcher'].core;
  memory.setLimit(limit);
  return { system, memory };
}

test('durable queues share one read cache, and evicted messages are read from the store', async () => {
  const { broker, memory, channel } = await brokerWith(4 * MIB);
  const names = Array.from({ length: 30 }, (_, index) => `q${index}`);
  const body = (name: string) => name.padEnd(200 * KIB, '.');
  for (const name of names) {
    await channel.queue(name, { durable: true });
    await channel.fill(name, body(name));
    assert.ok(memory.cache.bytes <= MIB / 2);
  }
  assert.deepEqual(broker.events, []);
  const consumers = await Promise.all(names.map((name) => channel.consume(name, { noAck: true })));
  await broker.advance(100);
  assert.ok(consumers.every(({ bodies }, index) => bodies === body(names[index]!)));
});

test('the alarm holds publishes back without confirming them, until a consumer makes space', async () => {
  const { broker, channel } = await brokerWith(MIB);
  await channel.queue('q');
  const bodies = Array.from({ length: 12 }, (_, index) => String(index).padEnd(100 * KIB, '.'));
  for (const body of bodies) await channel.fill('q', body);
  assert.deepEqual(broker.events, ['blocked']);
  assert.equal(channel.confirmed.length, 9);
  const consumer = await broker.connect().consume('q', { noAck: true });
  await broker.advance(100);
  assert.ok(broker.events.includes('unblocked'));
  assert.equal(channel.confirmed.length, 12);
  assert.ok(consumer.bodies === bodies.join(' '));
});

test('a fan-out holds the body once, and releases it with the last queue', async () => {
  const { broker, memory, channel } = await brokerWith(64 * MIB);
  const names = Array.from({ length: 20 }, (_, index) => `q${index}`);
  for (const name of names) await channel.bind('amq.fanout', await channel.queue(name));
  const body = 'x'.repeat(MIB);
  channel.send('amq.fanout', '', body);
  await channel.fill('');
  for (const name of names) {
    assert.ok(memory.queues.bytes > MIB && memory.queues.bytes < 1.1 * MIB);
    assert.ok((await channel.drain(name)) === body);
  }
  await broker.advance(1000);
  assert.equal(memory.queues.bytes, 0);
});

test('connections take turns at sending large messages, and a silent one loses its turn', async () => {
  const { broker, channel: silent } = await brokerWith(64 * MIB);
  const other = broker.connect();
  silent.channel.buffered(3 * MIB);
  other.channel.buffered(3 * MIB);
  assert.deepEqual([silent.connection.congested, other.connection.congested], [false, true]);
  await broker.advance(700);
  assert.deepEqual(broker.events, ['resume']);
});

test('many open transactions delay a large message no longer than one does', async () => {
  const { broker, channel: sender } = await brokerWith(64 * MIB);
  for (let count = 0; count < 10; count++) broker.connect().channel.buffered(MIB);
  sender.channel.buffered(MIB);
  assert.equal(sender.connection.congested, true);
  await broker.advance(700);
  assert.deepEqual(broker.events, ['resume']);
});

test('SDK publishes to an in-memory queue wait during the alarm, and arrive once and in order', async () => {
  const { system, memory } = await systemWith(MIB, { code: 4001, kind: 'queue', storage: 'memory' });
  const publisher = system.provider();
  await system.advance(10);
  let confirmed = 0;
  for (let number = 0; number < 200; number++) {
    void publisher.publish(4001, String(number).padEnd(20 * KIB)).then(() => confirmed++);
    await system.advance(1);
  }
  assert.ok(memory.alarms > 0);
  assert.ok(confirmed < 50 && memory.usage().used < 1.25 * MIB);
  const received: number[] = [];
  system.client().consume(4001, { group: 'workers' }, (message) => void received.push(Number(message.text())));
  await system.advance(60_000);
  assert.deepEqual(received, [...Array(200).keys()]);
  assert.deepEqual([confirmed, memory.alarm], [200, false]);
});

test('retained responses stop growing under memory pressure', async () => {
  const { system, memory } = await systemWith(MIB, { code: 1001, keep: { ring: 10_000 } });
  let respond = (_body: string): unknown => undefined;
  system.provider().provide(1001, (request) => {
    respond = (body) => request.respond(body);
  });
  let received = 0;
  const subscription = system.client().subscribe(1001, {}, () => void received++);
  await system.advance(100);
  for (let count = 0; count < 300; count++) {
    respond('x'.repeat(10 * KIB));
    await system.advance(1);
  }
  assert.equal(received, 300);
  assert.ok(memory.retained.bytes > MIB / 2 && memory.retained.bytes < MIB, `${memory.retained.bytes} bytes`);
  subscription.close();
  await system.advance(60_000);
  assert.equal(memory.retained.bytes, 0);
});

test("a slow subscriber's outbox stops growing under memory pressure, and the loss is reported", async () => {
  const { system, memory } = await systemWith(MIB, { code: 1001 });
  let respond = (_body: string): unknown => undefined;
  system.provider().provide(1001, (request) => {
    respond = (body) => request.respond(body);
  });
  const { promise: stuck, resolve: resume } = Promise.withResolvers<void>();
  let accounted = 0;
  const handler = () => stuck.then(() => void accounted++);
  const subscription = system.client({ receiveWindow: 64 * KIB }).subscribe(1001, {}, handler);
  subscription.on('gap', ({ count }) => {
    accounted += count;
  });
  await system.advance(100);
  for (let count = 0; count < 300; count++) {
    respond('x'.repeat(10 * KIB));
    await system.advance(1);
  }
  assert.ok(memory.outboxes.bytes > MIB / 2 && memory.outboxes.bytes < MIB, `${memory.outboxes.bytes} bytes`);
  resume();
  await system.advance(10_000);
  assert.deepEqual([accounted, memory.outboxes.bytes], [300, 0]);
});

test('memory pressure ends after a peak, even if normal use is just below the watermark', async () => {
  const { system, memory } = await systemWith(100 * MIB, { code: 1 });
  const states: boolean[] = [];
  for (const change of [85, -10, 1, -1]) {
    memory.retained.add(change * MIB);
    await system.advance(15_000);
    states.push(memory.underPressure);
  }
  assert.deepEqual(states, [true, true, false, false]);
});
