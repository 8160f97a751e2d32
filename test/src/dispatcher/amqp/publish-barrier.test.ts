import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { AmqpTestServer } from '../../support/amqp-test-server.js';
import { until } from '../../support/wait.js';
import { method, publish } from './raw-client.js';

const QUEUE = { passive: false, durable: false, exclusive: false, autoDelete: false, noWait: false };
const BYE = { replyCode: 200, replyText: 'bye', classId: 0, methodId: 0 };
const ack = (deliveryTag: number) => method(1, 'basic.ack', { deliveryTag, multiple: false });
const purge = method(1, 'queue.purge', { queue: 'out', noWait: false });

/** Starts a client that holds two deliveries from the queue `in`. The broker stores later publishes only on request. */
async function start(context: TestContext) {
  const server = await AmqpTestServer.open(context);
  const client = await server.client(context);
  for (const queue of ['in', 'out']) client.send(method(1, 'queue.declare', { ...QUEUE, queue, arguments: new Map() }));
  const get = method(1, 'basic.get', { queue: 'in', noAck: false });
  client.send(
    publish(1, 'in', 'one'),
    publish(1, 'in', 'two'),
    get,
    get,
    method(1, 'confirm.select', { noWait: false }),
  );
  await client.expect('confirm.select-ok');
  const { broker } = server;
  broker.slow = true;
  const { made, port } = broker.connections[0]!;
  let channels = 1;
  return {
    broker,
    client,
    connections: server.listener.connections,
    inFlight: broker.find('in').inFlight,
    store: () => made.channels[0]!.sendConfirms(),
    block() {
      broker.blockedReason = 'low on memory';
      port.blocked(broker.blockedReason);
    },
    /** Opens another channel, which proves that the broker has read all earlier frames. */
    async roundTrip() {
      client.send(method(++channels, 'channel.open', {}));
      await until(() => client.methods.includes('channel.open-ok'), 'the channel is open');
      assert.deepEqual(client.methods, ['channel.open-ok']);
      await client.expect('channel.open-ok');
    },
  };
}

test('an acknowledgement does not wait for earlier publishes', async (context) => {
  const { client, inFlight } = await start(context);
  client.send(publish(1, 'out', 'a'), ack(1), publish(1, 'out', 'b'), ack(2));
  await until(() => inFlight.size === 0, 'both messages are acknowledged');
});

test('a method waits for earlier publishes, and later frames wait behind it', async (context) => {
  const { broker, client, inFlight, store, roundTrip } = await start(context);
  client.send(publish(1, 'out', 'a'), purge, ack(1), publish(1, 'out', 'b'));
  await roundTrip();
  assert.equal(inFlight.size, 2);
  store();
  assert.equal((await client.expect('queue.purge-ok')).messageCount, 1);
  await until(() => inFlight.size === 1 && broker.find('out').ready.length === 1, 'the later frames take effect');
});

test('acknowledgements pass a waiting method while publishers are blocked', async (context) => {
  const { client, inFlight, block, roundTrip } = await start(context);
  client.send(publish(1, 'out', 'a'), purge, ack(1));
  await roundTrip();
  block();
  await until(() => inFlight.size === 1, 'the deferred acknowledgement takes effect');
  client.send(ack(2));
  await until(() => inFlight.size === 0, 'a new acknowledgement takes effect');
  await roundTrip();
});

test('a waiting basic.get takes no message after its client has disconnected', async (context) => {
  const { broker, client, connections, store, roundTrip } = await start(context);
  client.send(publish(1, 'out', 'a'), method(1, 'basic.get', { queue: 'out', noAck: true }));
  await roundTrip();
  client.socket.destroy();
  await until(() => [...connections].every(({ output }) => output.closed), 'the broker has seen the disconnect');
  store();
  await until(() => connections.size === 0, 'the connection has ended');
  assert.equal(broker.find('out').ready.length, 1);
});

test('acknowledgements never pass basic.recover', async (context) => {
  const { client, inFlight, block, roundTrip } = await start(context);
  block();
  client.send(publish(1, 'out', 'a'), method(1, 'basic.recover', { requeue: true }), ack(1));
  await roundTrip();
  assert.equal(inFlight.size, 2);
});

for (const [what, frame, reply] of [
  ['channel.close', method(1, 'channel.close', BYE), 'channel.close-ok'],
  ['a channel error', publish(1, 'key', 'b', 4000, 'missing'), 'channel.close'],
  ['connection.close', method(0, 'connection.close', BYE), 'connection.close-ok'],
] as const) {
  test(`earlier publishes are confirmed before ${what} takes effect`, async (context) => {
    const { broker, client, store } = await start(context);
    client.send(publish(1, 'out', 'a'), frame);
    await until(() => broker.find('out').ready.length === 1, 'the broker has read the frames');
    store();
    await until(() => client.methods.includes(reply), `${reply} arrives`);
    assert.deepEqual(client.methods, ['basic.ack', reply]);
  });
}

test('a connection closes without waiting for blocked publishes', async (context) => {
  const { client, block } = await start(context);
  block();
  client.send(publish(1, 'out', 'a'), method(0, 'connection.close', BYE));
  await client.expect('connection.close-ok');
});
