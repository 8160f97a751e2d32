// A connection leaves a NATS server that has stopped reading, however much data waits for that server.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { type TestContext, test } from 'node:test';
import { silentLog } from '@trunkline/proto/internal';
import { NatsConnection } from '../../../dispatcher/dist/cluster/nats/connection.js';
import { FaultyProxy } from '../support/faulty-proxy.js';
import { NatsServer } from '../support/nats-server.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';

/** Connects through one of two proxies, freezes that one, and sends more than the socket's buffers hold. */
async function stall(t: TestContext, lease: number) {
  const server = await NatsServer.start();
  const proxies = [await FaultyProxy.start(server.url), await FaultyProxy.start(server.url)];
  const servers = proxies.map(({ address }) => address.replace('tcp:', 'nats:'));
  const connection = new NatsConnection({ servers, lease }, 'test', 'a', silentLog);
  t.after(async () => {
    await connection.close();
    for (const each of [...proxies, server]) await each[Symbol.asyncDispose]();
  });
  const visited: string[] = [];
  let received = 0;
  connection.subscribe('echo', () => received++);
  await until(() => connection.client !== undefined, 'the connection is up');
  connection.addUser({ connected: (client) => void visited.push(client.getServer()), disconnected() {} });
  for (const proxy of proxies) proxy.freeze();
  const data = new Uint8Array(2 ** 19);
  for (let index = 0; index < 64; index++) connection.publish('filler', data);
  const assertMoves = async () => {
    await until(() => visited.length > 1, 'the connection is up again');
    assert.notEqual(visited[1], visited[0]);
    await until(() => connection.publish('echo', new Uint8Array(1)) && received > 0, 'the subscription is restored');
  };
  return { connection, assertMoves };
}

test('moves to the next server after unanswered pings with a full send buffer', requires('nats-server'), async (t) => {
  const { assertMoves } = await stall(t, 3000);
  await assertMoves();
});

test('changes the server on request with a full send buffer', requires('nats-server'), async (t) => {
  const { connection, assertMoves } = await stall(t, 600_000);
  connection.changeServer('test');
  await assertMoves();
});

test('closes with a full send buffer', requires('nats-server'), async (t) => {
  const { connection } = await stall(t, 600_000);
  await connection.close();
  assert.equal(connection.client, undefined);
});

test('changes the server on request behind a single URL', requires('nats-server'), async (t) => {
  await using server = await NatsServer.start();
  await using balancer = await FaultyProxy.start(server.url);
  const servers = [balancer.address.replace('tcp:', 'nats:')];
  const connection = new NatsConnection({ servers, lease: 600_000 }, 'test', 'a', silentLog);
  t.after(() => connection.close());
  await until(() => connection.client !== undefined, 'the connection is up');
  connection.changeServer('test');
  await until(() => balancer.connections === 2 && connection.client !== undefined, 'a second connection is up');
});

test('closes while servers that refuse its password keep announcing each other', async (t) => {
  const hosts: string[] = [];
  let refusals = 0;
  for (let count = 0; count < 3; count++) {
    const server = createServer((socket) => {
      const info = { version: '2.15.0', proto: 1, max_payload: 1024, auth_required: true, connect_urls: hosts };
      socket.on('error', () => {}).write(`INFO ${JSON.stringify(info)}\r\n`);
      socket.once('data', () => socket.end("-ERR 'Authorization Violation'\r\n", () => refusals++));
    }).listen(0, '127.0.0.1');
    t.after(() => void server.close());
    await once(server, 'listening');
    hosts.push(`127.0.0.1:${(server.address() as AddressInfo).port}`);
  }
  const servers = hosts.map((host) => `nats://user:wrong@${host}`);
  const connection = new NatsConnection({ servers }, 'test', 'a', silentLog);
  await until(() => refusals > hosts.length, 'a server is tried again');
  let isClosed = false;
  void connection.close().then(() => (isClosed = true));
  await until(() => isClosed, 'the connection has closed');
});
