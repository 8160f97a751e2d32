import assert from 'node:assert/strict';
import { test } from 'node:test';
import { BrokerOperator } from '../../../../../dispatcher/dist/amqp/broker/operator.js';
import type { FieldValue } from '../../../../../dispatcher/dist/amqp/codec/table.js';
import { int, MemoryAmqpBroker, nack, type Received, table, text } from '../../../support/memory-amqp-broker.js';
import { namedToken, SecuredDaemon } from '../../access/secured-daemon.js';

const quorum = (more: Record<string, FieldValue> = {}) => ({
  durable: true,
  args: table({ 'x-queue-type': text('quorum'), ...more }),
});
const toDead = { 'x-dead-letter-exchange': text(''), 'x-dead-letter-routing-key': text('dead') };
const atLeastOnce = {
  'x-dead-letter-exchange': text('amq.direct'),
  'x-dead-letter-strategy': text('at-least-once'),
  'x-overflow': text('reject-publish'),
};
const header = (message: Received | undefined, name: string) => message?.properties.headers?.get(name)?.value;

test('a quorum queue must be durable, shared and named, and accepts only the arguments of its type', async () => {
  const world = await MemoryAmqpBroker.start();
  const one = world.connect();
  const invalid = [
    { ...quorum(), durable: false },
    { ...quorum(), exclusive: true },
    { ...quorum(), autoDelete: true },
    { ...quorum(), name: '' },
    quorum({ 'x-max-priority': int(5) }),
    quorum({ 'x-queue-mode': text('lazy') }),
    quorum({ 'x-max-age': text('1D') }),
    quorum({ 'x-dead-letter-strategy': text('twice') }),
  ];
  for (const terms of invalid) await assert.rejects(one.queue('q', terms), { code: 406 });
  const valid = quorum({ 'x-delivery-limit': int(2), 'x-quorum-initial-group-size': int(3) });
  await one.queue('q', valid);
  await world.crash();
  await world.connect().queue('q', valid);
  for (const other of [{ durable: true }, quorum()])
    await assert.rejects(world.connect().queue('q', other), /inequivalent/);
});

test('a cluster without replicated queues rejects quorum queues and names the remedy', async () => {
  const world = await MemoryAmqpBroker.start({ lacksReplicas: true });
  await assert.rejects(world.connect().queue('q', quorum()), { code: 406, message: /"cluster\.home"/ });
});

test('the management API reports quorum queues, and truthful feature flags', async (t) => {
  const access = { roles: { admin: { amqp: 'all', admin: ['view', 'queues'] } }, tokens: [namedToken('admin')] };
  const daemon = await SecuredDaemon.start(t, [], { access });
  const get = async (path: string) => JSON.parse((await daemon.manage('admin', 'GET', path)).text);
  await daemon.manage('admin', 'PUT', 'queues/%2F/q', { durable: true, arguments: { 'x-queue-type': 'quorum' } });
  const { type, members } = await get('queues/%2F/q');
  assert.deepEqual([type, members.length], ['quorum', 1]);
  const flags = (await get('feature-flags')).map(({ name, state }: Record<string, string>) => `${name} ${state}`);
  assert.ok(flags.includes('quorum_queue enabled') && flags.includes('stream_queue disabled'), flags.join());
});

test('requeues, closed channels and crashes count toward the delivery limit and x-delivery-count', async () => {
  const world = await MemoryAmqpBroker.start();
  let one = world.connect();
  await one.queue('dead', { durable: true });
  await one.queue('q', quorum({ 'x-delivery-limit': int(3), ...toDead }));
  one.send('', 'q', 'poison', { headers: table({ own: int(7) }), type: 'job' });
  await one.fill('q');
  const deliveries: Received[] = [(await one.get('q'))!];
  nack(true, deliveries[0]!);
  deliveries.push(...(await one.consume('q')).take());
  one.close();
  deliveries.push(...(await world.connect().consume('q')).take());
  await world.advance(1000);
  await world.crash();
  one = world.connect();
  deliveries.push((await one.get('q'))!);
  nack(true, deliveries[3]!);
  await world.settle();
  assert.deepEqual(
    deliveries.map((each) => header(each, 'x-delivery-count')),
    [undefined, 1, 2, 3],
  );
  assert.deepEqual(
    [header(deliveries[3], 'own'), deliveries[3]!.properties.type, deliveries[3]!.body],
    [7, 'job', 'poison'],
  );
  assert.deepEqual([one.count('q'), header(await one.get('dead'), 'x-first-death-reason')], [0, 'delivery_limit']);
});

test('the lowest delivery limit of the argument and the policies applies, and only to quorum queues', async () => {
  const world = await MemoryAmqpBroker.start();
  const one = world.connect();
  await one.queue('unlimited', quorum({ 'x-delivery-limit': int(-1) }));
  await one.queue('strict', quorum({ 'x-delivery-limit': int(0) }));
  await one.queue('classic', { durable: true });
  const operator = new BrokerOperator(world.broker, '1.0.0');
  const policy = { vhost: '/', name: 'p', pattern: '', applyTo: 'all', priority: 0, byOperator: false };
  const deliveries = async (queue: string) => {
    await one.fill(queue, 'poison');
    let count = 0;
    for (let got = await one.get(queue); got !== undefined; got = await one.get(queue)) nack(++count < 30, got);
    return count;
  };
  assert.equal(await deliveries('unlimited'), 30);
  await world.done(operator.setPolicy({ ...policy, definition: { 'delivery-limit': 2 } }));
  await world.done(operator.setPolicy({ ...policy, byOperator: true, definition: { 'delivery-limit': -1 } }));
  assert.deepEqual(
    [await deliveries('unlimited'), await deliveries('strict'), await deliveries('classic')],
    [3, 1, 30],
  );
  await world.done(operator.setPolicy({ ...policy, applyTo: 'classic_queues', definition: { 'delivery-limit': 2 } }));
  assert.equal(await deliveries('unlimited'), 30);
});

test('an at-least-once dead letter waits for a missing destination, without holding up other dead letters', async () => {
  const world = await MemoryAmqpBroker.start();
  const one = world.connect();
  await one.queue('q', quorum(atLeastOnce));
  for (const name of ['early', 'late']) await one.queue(name, { durable: true });
  for (const key of ['a', 'b']) await one.bind('amq.topic', 'q', key);
  await one.bind('amq.direct', 'early', 'b');
  for (const key of ['a', 'a', 'b']) one.send('amq.topic', key, key);
  await one.fill('q');
  const consumer = await one.consume('q');
  nack(false, ...consumer.take());
  await world.settle();
  assert.equal(await one.drain('early'), 'b');
  await world.advance(5000);
  await one.bind('amq.direct', 'late', 'a');
  await world.advance(1000);
  assert.deepEqual([await one.drain('late'), consumer.bodies], ['a a', '']);
});

test('an at-least-once dead letter reaches each destination once while one of them is full', async () => {
  const world = await MemoryAmqpBroker.start();
  const one = world.connect();
  await one.queue('q', quorum({ ...atLeastOnce, 'x-message-ttl': int(10) }));
  await one.queue('roomy', { durable: true });
  await one.queue('full', {
    durable: true,
    args: table({ 'x-max-length': int(1), 'x-overflow': text('reject-publish') }),
  });
  for (const name of ['roomy', 'full']) await one.bind('amq.direct', name, 'q');
  await one.fill('full', 'old');
  await one.fill('q', 'dead');
  await world.advance(5000);
  assert.deepEqual([await one.drain('roomy'), await one.drain('full')], ['dead', 'old']);
  await world.advance(1000);
  assert.deepEqual([await one.drain('roomy'), await one.drain('full')], ['', 'dead']);
});

test('an at-least-once dead letter without a destination survives a crash', async () => {
  const world = await MemoryAmqpBroker.start();
  await world.connect().queue('q', quorum({ ...atLeastOnce, 'x-message-ttl': int(10) }));
  await world.connect().fill('q', 'dead');
  await world.advance(5000);
  await world.crash();
  const one = world.connect();
  await one.queue('late', { durable: true });
  await one.bind('amq.direct', 'late', 'q');
  await world.advance(1000);
  assert.equal(await one.drain('late'), 'dead');
});
