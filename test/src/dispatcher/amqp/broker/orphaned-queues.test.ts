import assert from 'node:assert/strict';
import { test } from 'node:test';
import { queueDefaults } from '@trunkline/dispatcher/internal';
import { MemoryAmqpBroker } from '../../../support/memory-amqp-broker.js';

const orders = { code: 500, name: 'orders', options: queueDefaults, amqp: { vhost: '/', name: 'orders' } };
type Configured = readonly (Omit<typeof orders, 'amqp'> & Partial<typeof orders>)[];

/** Starts a broker whose configured queue is bound to a durable, auto-delete exchange. */
async function start() {
  const world = await MemoryAmqpBroker.start();
  const reload = async (...queues: Configured) => {
    world.queues.queues.configure(queues);
    await world.settle();
  };
  const restart = async (...queues: Configured) => {
    world.broker.close();
    await world.queues.crash();
    world.queues.queues.configure(queues);
    world.open();
    await world.settle();
  };
  const send = async (body: string) => {
    const one = world.connect();
    one.send('shop', 'order.paid', body);
    one.channel.flush();
    await world.settle();
  };
  await reload(orders);
  await world.connect().exchange('shop', 'topic', { durable: true, autoDelete: true });
  await world.connect().bind('shop', 'orders', 'order.*');
  await send('before');
  return { world, reload, restart, send, drain: () => world.connect().drain('orders') };
}

for (const removal of ['reload', 'restart'] as const) {
  for (const restoration of ['reload', 'restart'] as const) {
    test(`a queue that a ${removal} orphans has its bindings after a ${restoration} restores it`, async () => {
      const shop = await start();
      await shop[removal]();
      await shop.send('meanwhile');
      await shop[restoration](orders);
      await shop.send('after');
      await shop.restart(orders);
      await shop.send('later');
      assert.equal(await shop.drain(), 'before after later');
      await shop.world.connect().exchange('shop', 'topic', { durable: true, autoDelete: true });
      await shop.world.connect().unbind('shop', 'orders', 'order.*');
      assert.equal(shop.world.broker.vhosts.get('/')!.exchanges.has('shop'), false);
    });
  }
}

test('a queue gets its bindings back after a reload has removed only its AMQP name', async () => {
  const { reload, send, drain } = await start();
  const { amqp: _, ...unnamed } = orders;
  await reload(unnamed);
  await reload(orders);
  await send('after');
  assert.equal(await drain(), 'before after');
});

test('a queue that a client declares with the name of an orphaned queue does not take its bindings', async () => {
  const { world, reload, restart, send, drain } = await start();
  await reload();
  await world.connect().queue('orders', { durable: true });
  await restart();
  await send('meanwhile');
  assert.equal(await drain(), '');
  await world.done(world.connect().channel.deleteQueue('orders', { ifUnused: false, ifEmpty: false }));
  await reload(orders);
  await send('after');
  assert.equal(await drain(), 'before after');
});

for (const deleted of ['queue', 'exchange']) {
  test(`deleting the ${deleted} deletes the bindings of an orphaned queue`, async () => {
    const { world, reload, restart } = await start();
    await reload();
    if (deleted === 'queue') await world.done(world.queues.queues.delete(orders.code));
    else await world.done(world.connect().channel.deleteExchange('shop', { ifUnused: false }));
    assert.equal(world.broker.vhosts.get('/')!.exchanges.has('shop'), false);
    await world.connect().exchange('shop', 'topic', { durable: true });
    await restart(orders);
    assert.equal(world.broker.vhosts.get('/')!.bindingCount, 0);
  });
}
