import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  ack,
  int,
  MemoryAmqpBroker,
  nack,
  type Received,
  TestChannel,
  table,
  text,
} from '../../../support/memory-amqp-broker.js';

const bodies = (messages: readonly Received[]) => messages.map(({ body }) => body).join(' ');
const numbers = (count: number) => Array.from({ length: count }, (_, index) => `${index + 1}`);

async function start(queue = {}) {
  const world = await MemoryAmqpBroker.start();
  const one = world.connect();
  await one.queue('q', queue);
  return { world, one };
}

test('delivers round-robin, preferring consumers with a higher priority', async () => {
  const { world, one } = await start();
  const [a, b] = [await one.consume('q'), await one.consume('q')];
  await one.fill('q', ...numbers(6));
  assert.deepEqual([a.bodies, b.bodies], ['1 3 5', '2 4 6']);
  one.channel.setPrefetch(2, false);
  const first = await one.consume('q', { arguments: table({ 'x-priority': int(5) }) });
  await one.fill('q', ...numbers(4));
  assert.equal(first.bodies, '1 2');
  assert.equal(a.got.length + b.got.length, 8);
  assert.equal(await world.code(() => one.consume('q', { arguments: table({ 'x-priority': text('5') }) })), 406);
});

test('requeues messages at their original positions and marks them redelivered', async () => {
  const { world, one } = await start();
  await one.fill('q', ...numbers(6));
  const first = await one.consume('q');
  const [m1, m2, m3, m4] = first.got;
  assert.ok(first.got.every(({ redelivered }) => !redelivered));
  await world.done(first.handle.cancel());
  ack(m2!);
  nack(true, m3!);
  nack(true, m1!);
  nack(true, m4!);
  await world.settle();
  const second = await one.consume('q');
  assert.equal(second.bodies, '1 3 4');
  assert.ok(second.got.every(({ redelivered }) => redelivered));
  // The first consumer still holds 5 and 6. Closing the channel requeues all unacknowledged messages.
  one.close();
  await world.settle();
  const other = world.connect();
  assert.equal(await other.drain('q'), '1 3 4 5 6');
});

test('does not mark a first delivery as redelivered after another message was requeued', async () => {
  const { world, one } = await start();
  one.channel.setPrefetch(1, false);
  const first = await one.consume('q');
  await one.fill('q', 'a', 'b');
  nack(true, first.take()[0]!);
  await world.settle();
  const again = first.take()[0]!;
  assert.deepEqual([again.body, again.redelivered], ['a', true]);
  ack(again);
  await world.settle();
  const next = first.take()[0]!;
  assert.deepEqual([next.body, next.redelivered], ['b', false]);
});

test('applies both the per-consumer and the per-channel prefetch limit', async () => {
  const { world, one } = await start();
  one.channel.setPrefetch(3, false);
  const [a, b] = [await one.consume('q'), await one.consume('q')];
  await one.fill('q', ...numbers(20));
  assert.deepEqual([a.got.length, b.got.length], [3, 3]);
  ack(a.got[1]!);
  await world.settle();
  assert.equal(a.got.length, 4);
  // Both limits apply, and the channel already has 6 unacknowledged messages.
  one.channel.setPrefetch(4, true);
  ack(a.got[0]!, b.got[0]!);
  await world.settle();
  assert.deepEqual([a.got.length, b.got.length], [4, 3]);
  ack(b.got[1]!);
  await world.settle();
  assert.equal(a.got.length + b.got.length, 8);
  one.channel.setPrefetch(0, true);
  await world.settle();
  assert.ok(a.got.length - 2 === 3 || b.got.length - 2 === 3);
  const free = await world.connect().consume('q', { noAck: true });
  assert.ok(free.got.length > 3, 'prefetch does not limit a no-ack consumer');
});

test("pauses deliveries while a consumer's socket is not writable", async () => {
  const { world, one } = await start();
  const consumer = await one.consume('q');
  consumer.ready = false;
  await one.fill('q', 'a', 'b');
  assert.equal(consumer.bodies, '');
  consumer.ready = true;
  one.connection.wake();
  await world.settle();
  assert.equal(consumer.bodies, 'a b');
});

test('basic.get returns one message with the remaining count, and requeues it in order on close', async () => {
  const { world, one } = await start();
  assert.equal(await one.get('q'), undefined);
  await one.fill('q', 'a', 'b', 'c');
  const got = await one.get('q');
  assert.deepEqual([got?.body, got?.remaining, got?.redelivered], ['a', 2, false]);
  assert.equal((await one.get('q', true))?.body, 'b');
  assert.equal(one.count('q'), 1);
  one.close();
  await world.settle();
  const other = world.connect();
  const again = await other.get('q', true);
  assert.deepEqual([again?.body, again?.redelivered], ['a', true]);
  assert.equal(await other.drain('q'), 'c');
});

test('basic.get sees a message published earlier on the same connection', async () => {
  const { one } = await start({ durable: true });
  one.send('', 'q', 'just now');
  assert.equal((await one.get('q', true))?.body, 'just now');
});

test('an exclusive consumer cannot coexist with other consumers', async () => {
  const { world, one } = await start();
  const only = await one.consume('q', { exclusive: true });
  assert.equal(await world.code(() => one.consume('q')), 403);
  await world.done(only.handle.cancel());
  await one.consume('q');
  assert.equal(await world.code(() => one.consume('q', { exclusive: true })), 403);
});

test('the next consumer takes over when the single active consumer is cancelled', async () => {
  const { world, one } = await start({ args: table({ 'x-single-active-consumer': { type: 't', value: true } }) });
  const [a, b] = [await one.consume('q'), await one.consume('q')];
  await one.fill('q', '1', '2');
  assert.deepEqual([a.bodies, b.bodies], ['1 2', '']);
  await world.done(a.handle.cancel());
  await one.fill('q', '3');
  assert.deepEqual([a.bodies, b.bodies], ['1 2', '3']);
});

test('a purge keeps unacknowledged messages', async () => {
  const { world, one } = await start();
  one.channel.setPrefetch(2, false);
  await one.fill('q', ...numbers(5));
  const consumer = await one.consume('q');
  assert.equal(await world.done(one.channel.purgeQueue('q')), 3);
  assert.equal(one.count('q'), 0);
  nack(true, ...consumer.take());
  await world.settle();
  assert.equal(bodies(consumer.take()), '1 2');
});

test('confirms every stored or unroutable message once, and returns unroutable mandatory messages', async () => {
  const { world, one } = await start({ durable: true });
  await one.exchange('x', 'fanout');
  for (const name of ['a', 'b', 'c']) {
    await one.queue(name, { durable: name === 'b' });
    await one.bind('x', name);
  }
  for (const body of numbers(3)) one.send('', 'q', body);
  one.send('x', '', 'to three');
  one.send('x', '', 'to three', {}, true);
  one.send('', 'nowhere', 'dropped');
  one.send('', 'nowhere', 'returned', {}, true);
  one.channel.flush();
  // Unroutable messages are confirmed without waiting for the disk.
  assert.deepEqual([one.confirmed, one.returned], [[6, 7], ['312 returned']]);
  await world.settle();
  assert.deepEqual([...one.confirmed].sort(), [1, 2, 3, 4, 5, 6, 7]);
  assert.equal(await one.drain('q'), '1 2 3');
  for (const name of ['a', 'b', 'c']) assert.equal(await one.drain(name), 'to three to three');
});

test('preserves message properties exactly, and validates user_id and expiration', async () => {
  const { world, one } = await start();
  const headers = table({ z: { type: 'l', value: 1 }, a: { type: 's', value: 2 }, t: { type: 'T', value: 3 } });
  const properties = {
    contentType: 'text/plain',
    headers,
    deliveryMode: 2,
    userId: 'guest',
    timestamp: 5,
    type: 'mine',
  };
  one.send('', 'q', 'x', properties);
  one.channel.flush();
  await world.settle();
  const got = await one.get('q', true);
  assert.deepEqual({ ...got?.properties }, properties);
  assert.deepEqual([...(got?.properties.headers ?? [])], [...headers]);
  assert.equal(await world.code(() => one.send('', 'q', 'x', { userId: 'somebody' })), 406);
  for (const expiration of ['', 'soon', '-1', '1.5', '999999999999999']) {
    assert.equal(await world.code(() => one.send('', 'q', 'x', { expiration })), 406, expiration);
  }
});

test('routes by the CC and BCC headers, and strips BCC', async () => {
  const { world, one } = await start();
  const list = (...keys: string[]) => ({ type: 'A', value: keys.map(text) }) as const;
  for (const name of ['r', 's']) await one.queue(name);
  one.send('', 'q', 'x', { headers: table({ CC: list('r', 'q'), BCC: list('s') }) });
  one.channel.flush();
  await world.settle();
  for (const name of ['q', 'r', 's']) {
    const got = await one.get(name, true);
    assert.deepEqual([...(got?.properties.headers?.keys() ?? [])], ['CC'], name);
    assert.equal(await one.get(name), undefined, 'each queue receives the message once');
  }
  assert.equal(await world.code(() => one.send('', 'q', 'x', { headers: table({ CC: text('r') }) })), 406);
});

test('direct reply-to delivers replies to the requesting channel', async () => {
  const { world, one } = await start();
  const replyTo = 'amq.rabbitmq.reply-to';
  assert.equal(await world.code(() => one.send('', 'q', 'question', { replyTo })), 406);
  assert.equal(await world.code(() => one.consume(replyTo)), 406);
  const replies = await one.consume(replyTo, { noAck: true });
  assert.equal(await world.code(() => one.consume(replyTo, { noAck: true })), 406);
  one.send('', 'q', 'question', { replyTo, correlationId: '7' });
  one.channel.flush();
  await world.settle();
  const server = world.connect();
  const asked = await server.get('q', true);
  const address = asked!.properties.replyTo!;
  assert.match(address, /^amq\.rabbitmq\.reply-to\.[\w-]{20,}$/);
  server.send('', address, 'answer', { correlationId: asked!.properties.correlationId });
  server.channel.flush();
  await world.settle();
  assert.deepEqual([replies.bodies, replies.got[0]?.properties.correlationId], ['answer', '7']);
  await world.done(one.connection.close());
  server.send('', address, 'too late', {}, true);
  server.channel.flush();
  assert.deepEqual(server.returned, ['312 too late']);
});

test('pausing a queue applies to all priority levels, including levels created later', async () => {
  const { world, one } = await start({ durable: true, args: table({ 'x-max-priority': int(5) }) });
  const send = async (body: string, priority: number) => {
    one.send('', 'q', body, { priority });
    one.channel.flush();
    await world.settle();
  };
  await send('first', 1);
  const consumer = await one.consume('q');
  assert.equal(consumer.bodies, 'first');
  const main = () => [...world.queues.queues.all()].find(({ declaration }) => declaration.name === 'q')!.queue;
  main().groups.get('amqp')!.pause(true);
  for (const priority of [0, 1, 5]) await send(`p${priority}`, priority);
  ack(consumer.take()[0]!);
  assert.equal(await one.get('q', true), undefined);
  assert.deepEqual([consumer.bodies, one.count('q')], ['', 3]);
  // Acknowledgements are stored after a short delay.
  await world.advance(100);
  await world.crash();
  const two = world.connect();
  const next = await two.consume('q');
  assert.equal(next.bodies, '');
  main().groups.get('amqp')!.pause(false);
  await world.settle();
  assert.equal(next.bodies, 'p5 p1 p0');
});

test('a resumed queue delivers its cached messages by priority', async () => {
  const { world, one } = await start({ args: table({ 'x-max-priority': int(5) }) });
  const consumer = await one.consume('q');
  const { queue } = [...world.queues.queues.all()].find(({ declaration }) => declaration.name === 'q')!;
  queue.groups.get('amqp')!.pause(true);
  for (const priority of [0, 1, 5]) one.send('', 'q', `p${priority}`, { priority });
  one.channel.flush();
  await world.settle();
  queue.groups.get('amqp')!.pause(false);
  await world.settle();
  assert.equal(consumer.bodies, 'p5 p1 p0');
});

test('a closing channel or connection does not requeue messages to its own remaining consumers', async () => {
  for (const closes of ['channel', 'connection']) {
    const { world, one } = await start();
    const leaving = world.connect();
    await leaving.consume('q');
    await one.fill('q', 'a', 'b');
    const sibling = closes === 'channel' ? leaving : new TestChannel(world, leaving.connection);
    const noAck = await sibling.consume('q', { noAck: true });
    if (closes === 'channel') leaving.close();
    else await world.done(leaving.connection.close());
    assert.deepEqual([noAck.bodies, await one.drain('q')], ['', 'a b']);
  }
});

test('a channel-wide prefetch also holds back a no-ack consumer, until a per-consumer prefetch replaces it', async () => {
  const { world, one } = await start();
  await one.queue('other');
  one.channel.setPrefetch(1, true);
  await one.consume('q');
  await one.fill('q', 'a');
  const noAck = await one.consume('other', { noAck: true });
  await one.fill('other', 'b', 'c');
  assert.equal(noAck.bodies, '');
  one.channel.setPrefetch(5, false);
  await world.settle();
  assert.equal(noAck.bodies, 'b c');
});

test('a queue with a single active consumer rejects an exclusive consumer', async () => {
  const { world, one } = await start();
  await one.queue('single', { args: table({ 'x-single-active-consumer': { type: 't', value: true } }) });
  assert.equal(await world.code(() => one.consume('single', { exclusive: true })), 403);
});
