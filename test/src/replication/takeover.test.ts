// The home of the replicated queues moves when it fails, is stopped or is cut off.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Provider } from '@trunkline/publisher';
import type { QueueMessage } from '@trunkline/subscriber';
import { adminFetch, guestLogin } from '../support/admin-token.js';
import { FaultyProxy } from '../support/faulty-proxy.js';
import { LIMIT } from '../support/process-cluster.js';
import { QUICK_RETRY } from '../support/quick-retry.js';
import { requires } from '../support/requirements.js';
import { bodies, type CopyRow, numbers, queue, ReplicatedCluster } from './replicated-cluster.js';

const PATIENT = { timeoutMs: 2 * LIMIT };

/** Publishes consecutive numbers, 20 at a time, until `stop` is called. `stop` resolves with their sequence numbers. */
function publishContinuously(publisher: Provider, code: number) {
  const sequences: number[] = [];
  let [sent, isStopped] = [0, false];
  const running = Promise.all(
    numbers(20).map(async () => {
      while (!isStopped) {
        const body = ++sent;
        sequences[body - 1] = await publisher.publish(code, body, PATIENT);
      }
    }),
  );
  running.catch(() => {});
  const stop = async () => {
    isStopped = true;
    await running;
    return sequences;
  };
  return { sequences, stop };
}

test('replicated queues move to another node', requires('nats-server'), async (t) => {
  const services = [
    { code: 1, record: { queue: 50, params: [{}] } },
    queue(41, { retry: QUICK_RETRY }),
    queue(42, { maxDeliveries: 1, deadLetter: 43 }),
    queue(43),
    ...numbers(8, 44).map((code) => queue(code)),
    queue(60, { storage: 'memory' }),
  ];
  await using system = await ReplicatedCluster.create({
    services,
    amqp: { address: '127.0.0.1:0' },
    http: '127.0.0.1:0',
  });
  await using toNats = await FaultyProxy.start(system.nats.url.replace('nats:', 'tcp:'));
  await system.start('a');
  await system.roles({ a: 'home' });
  await system.problem('a', /the replicated queues have no standby/);
  // Node d keeps no copy.
  const [b, c, d] = await Promise.all([
    system.start('b'),
    system.start('c', { nats: [toNats.address.replace('tcp:', 'nats:')] }),
    system.start('d'),
  ]);
  await system.roles({ a: 'home', b: 'standby', c: 'standby', d: '' });
  const [publisher, client] = [await d.publisher({ onWaiting() {} }), await d.client({ onWaiting() {} })];
  const flows = ({ sequences }: { sequences: number[] }) => {
    const before = sequences.length;
    return system.until(() => sequences.length > before + 100, 'publishes are confirmed');
  };

  await t.test('a standby takes over from a destroyed home with all queue and AMQP state', async () => {
    await publisher.publishMany(41, bodies(4));
    const once = await publisher.publish(41, 5, { id: 'once' });
    const held: QueueMessage[] = [];
    const first = client.consume(41, { group: 'g', ack: 'manual' }, (message) => void held.push(message));
    await system.until(() => held.length === 5, 'all messages are delivered');
    await held[1]!.nack({ delayMs: 3_600_000 });
    await Promise.all([held[0]!.ack(), held[3]!.ack()]);
    await first.close();
    await publisher.publish(42, 'poison');
    const failing = client.consume(42, { group: 'g', ack: 'manual' }, (message) => message.nack());
    await system.until(async () => (await system.depth('d', 43)) === 1, 'the message is a dead letter');
    await failing.close();
    await publisher.publish(43, 'twice');
    const audit = client.consume(43, { group: 'audit', ack: 'manual' }, (message) =>
      message.text() === 'twice' ? message.nack({ permanent: true }) : undefined,
    );
    await system.until(async () => (await system.depth('d', 10_000_000_043)) === 1, 'the failed message is kept');
    await audit.close();
    await client.queues.declare(70);
    const before = await system.amqp('c');
    await before.channel.assertExchange('orders', 'topic');
    await before.channel.assertQueue('billing', { arguments: { 'x-queue-type': 'quorum' } });
    await before.channel.bindQueue('billing', 'orders', 'order.*');
    before.channel.publish('orders', 'order.new', Buffer.from('before'), { persistent: true });
    await before.channel.waitForConfirms();
    // These clients use the next home, and a node that forwards to it.
    const loads = [publishContinuously(await b.publisher({ onWaiting() {} }), 44), publishContinuously(publisher, 45)];
    const received = new Set<number>();
    (await b.client({ onWaiting() {} })).consume(44, { group: 'g' }, ({ sequence }) => void received.add(sequence));
    for (const load of loads) await flows(load);

    await system.destroy('a');
    await system.roles({ b: 'home', c: 'standby', d: '' });

    for (const load of loads) {
      await flows(load);
      const sequences = await load.stop();
      assert.deepEqual(sequences, numbers(sequences.length), 'each message is stored once, in order');
    }
    await system.until(() => received.size === loads[0]!.sequences.length, 'the consumer has received everything');
    assert.equal(await publisher.publish(41, 'again', { id: 'once' }), once);
    await publisher.publish(41, 6);
    const got: unknown[] = [];
    client.consume(41, { group: 'g' }, (message) => void got.push(message.json()));
    await system.until(() => got.includes(6), 'the group continues');
    assert.deepEqual(got, [3, 5, 6]);
    assert.equal((await client.queues.peek(43))[0]!.text, 'poison');
    assert.equal((await client.queues.redrive(10_000_000_043)).redriven, 1);
    assert.equal(await publisher.publish(70, 'declared'), 1);
    await before.closed;
    for (const node of ['b', 'c', 'd']) {
      const { connection, channel } = await system.amqp(node);
      channel.publish('orders', 'order.new', Buffer.from(node), { persistent: true });
      await channel.waitForConfirms();
      await connection.close();
      const headers = { authorization: guestLogin(system.http(node)) };
      const get = async (path: string) => (await fetch(`${system.http(node)}/api/${path}`, { headers })).json();
      const { leader, members, online } = (await get('queues/%2F/billing')) as Record<string, unknown>;
      const names = ['trunkline@a', 'trunkline@b', 'trunkline@c'];
      assert.deepEqual({ leader, members, online }, { leader: names[1], members: names, online: names.slice(1) });
      assert.deepEqual(
        ((await get('nodes')) as { name: string; running: boolean }[]).map(({ name, running }) => [name, running]),
        names.map((name) => [name, name !== 'trunkline@a']),
      );
    }
    const { connection, channel } = await system.amqp('d');
    for (const body of ['before', 'b', 'c', 'd']) {
      const message = await channel.get('billing', { noAck: true });
      assert.equal(message && String(message.content), body);
    }
    await connection.close();
  });

  await t.test('the node list, the metrics and the problem list show the copies', async () => {
    await system.problem('d', /^node a is lost, and is missing as a standby/);
    const { items } = await d.query<{ items: { kind: string; node?: string }[] }>({ show: 'overview' });
    assert.equal(items.filter(({ kind, node }) => kind === 'node' && node === 'a').length, 1);
    const summary = async () => (await d.query<{ sentence: string }>({ show: 'overview' })).sentence;
    await system.until(async () => /; 1 node with problems$/.test(await summary()), 'node a counts once');
    const hasSize = async () =>
      (await d.list<CopyRow>('nodes')).some(({ node, logBytes, lag }) => node === 'c' && logBytes > 0 && lag === 0);
    await system.until(hasSize, 'the standby reports the size of the log');
    const metrics = await (await adminFetch(`${system.http('b')}/metrics`)).text();
    for (const line of [
      'home 1',
      'homes 1',
      'standbys 1',
      'lag_entries 0',
      'log_size_bytes [1-9]',
      'log_limit_bytes 67108864',
    ])
      assert.match(metrics, new RegExp(`^trunkline_replication_${line}`, 'm'));
  });

  await t.test('a stopping home hands over without an error or a redelivery', async () => {
    const addresses = [b.address, c.address];
    const errors: unknown[] = [];
    const loads = [
      publishContinuously(await c.publisher({ onWaiting() {} }, addresses), 46),
      publishContinuously(await c.publisher({ onWaiting() {} }), 47),
      publishContinuously(publisher, 48),
    ];
    const received = loads.map((): number[] => []);
    for (const [index, address] of [addresses, c.address, d.address].entries()) {
      (await d.client({ onWaiting() {} }, address)).consume(46 + index, { group: 'g', ack: 'manual' }, (message) => {
        received[index]!.push(message.sequence);
        message.ack().catch((error) => errors.push(error));
      });
    }
    for (const load of loads) await flows(load);
    await system.stop('b');
    assert.equal(b.logs('handed over the queues').length, 1);
    await system.roles({ c: 'home', d: '' });
    for (const [index, load] of loads.entries()) {
      await flows(load);
      const sequences = await load.stop();
      await system.until(async () => (await system.depth('d', 46 + index)) === 0, 'the queue is empty');
      assert.deepEqual([sequences, received[index]], [numbers(sequences.length), numbers(sequences.length)]);
    }
    assert.deepEqual(errors, []);
  });

  await t.test('a home that was cut off confirms nothing, and becomes a standby', async () => {
    await system.start('a');
    await system.roles({ a: 'standby', c: 'home', d: '' });
    const local = await c.publisher({ onWaiting() {} });
    const amqp = await system.amqp('c');
    await local.publishMany(60, bodies(1000));
    toNats.sever(true);
    let isConfirmed = false;
    const pending = local.publish(49, 'cut off', PATIENT).finally(() => {
      isConfirmed = true;
    });
    await system.roles({ a: 'home', d: '' });
    assert.equal(await publisher.publish(49, 'new home', PATIENT), 1);
    assert.equal(isConfirmed, false);
    toNats.sever(false);
    assert.equal(await pending, 2);
    await amqp.closed;
    await system.roles({ a: 'home', c: 'standby', d: '' });
    const { memory } = await c.query<{ memory: Record<string, number> }>({ show: 'status' });
    const { queues, publishing, cache, ids } = memory;
    assert.deepEqual([queues, publishing, cache, ids], [0, 0, 0, 0]);
    assert.equal(await system.depth('d', 60), 0);
  });

  await t.test('a node serves the queues for a second time after a reload as a standby', async () => {
    c.write({ ...c.configuration, services: [...services, queue(61)] });
    await c.query({ do: 'reload' });
    await system.stop('a');
    await system.roles({ c: 'home', d: '' });
    assert.equal(await publisher.publish(49, 'third', PATIENT), 3);
    assert.equal(await publisher.publish(61, 'added', PATIENT), 1);
    publisher.provide(1, (subscription) => {
      subscription.respond('recorded');
      return () => {};
    });
    await system.until(async () => (await system.depth('d', 50)) === 1, 'the new home records the stream');
    const { connection, channel } = await system.amqp('c');
    assert.equal((await channel.checkQueue('billing')).messageCount, 0);
    await connection.close();
  });
});
