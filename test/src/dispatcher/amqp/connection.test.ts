import assert from 'node:assert/strict';
import { test } from 'node:test';
import { nodeContext } from '@trunkline/proto/internal/connect';
import { ANYBODY } from '../../../../dispatcher/dist/access/access.js';
import type { MethodArguments } from '../../../../dispatcher/dist/amqp/codec/methods.js';
import type { AmqpSettings } from '../../../../dispatcher/dist/amqp/connection/connection-settings.js';
import { AmqpTestServer } from '../../support/amqp-test-server.js';
import { MemoryRuntime } from '../../support/memory-link.js';
import { until } from '../../support/wait.js';
import { encodeTable } from './encode-table.js';
import { frame, HEADER, method, publish, RawClient, text } from './raw-client.js';

const TUNE = { channelMax: 2047, frameMax: 131_072, heartbeat: 0 };

test('replies to an unsupported protocol header with the supported header', async (context) => {
  const server = await AmqpTestServer.open(context);
  for (const header of ['AMQP\0\x01\0\0', 'GET / HTTP/1.1\r\n\r\n']) {
    const client = await RawClient.connect(server.port);
    client.send(Buffer.from(header));
    await client.end();
    assert.deepEqual(client.remainder, HEADER);
  }
});

test('accepts the protocol headers of AMQP 0-9 and 0-8', async (context) => {
  const server = await AmqpTestServer.open(context);
  for (const version of [
    [1, 1, 0, 9],
    [1, 1, 8, 0],
  ]) {
    const client = await RawClient.connect(server.port);
    client.send(Buffer.from([...HEADER.subarray(0, 4), ...version]));
    await client.expect('connection.start');
    client.socket.destroy();
  }
});

test('advertises the mechanisms, product and capabilities that clients expect', async (context) => {
  const server = await AmqpTestServer.open(context);
  const client = await RawClient.connect(server.port);
  client.send(HEADER);
  const { serverProperties, mechanisms } = await client.expect('connection.start');
  assert.equal(mechanisms, 'PLAIN AMQPLAIN');
  assert.equal(serverProperties.get('product')?.value, 'RabbitMQ');
  const { value } = serverProperties.get('capabilities')!;
  assert.equal((value as ReadonlyMap<string, object>).size, 9);
  client.socket.destroy();
});

test('accepts an AMQPLAIN response, which is a table without a length prefix', async (context) => {
  const server = await AmqpTestServer.open(context);
  const client = await RawClient.connect(server.port);
  client.send(HEADER);
  await client.expect('connection.start');
  const response = encodeTable(
    new Map([
      ['LOGIN', text('guest')],
      ['PASSWORD', text('guest')],
    ]),
  );
  client.send(
    method(0, 'connection.start-ok', {
      clientProperties: new Map(),
      mechanism: 'AMQPLAIN',
      response,
      locale: 'en_US',
    }),
  );
  assert.deepEqual({ ...(await client.expect('connection.tune')) }, { ...TUNE, heartbeat: 60, channel: 0 });
  client.socket.destroy();
});

test('rejects a wrong password with 403 if the client supports it, and otherwise closes the socket', async (context) => {
  const server = await AmqpTestServer.open(context);
  const told = await RawClient.connect(server.port);
  await told.login('guest', 'wrong', ['authentication_failure_close']);
  const { replyCode, replyText } = await told.expect('connection.close');
  assert.equal(replyCode, 403);
  assert.match(replyText, /^ACCESS_REFUSED - Login was refused using authentication mechanism PLAIN/);
  told.send(method(0, 'connection.close-ok', {}));
  await told.end();
  const silent = await RawClient.connect(server.port);
  await silent.login('guest', 'wrong');
  await silent.end();
  assert.deepEqual(silent.methods, []);
});

test('rejects out-of-range values in tune-ok with 530', async (context) => {
  const server = await AmqpTestServer.open(context);
  const wrong: [Partial<MethodArguments<'connection.tune-ok'>>, RegExp][] = [
    [{ channelMax: 0 }, /channel_max = 0 \(no limit\) is higher than the maximum allowed value \(2047\)/],
    [{ channelMax: 2048 }, /channel_max = 2048 is higher/],
    [{ frameMax: 0 }, /frame_max = 0 \(no limit\)/],
    [{ frameMax: 4095 }, /frame_max = 4095 is lower than the minimum allowed value \(4096\)/],
  ];
  for (const [choice, message] of wrong) {
    const client = await RawClient.connect(server.port);
    await client.login('guest', 'guest');
    await client.expect('connection.tune');
    client.send(method(0, 'connection.tune-ok', { ...TUNE, ...choice }));
    const { replyCode, replyText } = await client.expect('connection.close');
    assert.equal(replyCode, 530);
    assert.match(replyText, message);
    client.socket.destroy();
  }
});

test('rejects an unknown virtual host with 530', async (context) => {
  const server = await AmqpTestServer.open(context);
  const client = await RawClient.connect(server.port);
  await client.login('guest', 'guest');
  await client.expect('connection.tune');
  client.send(method(0, 'connection.tune-ok', TUNE), method(0, 'connection.open', { virtualHost: 'nowhere' }));
  assert.equal((await client.expect('connection.close')).replyCode, 530);
  client.socket.destroy();
});

test('closes the connection with the matching reply code on a protocol violation', async (context) => {
  const server = await AmqpTestServer.open(context);
  const declare = { queue: 'q', passive: true, durable: false, exclusive: false, autoDelete: false, noWait: false };
  const wrong: [string, number, Uint8Array][] = [
    ['a frame that is too long', 501, frame(3, 1, Buffer.alloc(131_073))],
    ['a frame with an invalid frame-end byte', 501, Buffer.from([8, 0, 0, 0, 0, 0, 0, 7])],
    ['a channel that was never open', 504, method(7, 'queue.declare', { ...declare, arguments: new Map() })],
    ['a channel that is open already', 504, method(1, 'channel.open', {})],
    ['a frame of an unknown type', 501, frame(0, 1, Buffer.alloc(1))],
    ['a queue name that is not UTF-8', 501, method(1, 'basic.get', { queue: '\udcff', noAck: true })],
    ['a body without a message', 505, frame(3, 1, Buffer.from('x'))],
    ['a content header without a preceding publish', 505, frame(2, 1, publish(1, 'q', '').subarray(30, 60))],
    ['a heartbeat on a channel', 505, frame(8, 1, Buffer.alloc(0))],
    ['a method that does not exist', 503, frame(1, 1, Buffer.from([0, 60, 0, 99, 0]))],
    ['recover without requeue', 540, method(1, 'basic.recover', { requeue: false })],
    ['immediate', 540, method(1, 'basic.publish', { exchange: '', routingKey: '', mandatory: false, immediate: true })],
    ['prefetch by size', 540, method(1, 'basic.qos', { prefetchSize: 1, prefetchCount: 0, global: false })],
  ];
  for (const [what, code, bytes] of wrong) {
    const client = await server.client(context);
    client.send(bytes);
    assert.equal((await client.expect('connection.close')).replyCode, code, what);
    // After the error, every method except `close-ok` is ignored.
    client.send(method(1, 'channel.open', {}), method(0, 'connection.close-ok', {}));
    await client.end();
    assert.deepEqual(client.methods, [], what);
  }
});

test('releases the broker connection after both a graceful close and a lost socket', async (context) => {
  const server = await AmqpTestServer.open(context);
  const polite = await server.client(context);
  polite.send(method(0, 'connection.close', { replyCode: 200, replyText: 'bye', classId: 0, methodId: 0 }));
  await polite.expect('connection.close-ok');
  await polite.end();
  const lost = await server.client(context);
  lost.socket.destroy();
  await until(() => server.listener.connections.size === 0, 'both connections are closed');
  assert.deepEqual(
    server.broker.connections.map(({ made }) => made.closed),
    [true, true],
  );
});

test('sends connection.blocked only to publishing clients that support it', async (context) => {
  const server = await AmqpTestServer.open(context);
  const [publisher, deaf] = [await server.client(context, ['connection.blocked']), await server.client(context)];
  const idle = await server.client(context, ['connection.blocked']);
  server.broker.blockedReason = 'the disk is full';
  for (const { port } of server.broker.connections) port.blocked('the disk is full');
  for (const client of [publisher, deaf]) client.send(publish(1, 'q', 'text'));
  assert.equal((await publisher.expect('connection.blocked')).reason, 'the disk is full');
  server.broker.blockedReason = undefined;
  for (const { port } of server.broker.connections) port.unblocked();
  await publisher.expect('connection.unblocked');
  for (const client of [deaf, idle]) {
    client.send(method(2, 'channel.open', {}));
    await client.expect('channel.open-ok');
  }
});

test('stops reading from a connection under backpressure', async (context) => {
  const server = await AmqpTestServer.open(context);
  const client = await server.client(context);
  server.broker.congested = true;
  client.send(publish(1, 'q', 'text'));
  await until(() => server.listener.reading === 0, 'the connection stops reading');
  client.send(method(2, 'channel.open', {}));
  server.broker.congested = false;
  for (const { port } of server.broker.connections) port.resume();
  await client.expect('channel.open-ok');
});

test('update-secret renews an expiring token, and is ignored for credentials that do not expire', async (context) => {
  const logIn: AmqpSettings['logIn'] = async ({ user, password }) =>
    password === 'wrong'
      ? undefined
      : { name: user, principal: { ...ANYBODY, by: 'signature', expires: Date.now() + 60_000 } };
  const [expiring, lasting] = [await AmqpTestServer.open(context, {}, { logIn }), await AmqpTestServer.open(context)];
  for (const server of [expiring, lasting]) {
    const client = await server.client(context);
    client.send(method(0, 'connection.update-secret', { newSecret: 'another', reason: 'time' }));
    await client.expect('connection.update-secret-ok');
    client.send(method(0, 'connection.update-secret', { newSecret: 'wrong', reason: 'time' }));
    if (server === lasting) await client.expect('connection.update-secret-ok');
    else assert.equal((await client.expect('connection.close')).replyCode, 530);
  }
});

test('sends heartbeats to an idle client, and disconnects it after two missed heartbeats', async (context) => {
  const server = await AmqpTestServer.open(context);
  const client = await RawClient.connect(server.port);
  await client.login('guest', 'guest');
  await client.expect('connection.tune');
  client.send(
    method(0, 'connection.tune-ok', { ...TUNE, heartbeat: 1 }),
    method(0, 'connection.open', { virtualHost: '/' }),
  );
  await client.expect('connection.open-ok');
  await until(() => client.frames.some(({ type }) => type === 8), 'a heartbeat arrives');
  await client.end();
});

test('does not count a pause of the dispatcher as missed heartbeats of a client', async (context) => {
  const world = new MemoryRuntime();
  const virtual = { ...nodeContext({ name: 'test' }), clock: world.clock, timers: world.timers };
  const server = await AmqpTestServer.open(context, {}, { context: virtual });
  const client = await RawClient.connect(server.port);
  context.after(() => client.socket.destroy());
  await client.login('guest', 'guest');
  await client.expect('connection.tune');
  client.send(
    method(0, 'connection.tune-ok', { ...TUNE, heartbeat: 1 }),
    method(0, 'connection.open', { virtualHost: '/' }),
  );
  await client.expect('connection.open-ok');
  const connected = () => server.listener.connections.size === 1;

  client.send(method(1, 'channel.open', {}));
  // After a pause, the event loop runs overdue timers before it reads from sockets.
  world.time += 60_000;
  world.timers.advance();
  await client.expect('channel.open-ok');

  await world.advance(2499);
  assert.ok(connected());
  await world.advance(1);
  await until(() => !connected(), 'the silent client is disconnected');
});

test('sends connection.close with 320 to every client on shutdown', async (context) => {
  const server = await AmqpTestServer.open(context);
  const client = await server.client(context);
  const closed = server.listener.close();
  assert.equal((await client.expect('connection.close')).replyCode, 320);
  client.send(method(0, 'connection.close-ok', {}));
  await closed;
  assert.equal(server.listener.connections.size, 0);
});
