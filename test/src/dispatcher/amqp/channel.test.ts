import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import type { MethodArguments } from '../../../../dispatcher/dist/amqp/codec/methods.js';
import { FrameDecoder } from '../../../../dispatcher/dist/amqp/connection/frames.js';
import { below, seededRandom } from '../../fuzz/random.js';
import { AmqpTestServer } from '../../support/amqp-test-server.js';
import { until } from '../../support/wait.js';
import { method, publish, type RawClient } from './raw-client.js';

const QUEUE = { queue: 'q', passive: false, durable: false, exclusive: false, autoDelete: false, noWait: false };
const CONSUME = { queue: 'q', noLocal: false, noAck: false, exclusive: false, noWait: false, arguments: new Map() };

async function withQueue(context: TestContext): Promise<{ server: AmqpTestServer; client: RawClient }> {
  const server = await AmqpTestServer.open(context);
  const client = await server.client(context, ['consumer_cancel_notify']);
  client.send(method(1, 'queue.declare', { ...QUEUE, arguments: new Map() }));
  assert.equal((await client.expect('queue.declare-ok')).queue, 'q');
  return { server, client };
}

const consume = async (client: RawClient, more: Partial<MethodArguments<'basic.consume'>> = {}) => {
  client.send(method(1, 'basic.consume', { ...CONSUME, consumerTag: 'c', ...more }));
  return client.expect('basic.consume-ok');
};

/** Reads `count` deliveries, including their bodies. */
async function deliveries(
  client: RawClient,
  count: number,
): Promise<{ tag: number; redelivered: boolean; body: string }[]> {
  const found = [];
  for (let index = 0; index < count; index++) {
    const { deliveryTag, redelivered } = await client.expect('basic.deliver');
    await until(() => client.frames.length > 0, 'the content header arrives');
    const size = Number(client.frames.shift()!.payload.readBigUInt64BE(4));
    let body = '';
    while (Buffer.byteLength(body) < size) {
      await until(() => client.frames.length > 0, 'the body arrives');
      body += client.frames.shift()!.payload.toString();
    }
    found.push({ tag: Number(deliveryTag), redelivered, body });
  }
  return found;
}

test('assembles a message regardless of how it is split into frames', async (context) => {
  const { client } = await withQueue(context);
  await consume(client, { noAck: true });
  const bodies = ['', 'x', 'text', 'y'.repeat(10_000), 'é'.repeat(200_000)];
  // Send bodies in one frame, in several frames, and then one byte at a time.
  for (const [index, body] of bodies.entries()) client.send(publish(1, 'q', body, [4000, 100_000][index % 2]));
  assert.deepEqual(
    (await deliveries(client, bodies.length)).map(({ body }) => body.length),
    bodies.map(({ length }) => length),
  );
  const bytes = publish(1, 'q', 'a body', 4);
  client.socket.setNoDelay(true);
  for (let at = 0; at < bytes.length; at++) {
    client.send(bytes.subarray(at, at + 1));
    await new Promise(setImmediate);
  }
  assert.equal((await deliveries(client, 1))[0]!.body, 'a body');
});

test('publishes a message as soon as its last byte arrives, wherever the input is split', async (context) => {
  const { server, client } = await withQueue(context);
  await consume(client, { noAck: true });
  const [connection] = server.listener.connections;
  const bytes = publish(1, 'q', 'a body', 4);
  for (let cut = 1; cut < bytes.length; cut++) {
    // Feed the decoder in the same way as the connection does.
    const decoder = new FrameDecoder(connection!, 4096);
    for (const part of [bytes.subarray(0, cut), bytes.subarray(cut)]) {
      decoder.read(part);
      connection!.channels.flushInput();
    }
    assert.equal((await deliveries(client, 1))[0]!.body, 'a body', `cut at ${cut}`);
  }
});

test('allows frames of other channels between the frames of a message', async (context) => {
  const { client } = await withQueue(context);
  await consume(client, { noAck: true });
  client.send(method(2, 'channel.open', {}));
  await client.expect('channel.open-ok');
  const cut = (bytes: Buffer) => {
    const frames = [];
    for (let at = 0; at < bytes.length;) {
      const end = at + 8 + bytes.readUInt32BE(at + 3);
      frames.push(bytes.subarray(at, end));
      at = end;
    }
    return frames;
  };
  const [first, second] = [cut(publish(1, 'q', 'one', 1)), cut(publish(2, 'q', 'two', 1))];
  client.send(...first.flatMap((frame, index) => [frame, second[index]!]));
  assert.deepEqual((await deliveries(client, 2)).map(({ body }) => body).sort(), ['one', 'two']);
});

test('a channel error closes only that channel, and frames still in flight are ignored', async (context) => {
  const { client } = await withQueue(context);
  client.send(publish(1, 'q', 'text', 4000, 'no such exchange'), publish(1, 'q', 'more'));
  const { replyCode, replyText, classId, methodId, channel } = await client.expect('channel.close');
  assert.deepEqual([replyCode, classId, methodId, channel], [404, 60, 40, 1]);
  assert.match(replyText, /^NOT_FOUND - no exchange 'no such exchange'/);
  client.send(publish(1, 'q', 'still'), method(1, 'channel.close-ok', {}), publish(1, 'q', 'and again'));
  client.send(method(1, 'channel.open', {}), method(1, 'queue.declare', { ...QUEUE, arguments: new Map() }));
  assert.equal((await client.expect('queue.declare-ok')).messageCount, 0);
});

test('an unknown or duplicate acknowledgement closes the channel with 406 and requeues its messages', async (context) => {
  const { client } = await withQueue(context);
  await consume(client);
  client.send(publish(1, 'q', 'one'), publish(1, 'q', 'two'));
  await deliveries(client, 2);
  client.send(
    method(1, 'basic.ack', { deliveryTag: 1, multiple: false }),
    method(1, 'basic.ack', { deliveryTag: 1, multiple: false }),
  );
  const { replyCode, replyText } = await client.expect('channel.close');
  assert.equal(replyCode, 406);
  assert.equal(replyText, 'PRECONDITION_FAILED - unknown delivery tag 1');
  client.send(method(1, 'channel.close-ok', {}), method(1, 'channel.open', {}));
  await client.expect('channel.open-ok');
  await consume(client);
  assert.deepEqual(await deliveries(client, 1), [{ tag: 1, redelivered: true, body: 'two' }]);
});

test('acknowledgements in random order settle exactly the given delivery tags', async (context) => {
  const { server, client } = await withQueue(context);
  await consume(client);
  const random = seededRandom(4);
  const count = 2000;
  client.send(...Array.from({ length: count }, (_, index) => publish(1, 'q', `${index + 1}`)));
  await until(() => server.broker.find('q').inFlight.size === 1000, 'the window is full');
  const left = new Set(Array.from({ length: 1000 }, (_, index) => index + 1));
  let delivered = 1000;
  while (left.size > 0) {
    const tags = [...left];
    const deliveryTag = tags[below(random, tags.length)]!;
    const multiple = random() < 0.02;
    client.send(method(1, 'basic.ack', { deliveryTag, multiple }));
    const settled = multiple ? tags.filter((tag) => tag <= deliveryTag) : [deliveryTag];
    for (const tag of settled) left.delete(tag);
    for (const _ of settled) if (delivered < count) left.add(++delivered);
    const { inFlight } = server.broker.find('q');
    await until(
      () => inFlight.size === left.size && [...left].every((tag) => inFlight.has(tag)),
      `${deliveryTag} is settled`,
    );
    if (delivered === count && left.size > 100) {
      client.send(method(1, 'basic.nack', { deliveryTag: 0, multiple: true, requeue: false }));
      break;
    }
  }
  await until(() => server.broker.find('q').inFlight.size === 0, 'all deliveries are settled');
  assert.equal(client.methods.includes('channel.close'), false);
});

test('reject and nack requeue or dead-letter a message, and recover requeues all messages', async (context) => {
  const { server, client } = await withQueue(context);
  await consume(client);
  client.send(...['1', '2', '3', '4'].map((body) => publish(1, 'q', body)));
  await deliveries(client, 4);
  client.send(
    method(1, 'basic.reject', { deliveryTag: 1, requeue: false }),
    method(1, 'basic.nack', { deliveryTag: 2, multiple: false, requeue: true }),
  );
  assert.deepEqual(await deliveries(client, 1), [{ tag: 5, redelivered: true, body: '2' }]);
  assert.deepEqual(server.broker.find('q').rejected, [1]);
  client.send(method(1, 'basic.recover', { requeue: true }));
  await client.expect('basic.recover-ok');
  assert.deepEqual(
    (await deliveries(client, 3)).map(({ body, redelivered }) => [body, redelivered]),
    [
      ['2', true],
      ['3', true],
      ['4', true],
    ],
  );
});

test('basic.get returns one message with the remaining count, or get-empty', async (context) => {
  const { client } = await withQueue(context);
  client.send(publish(1, 'q', 'one'), publish(1, 'q', 'two'), method(1, 'basic.get', { queue: 'q', noAck: true }));
  const { messageCount, redelivered, routingKey, exchange } = await client.expect('basic.get-ok');
  assert.deepEqual([messageCount, redelivered, routingKey, exchange], [1, false, 'q', '']);
  client.send(method(1, 'basic.get', { queue: 'q', noAck: true }), method(1, 'basic.get', { queue: 'q', noAck: true }));
  await client.expect('basic.get-ok');
  await client.expect('basic.get-empty');
});

test('coalesces publisher confirms, and nacks rejected messages individually', async (context) => {
  const { server, client } = await withQueue(context);
  client.send(method(1, 'confirm.select', { noWait: false }));
  await client.expect('confirm.select-ok');
  const bodies = ['1', '2', 'refuse me', '4', '5'];
  client.send(Buffer.concat(bodies.map((body) => publish(1, 'q', body))));
  const first = await client.expect('basic.ack');
  assert.deepEqual([first.deliveryTag, first.multiple], [2, true]);
  const refused = await client.expect('basic.nack');
  assert.deepEqual([refused.deliveryTag, refused.multiple], [3, false]);
  const last = await client.expect('basic.ack');
  assert.deepEqual([last.deliveryTag, last.multiple], [5, true]);
  assert.equal(server.broker.find('q').ready.length, 4);
});

test('returns an unroutable mandatory message before confirming it', async (context) => {
  const { client } = await withQueue(context);
  client.send(method(1, 'confirm.select', { noWait: true }));
  const bytes = publish(1, 'nowhere', 'text');
  // Set the mandatory bit, which is in the last payload byte of the method frame.
  bytes[7 + bytes.readUInt32BE(3) - 1] = 1;
  client.send(bytes);
  const { replyCode, replyText, routingKey } = await client.expect('basic.return');
  assert.deepEqual([replyCode, replyText, routingKey], [312, 'NO_ROUTE', 'nowhere']);
  assert.equal((await client.expect('basic.ack')).deliveryTag, 1);
});

test('a transaction takes effect on commit and is discarded on rollback', async (context) => {
  const { server, client } = await withQueue(context);
  const { ready, inFlight } = server.broker.find('q');
  client.send(publish(1, 'q', 'one'), publish(1, 'q', 'two'));
  await consume(client);
  await deliveries(client, 2);
  client.send(method(1, 'tx.select', {}));
  await client.expect('tx.select-ok');
  const inside = [
    publish(1, 'nobody', 'lost'),
    method(1, 'basic.ack', { deliveryTag: 1, multiple: false }),
    method(1, 'basic.nack', { deliveryTag: 2, multiple: false, requeue: false }),
  ];
  client.send(...inside, method(1, 'tx.rollback', {}));
  await client.expect('tx.rollback-ok');
  assert.equal(inFlight.size, 2);
  client.send(...inside, publish(1, 'q', 'three'));
  client.send(method(1, 'queue.declare', { ...QUEUE, passive: true, arguments: new Map() }));
  await client.expect('queue.declare-ok');
  assert.deepEqual([inFlight.size, ready.length], [2, 0]);
  client.send(method(1, 'tx.commit', {}));
  assert.equal((await deliveries(client, 1))[0]!.body, 'three');
  await client.expect('tx.commit-ok');
  assert.deepEqual([...inFlight.keys()], [3]);
  client.send(method(1, 'confirm.select', { noWait: false }));
  assert.equal((await client.expect('channel.close')).replyCode, 406);
});

test('notifies a consumer when its queue is deleted, and rejects a reused consumer tag', async (context) => {
  const { client } = await withQueue(context);
  const { consumerTag } = await consume(client, { consumerTag: '' });
  assert.match(consumerTag, /^amq\.ctag-/);
  client.send(method(1, 'queue.delete', { queue: 'q', ifUnused: false, ifEmpty: false, noWait: false }));
  await client.expect('queue.delete-ok');
  assert.equal((await client.expect('basic.cancel')).consumerTag, consumerTag);
  client.send(method(1, 'basic.cancel', { consumerTag: 'unknown', noWait: false }));
  await client.expect('basic.cancel-ok');
  client.send(method(1, 'queue.declare', { ...QUEUE, arguments: new Map() }));
  await consume(client);
  client.send(method(1, 'basic.consume', { ...CONSUME, consumerTag: 'c' }));
  const { replyCode, replyText } = await client.expect('connection.close');
  assert.equal(replyCode, 530);
  assert.match(replyText, /attempt to reuse consumer tag 'c'/);
});

test('processes frames received during a pending method afterwards, in order', async (context) => {
  const { server, client } = await withQueue(context);
  client.send(
    method(1, 'queue.declare', { ...QUEUE, queue: 'other', arguments: new Map() }),
    publish(1, 'other', 'in several frames', 5),
    publish(1, 'other', 'two'),
    method(1, 'basic.get', { queue: 'other', noAck: false }),
    method(1, 'basic.ack', { deliveryTag: 1, multiple: false }),
    method(1, 'queue.declare', { ...QUEUE, queue: 'other', arguments: new Map() }),
  );
  await client.expect('queue.declare-ok');
  await client.expect('basic.get-ok');
  assert.equal((await client.expect('queue.declare-ok')).messageCount, 1);
  assert.equal(server.broker.find('other').inFlight.size, 0);
});

test('limits the data buffered for a stalled consumer, and resumes when the consumer reads again', async (context) => {
  const { server, client } = await withQueue(context);
  await consume(client, { noAck: true });
  client.socket.pause();
  const body = 'z'.repeat(100_000);
  const publisher = await server.client(context);
  const count = 200;
  for (let index = 0; index < count; index++) publisher.send(publish(1, 'q', body, 100_000));
  publisher.send(method(1, 'queue.declare', { ...QUEUE, arguments: new Map() }));
  await publisher.expect('queue.declare-ok');
  assert.ok(server.broker.find('q').ready.length > 0);
  client.socket.resume();
  assert.equal((await deliveries(client, count)).length, count);
});
