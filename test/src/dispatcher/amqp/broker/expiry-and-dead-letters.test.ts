import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { DeliveredMessages } from '../../../../../dispatcher/dist/amqp/broker/ports.js';
import { decodeProperties } from '../../../../../dispatcher/dist/amqp/codec/content.js';
import type { FieldTable, FieldValue } from '../../../../../dispatcher/dist/amqp/codec/table.js';
import { ack, int, MemoryAmqpBroker, nack, type Received, table, text } from '../../../support/memory-amqp-broker.js';

async function start(args: Readonly<Record<string, FieldValue>>, more = {}) {
  const world = await MemoryAmqpBroker.start();
  const one = world.connect();
  await one.exchange('dlx', 'fanout', { durable: true });
  await one.queue('dead', { durable: true });
  await one.bind('dlx', 'dead');
  await one.queue('q', { args: table(args), ...more });
  return { world, one };
}

const dlx = { 'x-dead-letter-exchange': text('dlx') };
const deaths = ({ properties }: Pick<Received, 'properties'>) => {
  const field = properties.headers?.get('x-death');
  assert.equal(field?.type, 'A');
  return (field as { value: readonly FieldValue[] }).value.map(({ value }) => value as FieldTable);
};
const summary = (message: Received) =>
  deaths(message).map((death) => ['queue', 'reason', 'count'].map((name) => death.get(name)?.value).join(' '));

test('a queue with a TTL and no consumer dead-letters each message after the delay', async () => {
  const { world, one } = await start({ 'x-message-ttl': int(500), ...dlx });
  await one.fill('q', 'a');
  await world.advance(200);
  await one.fill('q', 'b');
  await world.advance(150);
  assert.equal(one.count('dead'), 0);
  await world.advance(150);
  assert.deepEqual([one.count('q'), one.count('dead')], [1, 1]);
  await world.advance(200);
  assert.equal(await one.drain('dead'), 'a b');
});

test('messages expire only at the head of the queue, using the shorter of the message and queue TTL', async () => {
  const { world, one } = await start({ 'x-message-ttl': int(1000), ...dlx });
  one.send('', 'q', 'long', { expiration: '5000' });
  one.send('', 'q', 'short', { expiration: '50' });
  one.channel.flush();
  await world.advance(300);
  assert.equal(one.count('q'), 2);
  await world.advance(800);
  assert.equal(await one.drain('dead'), 'long short');
});

test('a message with expiration 0 is delivered only if a consumer is waiting', async () => {
  const { world, one } = await start({ ...dlx });
  const consumer = await one.consume('q');
  one.send('', 'q', 'now', { expiration: '0' });
  one.channel.flush();
  await world.settle();
  assert.equal(consumer.bodies, 'now');
  await world.done(consumer.handle.cancel());
  one.send('', 'q', 'never', { expiration: '0' });
  one.channel.flush();
  await world.advance(20);
  assert.equal(await one.drain('dead'), 'never');
});

test('a dead letter has an x-death header with one entry per queue and reason', async () => {
  const { world, one } = await start({ ...dlx });
  const headers = table({ mine: int(1) });
  one.send('', 'q', 'x', { headers, expiration: '60000', correlationId: 'kept' });
  one.channel.flush();
  await world.settle();
  nack(false, (await one.get('q'))!);
  await world.settle();
  const dead = (await one.get('dead', true))!;
  assert.deepEqual([dead.exchange, dead.routingKey, dead.body, dead.redelivered], ['dlx', 'q', 'x', false]);
  assert.deepEqual([dead.properties.correlationId, dead.properties.expiration], ['kept', undefined]);
  const [death] = deaths(dead);
  assert.deepEqual([...death!.keys()].sort(), [
    'count',
    'exchange',
    'original-expiration',
    'queue',
    'reason',
    'routing-keys',
    'time',
  ]);
  assert.deepEqual(death!.get('count'), { type: 'l', value: 1 });
  assert.deepEqual(death!.get('original-expiration'), text('60000'));
  assert.deepEqual(death!.get('routing-keys'), { type: 'A', value: [text('q')] });
  for (const [name, value] of [
    ['reason', 'rejected'],
    ['queue', 'q'],
    ['exchange', ''],
  ]) {
    assert.deepEqual(dead.properties.headers?.get(`x-first-death-${name}`), text(value!));
  }
  // The count continues when a client republishes the message.
  one.send('', 'q', 'x', dead.properties);
  one.channel.flush();
  await world.settle();
  nack(false, (await one.get('q'))!);
  await world.settle();
  assert.deepEqual(summary((await one.get('dead', true))!), ['q rejected 2']);
});

test('counts retries through a delay queue, and drops a dead letter cycle without a rejection', async () => {
  const { world, one } = await start({ 'x-dead-letter-exchange': text(''), 'x-dead-letter-routing-key': text('wait') });
  const back = {
    'x-dead-letter-exchange': text(''),
    'x-dead-letter-routing-key': text('q'),
    'x-message-ttl': int(100),
  };
  await one.queue('wait', { args: table(back) });
  await one.fill('q', 'x');
  const consumer = await one.consume('q');
  for (let round = 1; round <= 3; round++) {
    const [message] = consumer.take();
    assert.equal(message?.body, 'x', `round ${round}`);
    if (round > 1) assert.deepEqual(summary(message!), [`wait expired ${round - 1}`, `q rejected ${round - 1}`]);
    nack(false, message!);
    await world.advance(200);
  }
  // A message that only ever expires is dropped when it returns to the same queue.
  await one.queue('ring', {
    args: table({
      'x-message-ttl': int(10),
      'x-dead-letter-exchange': text(''),
      'x-dead-letter-routing-key': text('ring'),
    }),
  });
  await one.fill('ring', 'round');
  await world.advance(100);
  assert.equal(one.count('ring'), 0);
});

test('routes a dead letter to all bound queues, and drops it if the exchange is gone', async () => {
  const { world, one } = await start({ ...dlx });
  await one.queue('dead too');
  await one.bind('dlx', 'dead too');
  await one.fill('q', 'a', 'b');
  nack(false, (await one.get('q'))!);
  await world.settle();
  assert.deepEqual([await one.drain('dead'), await one.drain('dead too')], ['a', 'a']);
  await world.done(one.channel.deleteExchange('dlx', { ifUnused: false }));
  nack(false, (await one.get('q'))!);
  await world.settle();
  assert.equal(one.count('q'), 0);
  assert.equal(await one.get('q'), undefined);
});

test('x-max-length drops the oldest ready messages', async () => {
  const { world, one } = await start({ 'x-max-length': int(2), ...dlx });
  one.channel.setPrefetch(1, false);
  const consumer = await one.consume('q');
  await one.fill('q', '1', '2', '3', '4', '5');
  assert.equal(consumer.bodies, '1');
  const dropped = [await one.get('dead', true), await one.get('dead', true)];
  assert.deepEqual(
    dropped.map((message) => message?.body),
    ['2', '3'],
  );
  assert.deepEqual(summary(dropped[0]!), ['q maxlen 1']);
  ack(consumer.take()[0]!);
  await world.settle();
  assert.equal(consumer.bodies, '4');
  assert.deepEqual([one.count('q'), one.count('dead')], [1, 0]);
});

test('x-max-length-bytes counts only message bodies', async () => {
  const { one } = await start({ 'x-max-length-bytes': int(10) });
  await one.fill('q', 'aaaaa', 'bbbbb', 'ccccc');
  assert.equal(await one.drain('q'), 'bbbbb ccccc');
});

test('with x-max-length 0, messages are delivered only to waiting consumers', async () => {
  const { one } = await start({ 'x-max-length': int(0) });
  await one.fill('q', 'nobody');
  assert.equal(one.count('q'), 0);
  const consumer = await one.consume('q');
  await one.fill('q', 'somebody');
  assert.equal(consumer.bodies, 'somebody');
});

test('reject-publish rejects the newest messages, and reject-publish-dlx also dead-letters them', async () => {
  for (const overflow of ['reject-publish', 'reject-publish-dlx']) {
    const { one } = await start({ 'x-max-length': int(2), 'x-overflow': text(overflow), ...dlx });
    await one.fill('q', '1', '2', '3', '4');
    assert.deepEqual(
      [one.confirmed, one.refused],
      [
        [1, 2],
        [3, 4],
      ],
      overflow,
    );
    assert.equal(await one.drain('dead'), overflow === 'reject-publish' ? '' : '3 4');
    assert.equal(await one.drain('q'), '1 2');
    await one.fill('q', '5');
    assert.deepEqual(one.confirmed, [1, 2, 5]);
  }
});

test('delivers higher priorities first, in order within a priority and within the prefetch limit', async () => {
  const { world, one } = await start({ 'x-max-priority': int(5), ...dlx }, { durable: true });
  for (const [body, priority] of [
    ['none', undefined],
    ['low', 1],
    ['high', 5],
    ['beyond', 200],
    ['low too', 1],
  ] as const) {
    one.send('', 'q', body, { priority });
  }
  one.channel.flush();
  await world.settle();
  assert.equal(one.count('q'), 5);
  one.channel.setPrefetch(2, false);
  const consumer = await one.consume('q');
  assert.equal(consumer.bodies, 'high beyond');
  nack(true, consumer.take()[1]!);
  await world.settle();
  assert.equal(consumer.bodies, 'beyond');
  assert.equal(consumer.got[0]!.redelivered, true);
  ack(consumer.take()[0]!);
  await world.settle();
  assert.equal(consumer.bodies, 'low');
  // Acknowledgements are stored after a short delay.
  await world.advance(100);
  await world.crash();
  const other = world.connect();
  assert.equal(other.count('q'), 4);
  assert.equal(await other.drain('q'), 'high low low too none');
});

test('a new consumer receives all priority levels immediately, without a commit between them', async () => {
  const { world, one } = await start({ 'x-max-priority': int(10) }, { durable: true });
  for (const [body, priority] of Object.entries({ low: 3, none: undefined, high: 6 })) {
    one.send('', 'q', body, { priority });
  }
  one.channel.flush();
  await world.settle();
  const levels: number[] = [];
  const terms = { queue: 'q', tag: 'c', noAck: false, exclusive: false, arguments: table() };
  const deliver = ({ count, content }: DeliveredMessages) => {
    for (let index = 0; index < count; index++) {
      content.next();
      levels.push(decodeProperties(content.bytes, content.propertiesStart, content.bodyStart).priority ?? 0);
    }
  };
  const consumer = await world.done(one.channel.consume(terms, { ready: true, deliver, cancelled: () => {} }));
  consumer.start();
  assert.deepEqual(levels, [6, 3, 0]);
});

test('with a TTL of 0, a burst expires instead of exceeding the length limit', async () => {
  for (const priority of [0, 1]) {
    const args = { 'x-message-ttl': int(0), 'x-max-length': int(1), 'x-max-priority': int(priority) };
    const { world, one } = await start({ ...args, ...dlx }, { durable: true });
    await one.fill('q', 'a', 'b');
    await world.advance(100);
    assert.deepEqual(summary((await one.get('dead'))!), ['q expired 1']);
  }
});

test('repeated x-death entries of one queue and reason are merged', async () => {
  const world = await MemoryAmqpBroker.start();
  const one = world.connect();
  await one.queue('dead');
  await one.queue('q', {
    args: table({ 'x-dead-letter-exchange': text(''), 'x-dead-letter-routing-key': text('dead') }),
  });
  const entry = (queue: string, reason: string, more = {}) =>
    ({ type: 'F', value: table({ queue: text(queue), reason: text(reason), ...more }) }) as const;
  const value = [
    entry('retry', 'expired', { count: int(5) }),
    entry('q', 'rejected'),
    entry('retry', 'expired', { count: int(4) }),
    entry('q', 'rejected'),
    entry('q', 'expired', { count: int(1) }),
  ];
  one.send('', 'q', 'body', { headers: table({ 'x-death': { type: 'A', value } }) });
  await one.fill('');
  nack(false, (await one.get('q'))!);
  await world.settle();
  const merged = (await one.get('dead'))!.properties.headers!.get('x-death')!.value as typeof value;
  assert.deepEqual(
    merged.map((death) => ['queue', 'reason', 'count'].map((name) => death.value.get(name)!.value).join(' ')),
    ['q rejected 3', 'retry expired 5', 'q expired 1'],
  );
});

/** Returns a queue in which 10,000 messages have just begun to expire, because the message before them has been taken. */
async function inMassExpiry(args = {}) {
  const { world, one } = await start({ ...dlx, ...args }, { durable: true });
  one.send('', 'q', 'head');
  for (let count = 0; count < 10_000; count++) one.send('', 'q', 'old', { expiration: '5' });
  one.channel.flush();
  await world.advance(100);
  const { groups, chunks } = [...world.queues.queues.all()].find(({ declaration }) => declaration.name === 'q')!.queue;
  // Only the oldest messages stay in memory.
  chunks.cache.free({ first: 3000, last: 10_001 });
  Object.assign(world.queues.disk.behaviour, { flush: [20, 20], read: [8, 8] });
  groups.get('amqp')!.dropReady(1, 'purged');
  return { world, one };
}

test('a declaration does not count, and a purge does not delete, the messages of a mass expiry', async () => {
  const { world, one } = await inMassExpiry();
  const [status, purged] = await Promise.all([
    one.channel.checkQueue('q'),
    one.channel.purgeQueue('q'),
    world.advance(3000),
  ]);
  assert.deepEqual([status.messages, purged, one.count('dead')], [0, 0, 10_000]);
});

test('a deletion with if-empty waits for the dead letters of a mass expiry', async () => {
  const { world, one } = await inMassExpiry();
  await world.advance(50);
  await Promise.all([one.channel.deleteQueue('q', { ifEmpty: true, ifUnused: false }), world.advance(3000)]);
  assert.equal(one.count('dead'), 10_000);
});

test('a deletion with if-empty fails if the dead letters take too long', async () => {
  const { world, one } = await inMassExpiry();
  world.queues.disk.behaviour.flush = [500, 500];
  const deletion = one.channel.deleteQueue('q', { ifEmpty: true, ifUnused: false });
  await Promise.all([assert.rejects(deletion, /not empty/), world.advance(60_000)]);
  assert.equal(one.count('dead'), 10_000);
});

test('x-expires waits for the dead letters of a mass expiry', async () => {
  const { world, one } = await inMassExpiry({ 'x-expires': int(300) });
  const losses: unknown[] = [];
  world.queues.onLog = (_, { cause, messages }) => void losses.push([cause, messages]);
  await world.advance(3000);
  assert.deepEqual(losses, [['the queue was purged', 1]]);
  assert.equal(one.count('dead'), 10_000);
  assert.throws(() => one.count('q'), /no queue/);
});
