import assert from 'node:assert/strict';
import { test } from 'node:test';
import { int, MemoryAmqpBroker, type TestChannel, table, text } from '../../../support/memory-amqp-broker.js';

const flags = { durable: false, exclusive: false, autoDelete: false, arguments: table() };
const used = { ifUnused: false, ifEmpty: false };

async function start(): Promise<{ world: MemoryAmqpBroker; one: TestChannel }> {
  const world = await MemoryAmqpBroker.start();
  return { world, one: world.connect() };
}

test('redeclaring a queue requires equal flags and equal values for the supported arguments', async () => {
  const { world, one } = await start();
  await one.queue('q', { args: table({ 'x-message-ttl': int(1000), 'x-mine': text('a') }) });
  const again = (more: object) => world.code(() => one.channel.declareQueue({ name: 'q', ...flags, ...more }));
  const long = { type: 'l', value: 1000 } as const;
  assert.equal(await again({ arguments: table({ 'x-message-ttl': long, 'x-mine': text('b') }) }), 0);
  assert.equal(await again({ arguments: table({ 'x-message-ttl': int(999) }) }), 406);
  assert.equal(await again({}), 406);
  const known = { arguments: table({ 'x-message-ttl': long }) };
  assert.equal(await again({ ...known, durable: true }), 406);
  assert.equal(await again({ ...known, autoDelete: true }), 406);
  assert.equal(await again({ ...known, exclusive: true }), 405);
  await assert.rejects(world.done(one.channel.declareQueue({ name: 'q', ...flags })), {
    message:
      "PRECONDITION_FAILED - inequivalent arg 'x-message-ttl' for queue 'q' in vhost '/': received none but current is the value '1000' of type 'signedint'",
  });
});

test('rejects invalid queue arguments', async () => {
  const { world, one } = await start();
  const rows = [
    { 'x-message-ttl': int(-1) },
    { 'x-message-ttl': text('1000') },
    { 'x-expires': int(0) },
    { 'x-max-length': int(-5) },
    { 'x-max-priority': int(256) },
    { 'x-overflow': text('explode') },
    { 'x-queue-type': text('stream') },
    { 'x-dead-letter-routing-key': text('without an exchange') },
    { 'x-dead-letter-exchange': int(1) },
  ];
  for (const args of rows) {
    const declared = () => one.channel.declareQueue({ name: 'q', ...flags, arguments: table(args) });
    assert.equal(await world.code(declared), 406, Object.keys(args)[0]);
  }
  assert.equal(await world.code(() => one.channel.checkQueue('q')), 404);
  await one.queue('q', { args: table({ 'x-queue-type': text('classic') }) });
  assert.equal(await one.queue('q'), 'q');
});

test('generates queue names, reserves the amq. prefix, strips line breaks and defaults to the last declared queue', async () => {
  const { world, one } = await start();
  assert.equal(await world.code(() => one.channel.checkQueue('')), 404);
  const name = await one.queue('');
  assert.match(name, /^amq\.gen-[\w-]{22}$/);
  assert.notEqual(await one.queue(''), name);
  assert.equal(await world.code(() => one.queue('amq.mine')), 403);
  assert.equal(await world.code(() => one.exchange('amq.mine', 'direct')), 403);
  assert.equal(await one.queue('with\r\nends'), 'withends');
  await one.exchange('x', 'direct');
  await one.bind('x', '');
  one.send('x', 'withends', 'by the short form');
  await one.fill('withends', 'second');
  assert.equal(one.count(''), 2);
});

test('validates exchange types and redeclarations, and protects predeclared and in-use exchanges', async () => {
  const { world, one } = await start();
  const other = world.connect();
  await one.exchange('x', 'topic', { durable: true });
  await other.exchange('x', 'topic', { durable: true });
  assert.equal(await world.code(() => one.exchange('x', 'direct', { durable: true })), 406);
  assert.equal(await world.code(() => one.exchange('x', 'topic')), 406);
  assert.equal(await world.code(() => one.exchange('y', 'x-random')), 406);
  assert.equal(await world.code(() => one.exchange('', 'direct')), 403);
  for (const name of ['amq.direct', 'amq.fanout', 'amq.topic', 'amq.headers', 'amq.match']) {
    one.channel.checkExchange(name);
    assert.equal(await world.code(() => one.channel.deleteExchange(name, { ifUnused: false })), 403);
  }
  await one.exchange('amq.topic', 'topic', { durable: true });
  assert.equal(await world.code(() => one.channel.checkExchange('y')), 404);
  await world.done(one.channel.deleteExchange('y', { ifUnused: false }));
  await one.queue('q');
  assert.equal(await world.code(() => one.bind('', 'q', 'k')), 403);
  await one.bind('x', 'q', '#');
  assert.equal(await world.code(() => one.channel.deleteExchange('x', { ifUnused: true })), 406);
  await one.unbind('x', 'q', '#');
  await world.done(one.channel.deleteExchange('x', { ifUnused: true }));
  assert.equal(await world.code(() => one.send('x', '', 'lost')), 404);
});

test('an internal exchange accepts messages only from other exchanges', async () => {
  const { world, one } = await start();
  await one.exchange('in', 'fanout', { internal: true });
  await one.exchange('x', 'fanout');
  await one.queue('q');
  await one.bindExchange('x', 'in');
  await one.bind('in', 'q');
  assert.equal(await world.code(() => one.send('in', '', 'no')), 403);
  one.send('x', '', 'yes');
  one.channel.flush();
  await world.settle();
  assert.equal(await one.drain('q'), 'yes');
});

test('binding requires an existing source and destination, and removing a missing binding succeeds', async () => {
  const { world, one } = await start();
  await one.exchange('x', 'direct');
  await one.queue('q');
  assert.equal(await world.code(() => one.bind('x', 'nothing', 'k')), 404);
  assert.equal(await world.code(() => one.bind('nothing', 'q', 'k')), 404);
  await one.unbind('x', 'nothing', 'k');
  await one.unbind('nothing', 'q', 'k');
  await one.unbind('x', 'q', 'k');
  assert.equal(await world.code(() => one.bind('amq.headers', 'q', '', table({ 'x-match': text('some') }))), 406);
});

test('an exclusive queue is locked to its connection and deleted with it', async () => {
  const { world, one } = await start();
  const other = world.connect();
  await one.queue('mine', { exclusive: true, durable: true });
  await one.queue('mine', { exclusive: true });
  const uses = [
    () => other.channel.checkQueue('mine'),
    () => other.queue('mine'),
    () => other.queue('mine', { exclusive: true }),
    () => other.consume('mine'),
    () => other.get('mine'),
    () => other.channel.purgeQueue('mine'),
    () => other.channel.deleteQueue('mine', used),
    () => other.bind('amq.direct', 'mine', 'k'),
  ];
  for (const use of uses) assert.equal(await world.code(use), 405, String(use));
  assert.equal(await world.code(() => one.queue('mine')), 405);
  await other.queue('ours');
  assert.equal(await world.code(() => one.queue('ours', { exclusive: true })), 405);
  // Any connection may publish to an exclusive queue.
  other.send('', 'mine', 'a reply');
  other.channel.flush();
  await world.settle();
  assert.equal(one.count('mine'), 1);
  await world.done(one.connection.close());
  assert.equal(await world.code(() => other.channel.checkQueue('mine')), 404);
  await other.queue('mine');
});

test('auto-delete removes a queue with its last consumer and cascades through exchanges that lose their last binding', async () => {
  const { world, one } = await start();
  await one.exchange('first', 'fanout', { autoDelete: true });
  await one.exchange('second', 'fanout', { autoDelete: true });
  await one.exchange('never bound', 'fanout', { autoDelete: true });
  await one.queue('q', { autoDelete: true });
  await one.bindExchange('first', 'second');
  await one.bind('second', 'q');
  assert.equal(await one.get('q'), undefined);
  const [a, b] = [await one.consume('q'), await world.connect().consume('q')];
  await world.done(a.handle.cancel());
  one.channel.checkQueue('q');
  await world.done(b.handle.cancel());
  assert.equal(await world.code(() => one.channel.checkQueue('q')), 404);
  assert.equal(await world.code(() => one.channel.checkExchange('second')), 404);
  assert.equal(await world.code(() => one.channel.checkExchange('first')), 404);
  one.channel.checkExchange('never bound');
});

test('auto-delete cascades through a chain of 20,000 exchanges', async () => {
  const { world, one } = await start();
  const host = world.broker.vhosts.get('/')!;
  const user = { name: '', connection: undefined };
  const terms = { type: 'fanout', durable: false, autoDelete: true, internal: false, arguments: table() };
  for (let at = 0; at < 20_000; at++) {
    host.declareExchange({ name: `${at}`, ...terms }, user);
    if (at === 0) continue;
    host.bind('exchange', { source: `${at - 1}`, destination: `${at}`, routingKey: '', arguments: table() }, user);
  }
  await world.done(one.channel.deleteExchange('19999', { ifUnused: false }));
  assert.equal(host.exchanges.size, 6);
  assert.equal(host.bindingCount, 0);
});

test('deleting a missing queue succeeds, and if-empty and if-unused are enforced', async () => {
  const { world, one } = await start();
  assert.equal(await world.done(one.channel.deleteQueue('nothing', used)), 0);
  await one.queue('q');
  await one.fill('q', 'a', 'b');
  assert.equal(await world.code(() => one.channel.deleteQueue('q', { ifUnused: false, ifEmpty: true })), 406);
  const consumer = await one.consume('q');
  assert.equal(await world.code(() => one.channel.deleteQueue('q', { ifUnused: true, ifEmpty: false })), 406);
  await world.done(one.channel.deleteQueue('q', used));
  assert.ok(consumer.cancelled);
  assert.equal(await world.code(() => one.channel.checkQueue('q')), 404);
});

test('an unused queue expires, and declaring, getting or consuming restarts the timeout', async () => {
  const { world, one } = await start();
  const args = table({ 'x-expires': int(1000) });
  await one.queue('q', { args });
  await one.fill('q', 'publishing is no use');
  await world.advance(900);
  await one.queue('q', { args });
  await world.advance(900);
  await one.get('q', true);
  await world.advance(900);
  const consumer = await one.consume('q');
  await world.advance(5000);
  await world.done(consumer.handle.cancel());
  await world.advance(900);
  one.channel.checkQueue('q');
  await world.advance(1100);
  assert.equal(await world.code(() => one.channel.checkQueue('q')), 404);
});

test('virtual hosts have separate namespaces and are deleted with their contents', async () => {
  const { world, one } = await start();
  const terms = { vhost: 'other' };
  assert.equal(await world.code(() => world.connect(terms)), 530);
  world.broker.addVhost('other');
  const other = world.connect(terms);
  await other.queue('q', { durable: true });
  await other.exchange('x', 'fanout', { durable: true });
  await other.bind('x', 'q');
  assert.equal(await world.code(() => one.channel.checkQueue('q')), 404);
  await one.queue('q');
  assert.equal(await world.code(() => world.broker.removeVhost('/')), 403);
  world.broker.removeVhost('other');
  assert.deepEqual(world.events, ['ended 320']);
  await world.done(world.broker.stored());
  assert.equal(await world.code(() => world.connect(terms)), 530);
  one.channel.checkQueue('q');
  await world.crash();
  assert.deepEqual([...world.broker.vhosts.keys()], ['/']);
  assert.equal(world.broker.vhosts.get('/')!.queues.size, 0);
});

test('enforces configure, write and read permissions by resource name', async () => {
  const { world, one } = await start();
  await one.queue('jobs');
  await one.exchange('logs', 'fanout');
  const rights = { configure: /^mine/, write: /^(mine|logs)/, read: /^(mine|jobs)/ };
  const user = world.connect({ user: 'ann', allows: (right, name) => rights[right].test(name) });
  await user.queue('mine');
  assert.equal(await world.code(() => user.queue('others')), 403);
  user.send('logs', '', 'may write');
  assert.equal(await world.code(() => user.send('', 'jobs', 'the default exchange is amq.default')), 403);
  await user.get('jobs');
  assert.equal(await world.code(() => user.channel.purgeQueue('jobs')), 0);
  assert.equal(await world.code(() => user.bind('logs', 'mine')), 403);
  assert.equal(await world.code(() => user.channel.deleteQueue('jobs', used)), 403);
  const dead = { args: table({ 'x-dead-letter-exchange': text('elsewhere') }) };
  assert.equal(await world.code(() => user.queue('mine too', dead)), 403);
  await assert.rejects(world.done(user.channel.deleteExchange('logs', { ifUnused: false })), {
    message: "ACCESS_REFUSED - configure access to exchange 'logs' in vhost '/' refused for user 'ann'",
  });
});

test('limits the number of virtual hosts, exchanges, queues, bindings and service codes', async () => {
  const limits = { vhosts: 2, exchanges: 8, queues: 2, bindings: 3 };
  const world = await MemoryAmqpBroker.start({ limits, codes: { from: 900_000, to: 900_002 } });
  const one = world.connect();
  await one.exchange('x', 'fanout');
  await one.exchange('y', 'fanout');
  assert.equal(await world.code(() => one.exchange('z', 'fanout')), 406);
  for (const name of ['a', 'b']) await one.queue(name);
  assert.equal(await world.code(() => one.queue('c')), 406);
  for (const key of ['1', '2', '3', '1']) await one.bind('x', 'a', key);
  assert.equal(await world.code(() => one.bind('x', 'a', '4')), 406);
  world.broker.addVhost('two');
  assert.equal(await world.code(() => world.broker.addVhost('three')), 406);
  const two = world.connect({ vhost: 'two' });
  await two.queue('a');
  await assert.rejects(two.queue('b'), /all service codes for queues are in use/);
  // Deleting a queue frees its service code.
  await world.done(one.channel.deleteQueue('a', used));
  await two.queue('b');
});

test('a passive declare renews x-expires', async () => {
  const world = await MemoryAmqpBroker.start();
  const one = world.connect();
  await one.queue('q', { args: table({ 'x-expires': int(1000) }) });
  for (let round = 0; round < 5; round++) {
    await world.advance(600);
    assert.equal(one.count('q'), 0);
  }
  await world.advance(1100);
  assert.equal(await world.code(() => one.count('q')), 404);
});

test('direct reply-to can be declared, and so can a reply address while its consumer exists', async () => {
  const world = await MemoryAmqpBroker.start();
  const [caller, server] = [world.connect(), world.connect()];
  const replyTo = 'amq.rabbitmq.reply-to';
  assert.deepEqual(caller.channel.checkQueue(replyTo), { name: replyTo, messages: 0, consumers: 1 });
  assert.equal(await caller.queue(replyTo), replyTo);
  await caller.consume(replyTo, { noAck: true });
  caller.send('', await server.queue('requests'), 'a', { replyTo });
  await world.settle();
  const name = (await server.get('requests'))!.properties.replyTo!;
  assert.deepEqual(server.channel.checkQueue(name), { name, messages: 0, consumers: 1 });
  caller.close();
  assert.equal(await world.code(() => server.channel.checkQueue(name)), 404);
});
