import assert from 'node:assert/strict';
import { test } from 'node:test';
import { encodeQueueTerms, queueTermsRecord } from '../../../../../dispatcher/dist/amqp/broker/definitions/records.js';
import { BrokerOperator } from '../../../../../dispatcher/dist/amqp/broker/operator.js';
import type { FieldValue } from '../../../../../dispatcher/dist/amqp/codec/table.js';
import { int, MemoryAmqpBroker, table, text } from '../../../support/memory-amqp-broker.js';

test('rejects the arguments of quorum queues and streams, and ignores unknown arguments', async () => {
  const world = await MemoryAmqpBroker.start();
  const one = world.connect();
  for (const name of ['x-delivery-limit', 'x-max-age', 'x-dead-letter-strategy', 'x-max-in-memory-length']) {
    assert.equal(await world.code(() => one.queue('q', { args: table({ [name]: int(3) }) })), 406, name);
  }
  await one.queue('q', { args: table({ 'x-unknown': int(3), 'x-message-ttl': int(10) }) });
  const asDouble = table({ 'x-message-ttl': { type: 'd', value: 10 } });
  assert.equal(await world.code(() => one.queue('q', { args: asDouble })), 406);
});

test('validates consumer arguments', async () => {
  const world = await MemoryAmqpBroker.start();
  const one = world.connect();
  await one.queue('q');
  const invalid: Record<string, FieldValue>[] = [
    { 'x-priority': { type: 'V', value: undefined } },
    { 'x-priority': { type: 'd', value: 1 } },
    { 'x-cancel-on-ha-failover': int(1) },
    { 'x-stream-offset': text('first') },
  ];
  for (const args of invalid) assert.equal(await world.code(() => one.consume('q', { arguments: table(args) })), 406);
});

test('arguments and routing keys that cannot be stored are rejected and leave nothing behind', async () => {
  const world = await MemoryAmqpBroker.start();
  const operator = new BrokerOperator(world.broker, '');
  let deep = {};
  for (let depth = 0; depth < 100_000; depth++) deep = { deep };
  const terms = { vhost: '/', name: 'n', durable: true, autoDelete: false };
  for (const args of [{ ['k'.repeat(300)]: 1 }, deep]) {
    await assert.rejects(operator.declareQueue({ ...terms, arguments: args }), { code: 'OPTION_INVALID' });
    const exchange = { ...terms, type: 'direct', internal: false, arguments: args };
    await assert.rejects(operator.declareExchange(exchange), { code: 'OPTION_INVALID' });
  }
  const one = world.connect();
  await one.queue('n', { durable: true });
  assert.equal(await world.code(() => one.bind('amq.fanout', 'n', 'é'.repeat(200))), 406);
  assert.equal(await world.code(() => one.channel.checkExchange('n')), 404);
  assert.deepEqual([...operator.bindings()], []);
});

test('restores queues whose stored arguments are invalid or missing, with their messages', async () => {
  const world = await MemoryAmqpBroker.start();
  const one = world.connect();
  const recordOf = (name: string) => queueTermsRecord(world.broker.queues.named('/', name)!.declaration.code);
  for (const name of ['invalid', 'missing']) {
    await one.queue(name, { durable: true });
    await one.fill(name, 'a');
  }
  const args = table({ 'x-delivery-limit': int(3) });
  const terms = { vhost: '/', name: 'invalid', autoDelete: false, args, levels: new Map() };
  world.broker.record(recordOf('invalid'), encodeQueueTerms(terms));
  world.broker.record(recordOf('missing'), null);
  await world.done(world.broker.stored());
  await world.crash();
  const two = world.connect();
  assert.equal(await two.drain(await two.queue('invalid', { durable: true, args })), 'a');
  assert.equal(await two.drain(await two.queue('missing', { durable: true })), 'a');
});

test('without a free service code, a queue is rejected and a new priority uses the next lower one', async () => {
  const world = await MemoryAmqpBroker.start({ codes: { from: 9000, to: 9001 } });
  const one = world.connect();
  await one.queue('q', { durable: true, args: table({ 'x-max-priority': int(9) }) });
  for (const priority of [0, 5, 3, 7]) one.send('', 'q', String(priority), { priority });
  assert.equal(await one.drain('q'), '5 7 0 3');
  assert.deepEqual(one.confirmed.toSorted(), [1, 2, 3, 4]);
  assert.equal(await world.code(() => one.queue('other', { exclusive: true })), 406);
  assert.deepEqual(
    [...world.broker.connections].map(({ owned }) => owned.size),
    [0],
  );
});

test('rejects an unknown exchange type with the text that RabbitMQ uses', async () => {
  const world = await MemoryAmqpBroker.start();
  const one = world.connect();
  await assert.rejects(one.exchange('x', 'none'), /invalid exchange type 'none'/);
  await assert.rejects(one.exchange('x', 'x-delayed-message'), /unknown exchange type 'x-delayed-message'/);
});
