import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { NamePattern } from '../../../../../dispatcher/dist/amqp/broker/definitions/name-pattern.js';
import { BrokerOperator } from '../../../../../dispatcher/dist/amqp/broker/operator.js';
import { root } from '../../../docs/repository.js';
import { int, MemoryAmqpBroker, table } from '../../../support/memory-amqp-broker.js';

const terms = { vhost: '/', pattern: '^tasks', applyTo: 'all', priority: 0, byOperator: false };

async function start() {
  const world = await MemoryAmqpBroker.start();
  const operator = () => new BrokerOperator(world.broker, '1.0.0');
  const set = (name: string, definition: object, more: Partial<typeof terms> = {}) =>
    world.done(operator().setPolicy({ ...terms, name, definition, ...more }));
  return { world, operator, set };
}

test('a policy applies to existing and new queues, survives a restart, and can be changed or deleted', async () => {
  const { world, operator, set } = await start();
  const one = world.connect();
  for (const name of ['tasks.a', 'other']) {
    await one.queue(name, { durable: true });
    await one.fill(name, '1', '2', '3', '4');
  }
  await set('short', { 'max-length': 3 });
  await world.settle();
  assert.deepEqual([one.count('tasks.a'), one.count('other')], [3, 4]);

  await one.queue('tasks.b', { durable: true });
  await one.fill('tasks.b', '1', '2', '3', '4', '5');
  assert.equal(one.count('tasks.b'), 3);
  // A redeclaration does not need to repeat the arguments set by a policy.
  await one.queue('tasks.b', { durable: true });

  await world.crash();
  const two = world.connect();
  await two.fill('tasks.a', '5');
  assert.equal(await two.drain('tasks.a'), '3 4 5');

  await set('short', { 'max-length': 1 });
  await world.settle();
  assert.equal(two.count('tasks.b'), 1);
  assert.equal(await world.done(operator().deletePolicy('/', 'short', false)), true);
  assert.equal(await world.done(operator().deletePolicy('/', 'short', false)), false);
  await two.fill('tasks.b', '6', '7');
  assert.equal(two.count('tasks.b'), 3);
});

test('the highest-priority policy applies, and the lowest limit among queue, user policy and operator policy wins', async () => {
  const { world, set } = await start();
  const one = world.connect();
  await set('low', { 'max-length': 1 });
  await set('high', { 'max-length': 4 }, { priority: 7 });
  await one.queue('tasks.long');
  await one.queue('tasks.own', { args: table({ 'x-max-length': int(2) }) });
  for (const name of ['tasks.long', 'tasks.own']) await one.fill(name, '1', '2', '3', '4', '5', '6');
  assert.deepEqual([one.count('tasks.long'), one.count('tasks.own')], [4, 2]);
  await set('cap', { 'max-length': 3 }, { byOperator: true });
  await world.settle();
  assert.deepEqual([one.count('tasks.long'), one.count('tasks.own')], [3, 2]);
});

test('a policy can set dead-lettering, message TTL, queue expiry and overflow behaviour', async () => {
  const { world, set } = await start();
  const one = world.connect();
  await one.queue('dead');
  await one.queue('tasks.short');
  await one.fill('tasks.short', 'old');
  await set('ends', { 'message-ttl': 1000, 'dead-letter-exchange': '', 'dead-letter-routing-key': 'dead' });
  await one.fill('tasks.short', 'new');
  await world.advance(1500);
  assert.equal(await one.drain('dead'), 'old new');

  await set('ends', { 'max-length': 1, overflow: 'reject-publish' });
  one.send('', 'tasks.short', 'taken');
  one.channel.flush();
  await world.settle();
  one.send('', 'tasks.short', 'refused');
  one.channel.flush();
  await world.settle();
  assert.equal(one.refused.length, 1);

  await set('ends', { expires: 1000 });
  await world.advance(1500);
  assert.equal(await world.code(() => one.channel.checkQueue('tasks.short')), 404);
});

test('a policy sets the alternate exchange of an exchange', async () => {
  const { world, set, operator } = await start();
  const one = world.connect();
  await one.exchange('tasks', 'direct', { durable: true });
  await one.exchange('rest', 'fanout', { durable: true });
  await one.queue('unrouted', { durable: true });
  await one.bind('rest', 'unrouted');
  await set('rest', { 'alternate-exchange': 'rest' }, { applyTo: 'exchanges' });
  await world.crash();
  assert.deepEqual(operator().route('/', 'tasks', 'nobody', {}), ['unrouted']);
  await world.done(operator().deletePolicy('/', 'rest', false));
  assert.deepEqual(operator().route('/', 'tasks', 'nobody', {}), []);
});

test('rejects invalid policies, and supports a leading negative lookahead in patterns', async () => {
  const { set } = await start();
  for (const definition of [{}, { 'ha-mode': 'all' }, { 'max-length': -1 }, { expires: 0 }, { overflow: 'drop' }]) {
    await assert.rejects(set('wrong', definition), { code: 'OPTION_INVALID' }, JSON.stringify(definition));
  }
  await assert.rejects(set('wrong', { expires: 1 }, { pattern: '(' }), /invalid pattern/);
  await assert.rejects(set('wrong', { expires: 1 }, { applyTo: 'streams' }), /streams/);

  const others = new NamePattern('^(?!amq\\.)(?!tmp[).]).*s$');
  const fits = ['jobs', 'amqs', 'amq.jobs', 'tmp.s', 'tmps', 'job'].filter((name) => others.matches(name));
  assert.deepEqual(fits, ['jobs', 'amqs', 'tmps']);
  assert.throws(() => new NamePattern('^(?!a)b|c'), /invalid pattern/);
});

test('imports a real RabbitMQ 3.10 export and reports each skipped entry with its reason', async () => {
  const { world, operator } = await start();
  const text = await readFile(join(root, 'test', 'fixtures', 'rabbitmq-3.10.json'), 'utf8');
  const report = (await world.done(operator().takeDefinitions(text, '/'))) as { taken: object; left: string[] };
  assert.deepEqual(report.taken, { vhosts: 2, exchanges: 4, queues: 6, bindings: 6, policies: 4 });
  const left = report.left.join('\n');
  for (const part of [
    /policy "all", partially imported: ha-mode is not supported/,
    /user "worker"/,
    /permission of "worker".*"configure":"\^tasks"/,
    /parameter "limits".*vhost-limits/,
  ]) {
    assert.match(left, part);
  }
  // A message that matches no header binding goes to the alternate exchange.
  const paid = operator().route('/', 'orders', 'order.7.paid', {});
  assert.deepEqual(paid.toSorted(), ['failed', 'invoices', 'ledger', 'tasks.mail']);
  assert.deepEqual(operator().route('/', 'orders', 'order.7', { copies: 2 }).toSorted(), [
    'ledger',
    'tasks.mail',
    'tasks.print',
  ]);
  assert.deepEqual(operator().route('/', 'orders', 'nothing', { copies: 3 }), ['failed']);
});

test('completes an interrupted definitions import after a restart', async () => {
  const text = await readFile(join(root, 'test', 'fixtures', 'rabbitmq-3.10.json'), 'utf8');
  const world = await MemoryAmqpBroker.start();
  let completed = 2;
  // Parse the whole text, check the permissions, import and store only some entries, and then stall until the crash.
  const pace = async (items: Iterator<unknown>) => {
    if (completed-- > 0) while (items.next().done !== true);
    else {
      for (let count = 0; count < 12; count++) items.next();
      await world.broker.queues.committer.flushed();
      await new Promise(() => {});
    }
  };
  void new BrokerOperator(world.broker, '1.0.0', pace).takeDefinitions(text, '/');
  await world.settle();
  assert.ok(world.broker.vhosts.get('/')!.queues.size < 4);
  await world.crash();
  assert.deepEqual([...world.broker.vhosts.get('/')!.queues.keys()].length, 5);
  const whole = await world.done(new BrokerOperator(world.broker, '1.0.0').definitions());
  await world.crash();
  assert.equal(await world.done(new BrokerOperator(world.broker, '1.0.0').definitions()), whole);
});
