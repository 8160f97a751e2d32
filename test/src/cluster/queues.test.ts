// A queue is stored on its home node and can be used through any node.

import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import type { QueueMessage } from '@trunkline/subscriber';
import { BASE, MinimalConsumer, MinimalPublisher } from '../conformance/minimal-clients.js';
import { FaultyProxy } from '../support/faulty-proxy.js';
import { flowing, LIMIT, ProcessCluster, staleOf } from '../support/process-cluster.js';
import { QUICK_RETRY } from '../support/quick-retry.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { watch } from '../support/watch.js';

const numbers = (count: number, first = 1) => Array.from({ length: count }, (_, index) => first + index);
const bodies = (count: number, first = 1) => numbers(count, first).map((body) => ({ body }));
const queue = (code: number, more: object = {}) => ({ code, kind: 'queue' as const, retry: QUICK_RETRY, ...more });

test('queues keep their guarantees when used through other nodes', requires('nats-server'), async (t) => {
  const services = [
    queue(41),
    queue(42, { home: 'b' }),
    queue(43, { maxDeliveries: 1, deadLetter: 44 }),
    queue(44),
    queue(45, { ackTimeout: '300ms' }),
    queue(46),
    queue(47),
    queue(48),
    { code: '50-59' },
  ];
  const access = {
    roles: {
      some: { consume: [48], filter: 'tag == "open"' },
      all: {
        consume: 'all',
        groups: 'all',
        publish: 'all',
        subscribe: 'all',
        provide: 'all',
        admin: ['view', 'queues'],
      },
    },
    tokens: [{ name: 'some', role: 'some', sha256: createHash('sha256').update('some').digest('hex') }],
    anonymous: 'all',
  } as never;
  await using system = await ProcessCluster.start({
    cluster: { home: 'a' },
    more: { services, dataDirectory: 'data', access },
  });
  const [a, b, c] = [system.node('a'), system.node('b'), system.node('c')];
  const [publisher, client] = [await c.publisher(), await c.client()];
  const depthOf = async (code: number) => (await client.queues.list()).find((row) => row.code === code)!.messages;

  await t.test('consumers of one group on three nodes share the messages', async () => {
    const got: number[][] = [[], [], []];
    for (const [index, node] of [a, b, c].entries()) {
      await (await node.client())
        .consume(41, { group: 'g', window: 5 }, ({ sequence }) => got[index]!.push(sequence))
        .accepted();
    }
    assert.deepEqual(await publisher.publishMany(41, bodies(300)), numbers(300));
    await until(async () => (await depthOf(41)) === 0, 'all messages are acknowledged');
    assert.deepEqual(
      got.flat().sort((x, y) => x - y),
      numbers(300),
    );
    assert.ok(got.every(({ length }) => length > 0));
  });

  await t.test('admin operations and declarations reach the home node from every node', async () => {
    await publisher.publish(42, 'x');
    assert.equal((await client.queues.peek(42))[0]!.text, 'x');
    assert.equal(await client.queues.purge(42), 1);
    for (const code of [55, 60]) {
      await client.queues.declare(code);
      await (await b.publisher()).publish(code, 'y');
      assert.equal((await client.consume(code, { group: 'g' })[Symbol.asyncIterator]().next()).value!.text(), 'y');
    }
    const homes = Object.fromEntries(
      (await c.list<{ code: number; node: string }>('queues')).map(({ code, node }) => [code, node]),
    );
    assert.deepEqual([homes[41], homes[42], homes[60]], ['a', 'b', 'a']);
  });

  await t.test('message IDs and publish times work through every node', async () => {
    const sequence = await publisher.publish(42, 'once', { id: 'a' });
    assert.equal(await (await a.publisher()).publish(42, 'twice', { id: 'a' }), sequence);
    const [peeked] = await client.queues.peek(42);
    const consumer = client.consume(42, { group: null, start: 'earliest' });
    const { id, publishedAt } = (await consumer[Symbol.asyncIterator]().next()).value!;
    assert.deepEqual([id, typeof publishedAt, publishedAt], ['a', 'number', peeked!.publishedAt]);
    await consumer.close();
  });

  await t.test('errors from the home node reach the client', async () => {
    await assert.rejects(publisher.publish(99, 'x'), { code: 'UNKNOWN_SERVICE' });
    await assert.rejects(client.consume(99, { group: null }, () => {}).accepted(), { code: 'UNKNOWN_SERVICE' });
    await assert.rejects(client.consume(50, { group: null }, () => {}).accepted(), /is a live service/);
    await assert.rejects(client.subscribe(41).accepted(), /is a queue/);
    await assert.rejects(client.consume(41, { group: null, filter: 'tag ==' }, () => {}).accepted(), {
      code: 'FILTER_INVALID',
    });
  });

  await t.test('only the message in progress counts as delivered when a consumer is lost', async () => {
    await using proxy = await FaultyProxy.start(c.address);
    await publisher.publishMany(43, bodies(20));
    const stuck = (await c.client({ onWaiting() {} }, proxy.address)).consume(
      43,
      { group: 'g' },
      () => new Promise(() => {}),
    );
    await until(() => stuck.buffered === 19, 'the consumer has buffered all messages');
    proxy.sever(true);
    const got: number[] = [];
    client.consume(43, { group: 'g' }, ({ sequence }) => got.push(sequence));
    await until(async () => (await depthOf(43)) === 0, 'the other messages are acknowledged');
    assert.deepEqual([got, await depthOf(44)], [numbers(19, 2), 1]);
    assert.equal((await client.queues.redrive(44, { to: 41, dryRun: true })).destinations[0]?.code, 41);
    assert.equal((await client.queues.redrive(44)).redriven, 1);
    await until(() => got.length === 20, 'the redriven message is delivered');
  });

  await t.test('a late acknowledgement finishes a job that has been redelivered', async () => {
    const got: QueueMessage[] = [];
    await publisher.publish(45, 'x');
    await using _ = client.consume(45, { group: 'g', ack: 'manual' }, (message) => void got.push(message));
    await until(() => got.length >= 2, 'the message is redelivered');
    await got[0]!.ack();
    assert.equal(got[1]!.deliveries, 2);
    await until(async () => (await depthOf(45)) === 0, 'the message is deleted');
  });

  await t.test(
    'a stuck handler does not block other consumers, even with messages larger than the window',
    async () => {
      const large = numbers(40).map((n) => ({ body: new Uint8Array(n === 7 ? 3_000_000 : 100_000) }));
      await Promise.all([publisher.publishMany(46, large), publisher.publishMany(47, large)]);
      const small = await c.client({ limits: { receiveWindow: 256 * 1024 } });
      small.on('slow', () => {});
      const stuck = small.consume(46, { group: 'g' }, () => new Promise(() => {}));
      await until(() => stuck.buffered > 0, 'the stuck consumer has buffered messages');
      small.consume(47, { group: 'g', ack: 'manual' }, (message) => message.ack());
      await until(async () => (await depthOf(47)) === 0, 'the other queue is read', LIMIT);
      assert.ok(stuck.buffered < 39);
    },
  );

  await t.test('roles and their filters apply to remote queues', async () => {
    await publisher.publishMany(48, [
      { body: 1, tag: 'secret' },
      { body: 2, tag: 'open' },
    ]);
    const some = await c.client({ token: 'some' });
    assert.equal((await some.consume(48, { group: 'g' })[Symbol.asyncIterator]().next()).value!.json(), 2);
    const other = await client.consume(48, { group: 'g' })[Symbol.asyncIterator]().next();
    assert.equal(other.value!.json(), 1, 'the message that the role may not see stays in the group');
    await assert.rejects(some.consume(41, { group: null }, () => {}).accepted(), { code: 'FORBIDDEN' });
    await assert.rejects((await c.publisher({ token: 'some' })).publish(48, 'x'), { code: 'FORBIDDEN' });
  });
});

const twoNodes = (more: object = {}) =>
  ProcessCluster.start({
    nodes: ['a', 'b'],
    direct: true,
    cluster: { home: 'a' },
    more: { services: [queue(41), { code: 2 }], dataDirectory: 'data', ...more },
  });

test(
  'clients are notified and wait while the home node is down, and their live streams continue',
  requires('nats-server'),
  async () => {
    await using system = await twoNodes();
    const events: string[] = [];
    const [publisher, client] = [await system.node('b').publisher(), await system.node('b').client()];
    publisher.provide(2, (subscription) => {
      const timer = setInterval(() => subscription.respond(1), 10);
      return () => clearInterval(timer);
    });
    const live = watch(client.subscribe(2));
    const got = new Set<number>();
    const consumer = client.consume(41, { group: 'g' }, (message) => got.add(Number(message.key)));
    consumer.on('waiting', ({ message }) => events.push(message));
    publisher.on('waiting', ({ message }) => events.push(message));
    await publisher.publish(41, '', { key: '1' });
    await until(() => got.has(1), 'the consumer is served', LIMIT);
    await flowing([live], 'the stream delivers');
    await system.node('a').dispatcher.kill();
    // The messages together exceed the session's window.
    const messages = numbers(999, 2).map((n) => ({ body: new Uint8Array(10_000), key: String(n) }));
    const stored = publisher.publishMany(41, messages, { timeoutMs: LIMIT });
    await until(() => events.length >= 2, 'the publisher and the consumer are notified', LIMIT);
    assert.deepEqual(events, Array(2).fill('node a, which stores queue 41, is unavailable'));
    await flowing([live], 'the stream continues');
    await system.node('a').startDispatcher();
    assert.deepEqual(await stored, numbers(999, 2));
    await until(() => got.size === 1000, 'all messages have arrived', LIMIT);
    assert.deepEqual([[...got], live.accepted, staleOf([live])], [numbers(1000), 1, 0]);
  },
);

test(
  'clients without protocol features also recover after the home node restarts',
  requires('nats-server'),
  async (t) => {
    await using system = await twoNodes();
    const got = new Set<string>();
    const publisher = new MinimalPublisher(41);
    const consumer = new MinimalConsumer(41, 'g', (body) => got.add(body) && BASE.ACK);
    for (const client of [publisher, consumer]) {
      client.start(system.node('b').address);
      t.after(() => client.close());
    }
    publisher.publish('1');
    await until(() => got.size === 1, 'the consumer is served', LIMIT);
    await system.node('a').dispatcher.kill();
    for (const number of numbers(99, 2)) publisher.publish(`${number}`);
    await system.node('a').startDispatcher();
    await until(() => got.size === 100 && publisher.stored.size === 100, 'all messages have arrived', LIMIT);
    assert.deepEqual(
      numbers(100).map((number) => publisher.stored.get(`${number}`)),
      numbers(100),
    );
  },
);

test(
  'a stopping node lets its consumers acknowledge messages from a remote queue',
  requires('nats-server'),
  async () => {
    await using system = await twoNodes({ drain: '60s' });
    const b = system.node('b');
    await (await b.publisher()).publishMany(41, bodies(2));
    const got: QueueMessage[] = [];
    (await b.client()).consume(41, { group: 'g', ack: 'manual', window: 1 }, (message) => void got.push(message));
    await until(() => got.length === 1, 'the consumer has received a message');
    b.dispatcher.signal('SIGTERM');
    const isRefused = () =>
      b.client({ timeoutMs: 500 }).then(
        () => false,
        ({ message }) => /shutting down/.test(message),
      );
    await until(isRefused, 'the node rejects new clients');
    await got[0]!.ack();
    assert.deepEqual([await b.dispatcher.ended(), got.length], [{ code: 0, signal: null }, 1]);
  },
);

test(
  'a live service is recorded exactly once, whichever nodes own or subscribe to the stream',
  requires('nats-server'),
  async () => {
    const services = [queue(41), { code: 2, record: { queue: 41, params: ['kept'] } }];
    await using system = await ProcessCluster.start({
      cluster: { home: 'a' },
      more: { services, dataDirectory: 'data' },
    });
    const provider = await system.node('b').provider({ 2: {} });
    await (await system.node('c').client()).subscribe(2, { params: 'asked' }, () => {}).accepted();
    await until(async () => (await provider.counts()).active === 2, 'the provider has both subscriptions');
    assert.equal(await provider.call('respond', 2, 50), 100);
    const got: string[] = [];
    (await system.node('c').client()).consume(41, { group: 'g' }, (message) =>
      got.push(`${message.attrs.originParams} ${message.text()}`),
    );
    await until(() => new Set(got).size === 100, 'all responses are recorded');
    assert.equal((await system.node('a').list<{ last: number }>('queues'))[0]!.last, 100);
  },
);
