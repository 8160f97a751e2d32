import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type MemberPort, queueDefaults } from '@trunkline/dispatcher/internal';
import { MemoryAmqpBroker, nack } from '../../../support/memory-amqp-broker.js';

const port: MemberPort = { room: 0, maxMessage: 2 ** 30, deliver() {}, recall() {}, lost() {}, ended() {} };

async function start() {
  const world = await MemoryAmqpBroker.start();
  const one = world.connect();
  await one.queue('tasks', { durable: true });
  return { world, one, queue: world.queues.queues.named('/', 'tasks')!.queue };
}

test('the group of the AMQP consumers cannot be filtered or deleted', async () => {
  const { world, one, queue } = await start();
  assert.throws(() => queue.groupSet.join('amqp', 'x', 'earliest', port, { window: 1 }), { code: 'FILTER_INVALID' });
  await assert.rejects(world.queues.queues.deleteGroup(queue, 'amqp'), { code: 'OPTION_INVALID' });
  await one.fill('tasks', 'a', 'b');
  assert.equal(await one.drain('tasks'), 'a b');
});

test('a filter that an earlier release stored for the AMQP consumers is removed at startup', async () => {
  const { world, one, queue } = await start();
  queue.groups.get('amqp')!.setFilter(world.queues.queues.compile('x'));
  await one.fill('tasks', 'a', 'b');
  await world.crash();
  assert.equal(await world.connect().drain('tasks'), 'a b');
});

test('a native consumer that creates the group of the AMQP consumers cannot make it skip messages', async () => {
  const { world, one } = await start();
  const { queues } = world.queues;
  queues.configure([{ code: 500, name: 'orders', options: queueDefaults, amqp: { vhost: '/', name: 'orders' } }]);
  await one.fill('orders', 'a', 'b');
  const { groupSet } = queues.find(500)!;
  assert.throws(() => groupSet.join('amqp', 'x', 'earliest', port, { window: 1 }), { code: 'FILTER_INVALID' });
  groupSet.join('amqp', '', 'latest', port, { window: 1 }).leave();
  assert.equal(await one.drain('orders'), 'a b');
});

test('the first AMQP consumer of a shared queue gets a gap header if it has missed messages', async () => {
  for (const retain of [0, 60_000]) {
    const { world, one } = await start();
    const { queues } = world.queues;
    const options = { ...queueDefaults, retain };
    queues.configure([{ code: 500, name: 'orders', options, amqp: { vhost: '/', name: 'orders' } }]);
    const audit = queues.find(500)!.groupSet.ensure('audit', {});
    await one.fill('orders', 'a', 'b');
    audit.dropReady(2, 'purged');
    await world.settle();
    await one.fill('orders', 'c', 'd');
    const { body, properties } = (await one.get('orders', true))!;
    assert.deepEqual(
      [body, properties.headers?.has('x-trunkline-gap') === true],
      retain > 0 ? ['a', false] : ['c', true],
    );
    assert.equal(await one.drain('orders'), retain > 0 ? 'b c d' : 'd');
  }
});

test('a message that an AMQP client requeues is redelivered without backoff', async () => {
  const { world, one } = await start();
  await one.fill('tasks', 'a');
  const consumer = await one.consume('tasks');
  for (let attempt = 0; attempt < 20; attempt++) {
    const received = consumer.take();
    assert.equal(received.length, 1);
    nack(true, ...received);
    await world.settle();
  }
});
