import assert from 'node:assert/strict';
import { test } from 'node:test';
import { publishOne } from '../../../../dispatcher/dist/amqp/broker/operator-publish.js';
import { ack, int, MemoryAmqpBroker, nack, table, text } from '../../support/memory-amqp-broker.js';
import { MemorySystem } from '../../support/memory-system.js';

const KIB = 1024;
const MIB = KIB * KIB;
const JOB = 'x'.repeat(20 * KIB);
/** A message that is too large for an in-memory queue during the alarm. */
const large = (name: string) => name.padEnd(40 * KIB);
const names = (bodies: string) => bodies.trim().split(/ +/);
const deadLettersTo = (queue: string) => ({
  'x-dead-letter-exchange': text(''),
  'x-dead-letter-routing-key': text(queue),
});

/** Starts a broker in which the non-durable queue `backlog` has raised the memory alarm. */
async function startAlarm() {
  const broker = await MemoryAmqpBroker.start();
  const { memory } = broker.queues.queues;
  memory.setLimit(MIB);
  const producer = broker.connect();
  await producer.queue('backlog');
  while (producer.connection.blockedReason === undefined) await producer.fill('backlog', JOB);
  const client = broker.connect();
  const endAlarm = async () => {
    await broker.done(broker.connect().channel.purgeQueue('backlog'));
    await broker.advance(100);
    assert.equal(memory.alarm, false);
  };
  return { broker, memory, producer, client, endAlarm };
}

for (const durable of [true, false]) {
  test(`a worker drains the backlog by publishing results to a ${durable ? 'durable' : 'short in-memory'} queue`, async () => {
    const { broker, memory, producer, client } = await startAlarm();
    await client.queue('results', { durable });
    const input = broker.connect();
    input.channel.setPrefetch(1, false);
    const jobs = await input.consume('backlog');
    for (let done = 1; jobs.got.length > 0; done++) {
      await client.fill('results', 'done');
      assert.deepEqual([client.confirmed.length, client.connection.blockedReason], [done, undefined]);
      ack(...jobs.take());
      await broker.settle();
    }
    assert.deepEqual([memory.alarm, client.count('results')], [false, producer.confirmed.length]);
  });
}

test('many short in-memory queues stay within the reserve, and leave room for a small message', async () => {
  const { memory, client } = await startAlarm();
  const before = memory.queues.bytes;
  for (let index = 0; index < 50; index++) await client.fill(await client.queue(`q${index}`), 'x'.repeat(2 * KIB));
  assert.ok(memory.queues.bytes - before < MIB / 32);
  const confirmed = client.confirmed.length;
  await client.fill(await client.queue('results'), 'done');
  assert.equal(client.confirmed.length, confirmed + 1);
});

test('publishes overtake a blocked one of their connection, unless they share a queue with it', async () => {
  const { client, endAlarm } = await startAlarm();
  for (const queue of ['audit', 'orders']) await client.queue(queue, { durable: true });
  for (const queue of ['audit', 'backlog']) await client.bind('amq.fanout', queue);
  client.send('amq.fanout', '', 'first');
  await client.fill('audit', 'second');
  await client.fill('orders', 'third');
  assert.deepEqual([client.confirmed, client.connection.blockedReason], [[3], 'low on memory']);
  await endAlarm();
  assert.deepEqual([await client.drain('audit'), client.connection.blockedReason], ['first second', undefined]);
});

test('a worker whose wide fan-out is blocked can still acknowledge', async () => {
  const { broker, client, endAlarm } = await startAlarm();
  for (let index = 0; index < 300; index++) await client.bind('amq.fanout', await client.queue(`q${index}`));
  await client.bind('amq.fanout', 'backlog');
  client.send('amq.fanout', '', 'news');
  client.channel.flush();
  await broker.settle();
  assert.deepEqual([client.connection.blockedReason, client.connection.congested], ['low on memory', false]);
  await endAlarm();
  assert.deepEqual(client.confirmed, [1]);
});

test('a large message for a durable queue is read although blocked messages have used their share', async () => {
  const { broker, producer, client } = await startAlarm();
  await client.queue('orders', { durable: true });
  await producer.fill('backlog', 'x'.repeat(200 * KIB));
  const other = broker.connect();
  for (const [{ channel }, queue] of [
    [other, 'backlog'],
    [client, 'orders'],
  ] as const) {
    channel.expect(channel.target('', queue), 2 * MIB);
    channel.buffered(MIB);
  }
  assert.deepEqual([other.connection.congested, client.connection.congested], [true, false]);
  assert.equal(other.connection.blockedReason, 'low on memory');
});

test('the blocked messages of closed connections are limited, and durable publishes continue at that limit', async () => {
  const { broker, memory, producer, client, endAlarm } = await startAlarm();
  await client.queue('orders', { durable: true });
  let accepted = 0;
  for (; accepted < 10_000; accepted++) {
    const request = broker.connect();
    const code = await broker.code(() => request.send('', 'backlog', 'small'));
    await request.connection.close();
    if (code === 506) break;
  }
  assert.ok(accepted > 1000 && memory.blocked.bytes < 65 * MIB, `${accepted} messages were accepted`);
  await client.fill('orders', 'x'.repeat(200 * KIB));
  assert.deepEqual(client.confirmed, [1]);
  const consumer = await client.consume('backlog', { noAck: true });
  await endAlarm();
  assert.deepEqual([consumer.got.length, memory.blocked.bytes], [producer.confirmed.length + accepted, 0]);
});

test('an operator can publish to a durable queue, but not to a blocked one', async () => {
  const { broker, client } = await startAlarm();
  await client.queue('orders', { durable: true });
  const publish = (queue: string) => publishOne(broker.broker.vhosts.get('/')!, '', queue, {}, new Uint8Array(10));
  await assert.rejects(publish('backlog'), { code: 'LIMIT_EXCEEDED', retryable: true });
  assert.equal((await broker.done(publish('orders'))).length, 1);
});

test('dead letters for a durable queue pass those that wait for memory, which keep their order', async () => {
  const { broker, client, endAlarm } = await startAlarm();
  await client.queue('jobs', { durable: true, args: table({ 'x-dead-letter-exchange': text('amq.direct') }) });
  for (const [queue, durable] of [
    ['disk', true],
    ['memory', false],
  ] as const) {
    await client.bind('amq.topic', 'jobs', queue);
    await client.bind('amq.direct', await client.queue(queue, { durable }), queue);
  }
  client.send('amq.topic', 'memory', large('first'));
  client.send('amq.topic', 'memory', 'second');
  client.send('amq.topic', 'disk', 'third');
  await client.fill('');
  nack(false, ...(await client.consume('jobs')).take());
  await broker.advance(2000);
  assert.deepEqual([await client.drain('disk'), client.count('memory')], ['third', 0]);
  await endAlarm();
  assert.deepEqual(names(await client.drain('memory')), ['first', 'second']);
});

test('a full durable queue does not pass rejected publishes on to a blocked queue', async () => {
  const { client, endAlarm } = await startAlarm();
  const limit = { 'x-max-length': int(0), 'x-overflow': text('reject-publish-dlx') };
  await client.queue('full', { durable: true, args: table({ ...limit, ...deadLettersTo('backlog') }) });
  const before = client.count('backlog');
  await client.fill('full', 'rejected');
  assert.deepEqual([client.count('backlog'), client.refused], [before, []]);
  await endAlarm();
  assert.deepEqual(client.refused, [1]);
});

const [DISK, MEMORY] = [4001, 4002];

/** Starts a dispatcher in which the in-memory queue has raised the memory alarm. */
async function startNativeAlarm(disk: object = {}, services: object[] = []) {
  const queues = [
    { code: DISK, kind: 'queue', ...disk },
    { code: MEMORY, kind: 'queue', storage: 'memory' },
  ];
  const system = await MemorySystem.start([...queues, ...services], { dataDirectory: '/data' });
  const { owner } = system.server;
  const { memory } = owner.core;
  memory.setLimit(MIB);
  const producer = system.provider();
  while (!memory.alarm) {
    void producer.publish(MEMORY, JOB);
    await system.advance(10);
  }
  return { system, memory, counters: owner.core.counters, queue: (code: number) => owner.queues.find(code)! };
}

test('an SDK session keeps publishing to a durable queue while its in-memory queue is blocked', async () => {
  const { system, memory, queue } = await startNativeAlarm();
  const publisher = system.provider();
  const confirmed: string[] = [];
  for (const [code, body] of [
    [MEMORY, 'first'],
    [DISK, large('second')],
    [MEMORY, 'third'],
  ] as const) {
    void publisher.publish(code, body).then(() => confirmed.push(body.trim()));
  }
  await system.advance(200);
  assert.deepEqual([confirmed, memory.alarm], [['second'], true]);
  queue(MEMORY).purge();
  await system.advance(200);
  assert.deepEqual([confirmed, memory.blocked.bytes], [['second', 'first', 'third'], 0]);
});

test('blocked SDK publishers leave memory for durable publishes', async () => {
  const { system, queue } = await startNativeAlarm();
  for (let count = 0; count < 12; count++) {
    void system.provider().publish(MEMORY, large('blocked'));
    await system.advance(10);
  }
  void system.provider().publish(DISK, 'order');
  await system.advance(100);
  assert.equal(queue(DISK).depth, 1);
});

for (const storage of ['disk', 'memory']) {
  test(`native dead letters ${storage === 'disk' ? 'move to a durable queue' : 'wait for a blocked queue'}`, async () => {
    const deadLetter = storage === 'disk' ? 4003 : MEMORY;
    const { system, queue } = await startNativeAlarm({ maxDeliveries: 1, deadLetter }, [{ code: 4003, kind: 'queue' }]);
    const before = queue(deadLetter).last;
    system.client().consume(DISK, { group: 'workers' }, (message) => message.nack());
    void system.provider().publish(DISK, 'job');
    await system.advance(3000);
    assert.equal(queue(deadLetter).last - before, storage === 'disk' ? 1 : 0);
    queue(MEMORY).purge();
    await system.advance(200);
    assert.equal(queue(deadLetter).last - before, 1);
  });
}

test('recording into a blocked queue pauses the providers, and stops when their credit exceeds its share', async () => {
  const { system, memory, counters, queue } = await startNativeAlarm({}, [
    { code: 1001, record: { queue: MEMORY, params: 'active' } },
  ]);
  const client = system.client();
  // Each provider has a receive window of 4 MiB, and leaves once it has used it.
  for (let id = 0; id < 20; id++) {
    const provider = system.provider();
    provider.provide(1001, (request) => {
      for (let count = 0; count < 4; count++) request.respond(new Uint8Array(1_000_000));
    });
    const subscription = client.subscribe(1001, { params: { id } }, () => {});
    await system.advance(100);
    subscription.close();
    void provider.close();
    await system.advance(100);
  }
  assert.ok(counters.unrecorded > 0 && queue(MEMORY).bytes > 32 * MIB && memory.queues.bytes < 70 * MIB);
});

test('a message that is too large for the memory limit is rejected', async () => {
  const { system } = await startNativeAlarm();
  const rejected = assert.rejects(system.provider().publish(DISK, new Uint8Array(17 * MIB)), {
    code: 'MESSAGE_TOO_LARGE',
  });
  await system.advance(100);
  await rejected;
});
