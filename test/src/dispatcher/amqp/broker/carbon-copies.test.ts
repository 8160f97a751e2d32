import assert from 'node:assert/strict';
import { test } from 'node:test';
import { publishOne } from '../../../../../dispatcher/dist/amqp/broker/operator-publish.js';
import type { FieldValue } from '../../../../../dispatcher/dist/amqp/codec/table.js';
import { int, MemoryAmqpBroker, nack, table, text } from '../../../support/memory-amqp-broker.js';

const keys = (...names: string[]): FieldValue => ({ type: 'A', value: names.map(text) });

async function start(...queues: string[]) {
  const world = await MemoryAmqpBroker.start();
  const one = world.connect();
  for (const name of queues) await one.queue(name, { durable: true });
  return { world, one };
}

test('the alternate exchange gets a message only if none of its routing keys matches', async () => {
  const { one } = await start('sales', 'rest');
  await one.exchange('x', 'direct', {}, table({ 'alternate-exchange': text('amq.fanout') }));
  await one.bind('x', 'sales', 'sales');
  await one.bind('amq.fanout', 'rest');
  one.send('x', 'sales', 'a', { headers: table({ CC: keys('nobody') }) });
  one.send('x', 'nobody', 'b', { headers: table({ BCC: keys('sales') }) });
  one.send('x', 'nobody', 'c', { headers: table({ CC: keys('nothing') }) });
  assert.deepEqual([await one.drain('sales'), await one.drain('rest')], ['a b', 'c']);
});

test('each exchange in a chain matches against all routing keys', async () => {
  const { one } = await start('audit');
  await one.bindExchange('amq.direct', 'amq.topic', 'europe');
  await one.bind('amq.topic', 'audit', 'audit.*');
  one.send('amq.direct', 'europe', 'a', { headers: table({ CC: { type: 'A', value: [int(1), text('audit.eu')] } }) });
  assert.equal(await one.drain('audit'), 'a');
});

test('a dead letter keeps its BCC keys across a restart and further dead-lettering, and never shows them', async () => {
  const { world, one } = await start('last');
  await one.queue('hidden', { durable: true, args: table({ 'x-dead-letter-exchange': text('amq.direct') }) });
  await one.queue('next', { durable: true, args: table({ 'x-dead-letter-exchange': text('amq.topic') }) });
  await one.bind('amq.direct', 'next', 'hidden');
  await one.bind('amq.topic', 'last', 'hidden');
  one.send('', 'shown', 'a', { headers: table({ BCC: keys('hidden') }) });
  await world.settle();
  await world.crash();
  const two = world.connect();
  for (const name of ['hidden', 'next']) {
    nack(false, (await two.get(name))!);
    await world.settle();
  }
  const dead = (await two.get('last'))!;
  assert.equal(dead.routingKey, 'shown');
  assert.equal(dead.properties.headers?.has('BCC'), false);
  assert.deepEqual(dead.properties.headers?.get('x-last-death-queue'), text('next'));
  assert.deepEqual(dead.properties.headers?.get('x-first-death-queue'), text('hidden'));
});

test('a message from the management API is routed by CC and BCC, and expires', async () => {
  const { world, one } = await start('a', 'b', 'c');
  const properties = { headers: table({ CC: keys('b'), BCC: keys('c') }), expiration: '100' };
  await world.done(publishOne(world.broker.vhosts.get('/')!, '', 'a', properties, new Uint8Array(0)));
  assert.deepEqual([...(await one.get('c'))!.properties.headers!.keys()], ['CC']);
  assert.equal(one.count('b'), 1);
  await world.advance(200);
  assert.equal(one.count('b'), 0);
});
