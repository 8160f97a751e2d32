import assert from 'node:assert/strict';
import { test } from 'node:test';
import { BrokerOperator } from '../../../../../dispatcher/dist/amqp/broker/operator.js';
import { int, MemoryAmqpBroker, table } from '../../../support/memory-amqp-broker.js';

/** Definitions in the export format of RabbitMQ 3.10. */
const exported = {
  rabbit_version: '3.10.8',
  rabbitmq_version: '3.10.8',
  product_name: 'RabbitMQ',
  product_version: '3.10.8',
  users: [
    { name: 'guest', password_hash: 'x', hashing_algorithm: 'rabbit_password_hashing_sha256', tags: [], limits: {} },
  ],
  vhosts: [{ name: '/' }, { name: 'staging' }],
  permissions: [{ user: 'guest', vhost: '/', configure: '.*', write: '.*', read: '.*' }],
  topic_permissions: [],
  parameters: [],
  global_parameters: [{ name: 'internal_cluster_id', value: 'rabbitmq-cluster-id-1' }],
  policies: [
    { vhost: '/', name: 'ha', pattern: '^ha', 'apply-to': 'all', definition: { 'ha-mode': 'all' }, priority: 0 },
  ],
  queues: [
    { name: 'jobs', vhost: '/', durable: true, auto_delete: false, arguments: { 'x-max-length': 5 } },
    { name: 'safe', vhost: '/', durable: true, auto_delete: false, arguments: { 'x-queue-type': 'stream' } },
    { name: 'jobs', vhost: 'staging', durable: true, auto_delete: false, arguments: {} },
  ],
  exchanges: [
    {
      name: 'orders',
      vhost: '/',
      type: 'headers',
      durable: true,
      auto_delete: false,
      internal: false,
      arguments: { 'alternate-exchange': 'rest' },
    },
    {
      name: 'later',
      vhost: '/',
      type: 'x-delayed-message',
      durable: true,
      auto_delete: false,
      internal: false,
      arguments: {},
    },
  ],
  bindings: [
    {
      source: 'orders',
      vhost: '/',
      destination: 'jobs',
      destination_type: 'queue',
      routing_key: '',
      arguments: { 'x-match': 'any', size: 5, nothing: null, list: [1, 'a'] },
    },
    { source: 'orders', vhost: '/', destination: 'safe', destination_type: 'queue', routing_key: '', arguments: {} },
  ],
};

test('imports RabbitMQ definitions and reports the skipped entries', async () => {
  const world = await MemoryAmqpBroker.start();
  const operator = new BrokerOperator(world.broker, '1.0.0');
  const report = (await world.done(operator.takeDefinitions(exported, '/'))) as {
    taken: object;
    left: readonly string[];
  };
  assert.deepEqual(report.taken, { vhosts: 2, exchanges: 1, queues: 2, bindings: 1, policies: 0 });
  const named = [
    'policy "ha": ha-mode is not supported',
    'exchange "later"',
    'queue "safe"',
    'binding from "orders" to "safe"',
    'user "guest"',
  ];
  assert.deepEqual(
    report.left.map((line) => named.find((name) => line.startsWith(name)) ?? line.replace(/:.*/, '')),
    [...named, 'permission of "guest"'],
  );
  await world.crash();

  const one = world.connect();
  await one.queue('jobs', { durable: true, args: table({ 'x-max-length': int(5) }) });
  one.send('orders', '', 'small', { headers: table({ size: int(4) }) });
  one.send('orders', '', 'right', { headers: table({ size: int(5) }) });
  one.channel.flush();
  await world.settle();
  assert.equal(await one.drain('jobs'), 'right');

  // The export must import cleanly into an empty broker.
  const again = await world.done(new BrokerOperator(world.broker, '1.0.0').definitions());
  const other = await MemoryAmqpBroker.start();
  const second = await other.done(new BrokerOperator(other.broker, '1.0.0').takeDefinitions(again, '/'));
  assert.deepEqual(second, { taken: { vhosts: 2, exchanges: 1, queues: 2, bindings: 1, policies: 0 }, left: [] });
  assert.equal(await other.done(new BrokerOperator(other.broker, '1.0.0').definitions()), again);
});

test('imports a single-vhost export into the requested virtual host, and rejects malformed definitions', async () => {
  const world = await MemoryAmqpBroker.start();
  world.broker.addVhost('mine');
  const operator = new BrokerOperator(world.broker, '1.0.0');
  const take = (definitions: unknown) => world.done(operator.takeDefinitions(definitions, 'mine'));
  await take({ queues: [{ name: 'q', durable: true, auto_delete: false, arguments: [] }] });
  world.connect({ vhost: 'mine' }).channel.checkQueue('q');
  for (const wrong of [null, [], 'text', { queues: {} }, { exchanges: [1] }]) {
    await assert.rejects(take(wrong), { code: 'OPTION_INVALID' }, JSON.stringify(wrong));
  }
  const report = (await take({ queues: [{}, { name: 5 }, { name: 'a', arguments: 'b' }] })) as {
    left: readonly string[];
  };
  assert.equal(report.left.length, 3);
});

test('an operator can list and change exchanges and bindings', async () => {
  const world = await MemoryAmqpBroker.start();
  const operator = new BrokerOperator(world.broker, '1.0.0');
  await world.connect().queue('jobs', { durable: true });
  const flags = { durable: true, autoDelete: false, internal: false, arguments: {} };
  await world.done(operator.declareExchange({ vhost: '/', name: 'x', type: 'topic', ...flags }));
  const binding = { vhost: '/', source: 'x', destination: 'jobs', to: 'queue', key: 'a.#', arguments: { n: 1 } };
  await world.done(operator.bind(binding));
  const found = [...operator.bindings()].map((row) => ({ ...row, arguments: { ...row.arguments } }));
  assert.deepEqual(found, [{ ...binding, durable: true }]);
  assert.deepEqual([...operator.vhosts()], [{ name: '/', connections: 1, exchanges: 7, queues: 1, bindings: 1 }]);
  const shown = [...operator.exchanges()].find(({ name }) => name === 'x');
  assert.deepEqual(
    { ...shown, arguments: { ...shown?.arguments } },
    { vhost: '/', name: 'x', type: 'topic', ...flags, bindings: 1 },
  );
  assert.deepEqual(
    [await world.done(operator.unbind(binding)), await world.done(operator.unbind(binding))],
    [true, false],
  );
  assert.equal(await world.done(operator.deleteExchange('/', 'x')), true);
  assert.equal(await world.done(operator.deleteExchange('/', 'x')), false);
  await assert.rejects(world.done(operator.deleteExchange('/', 'amq.topic')), { code: 'OPTION_INVALID' });
  await assert.rejects(world.done(operator.deleteExchange('none', 'x')), /no vhost 'none'/);
});
