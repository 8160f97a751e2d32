import assert from 'node:assert/strict';
import { test } from 'node:test';
import { deliveryCopy, type MemberPort, queueDefaults } from '@trunkline/dispatcher/internal';
import { DataMessage, encodeMessage, type Meta, readU32, Type } from '@trunkline/proto/internal';
import { int, MemoryAmqpBroker, table, text } from '../../../support/memory-amqp-broker.js';

const CODE = 500;

/** Starts a broker with a configured queue that both native and AMQP clients can use. */
async function start(more = {}) {
  const world = await MemoryAmqpBroker.start();
  const { queues } = world.queues;
  const options = { ...queueDefaults, ...more };
  queues.configure([{ code: CODE, name: 'orders', options, amqp: { vhost: '/', name: 'orders' } }]);
  await world.settle();
  const queue = queues.find(CODE)!;

  /** Adds a native consumer and collects the messages delivered to it. */
  const consume = (group: string, filter = '') => {
    const got: DataMessage[] = [];
    const port: MemberPort = {
      room: 100,
      maxMessage: 2 ** 30,
      deliver(bytes, start, end, { delivery, redelivered }) {
        const fields = { code: CODE, line: 1, count: delivery, redelivered };
        const copy = deliveryCopy(bytes, start, end, fields, queues.readNative);
        for (let at = 0; at < copy.length; at += readU32(copy, at)) got.push(new DataMessage(copy, at));
      },
      recall() {},
      lost() {},
      ended() {},
    };
    const member = queue.groupSet.join(group, filter, 'earliest', port, { window: 100 });
    member.start();
    return { got, member };
  };

  const publish = async (body: unknown, meta: Partial<Meta>) => {
    const message = encodeMessage({ type: Type.PUBLISH, code: CODE }, body, meta);
    queue.publishBuffer.append(message, 0, message.length, 1, 0, { stored() {}, refused: () => assert.fail() });
    await world.settle();
  };
  return { world, queue, consume, publish, one: world.connect() };
}

test('converts an AMQP message for a native consumer', async () => {
  const { world, one, consume } = await start();
  const { got } = consume('native');
  one.send('', 'orders', '{"price":5}', {
    type: 'new',
    contentType: 'application/json',
    correlationId: '17',
    headers: table({
      n: int(3),
      big: { type: 'l', value: 2n ** 60n },
      yes: { type: 't', value: true },
      list: { type: 'A', value: [text('a'), int(1)] },
      nothing: { type: 'V', value: undefined },
      'x-trunkline-code': int(1001),
    }),
  });
  one.send('', 'orders', 'plain', { expiration: '60000' });
  one.channel.flush();
  await world.settle();
  const [first, second] = got;
  assert.deepEqual(
    { ...first?.meta, attrs: { ...first?.meta.attrs } },
    {
      tag: 'new',
      key: 'orders',
      contentType: 'application/json',
      attrs: { correlationId: '17', n: 3, big: 2n ** 60n, yes: true, list: '["a",1]', originCode: 1001 },
    },
  );
  assert.deepEqual([first?.json(), first?.sequence, first?.code], [{ price: 5 }, 1, CODE]);
  assert.deepEqual([second?.text(), second?.isJson, second?.meta.ttlMs], ['plain', false, 60_000]);
});

test('converts a native message for an AMQP consumer', async () => {
  const { one, publish } = await start();
  await publish({ price: 5 }, { tag: 'new', key: 'ACME', attrs: { n: 3, half: 0.5, originCode: 7, replyTo: 'me' } });
  await publish('text', { key: 'k'.repeat(300), contentType: 'text/plain' });
  const [first, second] = [await one.get('orders'), await one.get('orders')];
  assert.deepEqual([first?.exchange, first?.routingKey, first?.body], ['', 'ACME', '{"price":5}']);
  const { headers, ...properties } = first!.properties;
  assert.deepEqual({ ...properties }, { contentType: 'application/json', type: 'new', replyTo: 'me' });
  assert.deepEqual(Object.fromEntries(headers!), {
    n: { type: 'l', value: 3 },
    half: { type: 'd', value: 0.5 },
    'x-trunkline-code': { type: 'l', value: 7 },
  });
  assert.deepEqual([second?.routingKey, second?.properties.contentType], ['', 'text/plain']);
  assert.deepEqual(second?.properties.headers?.get('x-trunkline-key'), text('k'.repeat(300)));
});

test('native and AMQP consumers compete in the "amqp" group, while other groups receive every message', async () => {
  const { world, one, consume } = await start();
  const other = consume('audit');
  const amqp = await one.consume('orders');
  const native = consume('amqp');
  await one.fill('orders', '1', '2', '3', '4');
  assert.equal(other.got.length, 4);
  assert.deepEqual([amqp.bodies, native.got.map((message) => message.text()).join(' ')], ['1 3', '2 4']);
  native.member.leave(false);
  await world.settle();
  assert.equal(amqp.bodies, '1 3 2 4');
});

test('retains no messages for AMQP consumers if a configured queue has none', async () => {
  const { world, one, queue, consume } = await start();
  const { got, member } = consume('native');
  await one.fill('orders', 'a', 'b');
  member.ackSoon([{ first: 1, last: 2 }]);
  await world.settle();
  assert.deepEqual([got.length, queue.depth, one.count('orders')], [2, 0, 0]);
});

test('evaluates filters on the native form of AMQP messages', async () => {
  const { world, one, consume } = await start();
  // The test filter searches for a letter after the header, where the stored form has the exchange name.
  const { got } = consume('native', 'x');
  await one.exchange('xxx', 'fanout');
  await one.bind('xxx', 'orders');
  one.send('xxx', 'y', 'no');
  one.send('xxx', 'y', 'x yes');
  one.channel.flush();
  await world.settle();
  assert.deepEqual(
    got.map((message) => message.text()),
    ['x yes'],
  );
});

test('AMQP clients can use a configured queue but cannot change or delete it', async () => {
  const { world, one } = await start();
  assert.equal(await one.queue('orders', { durable: true, args: table({ 'x-message-ttl': int(5) }) }), 'orders');
  assert.equal(await world.code(() => one.queue('orders')), 406);
  const options = { ifUnused: false, ifEmpty: false };
  assert.equal(await world.code(() => one.channel.deleteQueue('orders', options)), 403);
  await one.exchange('x', 'fanout', { durable: true });
  await one.bind('x', 'orders');
  const { queues } = world.queues;
  queues.configure([]);
  assert.equal(await world.code(() => one.channel.checkQueue('orders')), 404);
  assert.equal(world.broker.vhosts.get('/')!.bindingCount, 0);
});
