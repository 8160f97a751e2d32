import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { type TestContext, test } from 'node:test';
import { payload, singleMessage, Type } from '@trunkline/proto/internal';
import { connect as connectPublisher } from '@trunkline/publisher';
import { connect as connectSubscriber } from '@trunkline/subscriber';
import { dealer, frame, greeting } from '../proto/transports/zmtp/raw.js';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';
import { until } from '../support/wait.js';

const UPGRADE = [
  'GET /trunkline HTTP/1.1',
  'Host: 127.0.0.1',
  'Upgrade: websocket',
  'Connection: Upgrade',
  'Sec-WebSocket-Version: 13',
  'Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==',
  'Sec-WebSocket-Protocol: trunkline.1',
  '',
  '',
].join('\r\n');

/** Opens 20 connections that send `begin` and then stay idle. With `reads` false, they do not read replies either. */
async function idleConnections(
  t: TestContext,
  port: number,
  begin: string | Uint8Array,
  reads = true,
): Promise<Socket[]> {
  return Promise.all(
    Array.from({ length: 20 }, async () => {
      const socket = connect(port, '127.0.0.1');
      t.after(() => socket.destroy());
      socket.on('error', () => {});
      await once(socket, 'connect');
      if (begin.length > 0) socket.write(begin);
      return reads ? socket.resume() : socket;
    }),
  );
}

/** Opens a valid session and subscribes, but never reads from the socket. */
async function nonReadingSubscriber(t: TestContext, address: string) {
  const raw = await dealer(t, address);
  const limits = { heartbeatMs: 100, maxMessage: 65_536, credit: 10_000_000 };
  const names = { nonce: Uint8Array.of(1), instance: Uint8Array.of(2), name: 'deaf' };
  raw.write(frame(0, singleMessage({ type: Type.HELLO }, payload.hello.encode({ ...names, ...limits }))));
  raw.write(frame(0, singleMessage({ type: Type.REQUEST, code: 1 }, payload.request.encode({ request: 1 }))));
  raw.socket.pause();
  return raw;
}

test('closes idle and slow unauthenticated connections on every port without affecting streams', async (t) => {
  const local = await InProcessDaemon.start(t, [{ code: 1 }], {
    listen: ['tcp://127.0.0.1:0', 'ws://127.0.0.1:0'],
    http: '127.0.0.1:0',
    session: { helloWithin: '1s', patience: '1s' },
  });
  const [tcp, ws] = local.dispatcher.addresses.map((address) => Number(new URL(address.replace('tcp:', 'ws:')).port));
  const http = Number(new URL(local.dispatcher.httpAddress!).port);

  const publisher = await connectPublisher(local.address, quiet);
  t.after(() => publisher.close());
  publisher.provide(1, (stream) => {
    let count = 0;
    const timer = setInterval(() => stream.respond(`${++count}`), 5);
    return () => clearInterval(timer);
  });
  const client = await connectSubscriber(local.address, quiet);
  t.after(() => client.close());
  const got: number[] = [];
  const disturbed: unknown[] = [];
  const subscription = client.subscribe(1, {}, (message) => void got.push(Number(message.text())));
  subscription.on('gap', (gap) => disturbed.push(gap));
  await until(() => got.length > 0, 'the stream runs');
  subscription.on('state', (state) => disturbed.push(state));

  const post =
    'POST /api/do HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: application/json\r\nContent-Length: 20\r\n\r\n{';
  const all = await Promise.all([
    idleConnections(t, tcp!, ''),
    idleConnections(t, tcp!, greeting().subarray(0, 20)),
    idleConnections(t, tcp!, greeting(), false),
    idleConnections(t, ws!, ''),
    idleConnections(t, ws!, 'GET /trunkline HTTP/1.1\r\nHo'),
    idleConnections(t, ws!, UPGRADE),
    idleConnections(t, http, ''),
    idleConnections(t, http, 'GET /api/status HTTP/1.1\r\nHost:'),
    idleConnections(t, http, post.replace('127.0.0.1', `127.0.0.1:${http}`)),
    idleConnections(t, http, UPGRADE.replace('127.0.0.1', `127.0.0.1:${http}`)),
  ]);
  const nonReading = await nonReadingSubscriber(t, local.address);
  const silent = await dealer(t, local.address);
  await until(() => local.dispatcher.peers.size === 3, 'the non-reading subscriber has a session');
  const before = got.length;
  // A paused socket sees the close only once it reads.
  for (const socket of all[2]!) socket.once('readable', () => socket.resume());
  await until(
    () => silent.closed && all.flat().every((socket) => socket.closed),
    'the unauthenticated connections are closed',
    20_000,
  );
  await until(() => local.dispatcher.peers.size === 2, 'the session of the non-reading subscriber times out', 20_000);
  nonReading.socket.destroy();
  await until(() => got.length > before + 100, 'the stream continues');
  assert.deepEqual(disturbed, []);
  assert.deepEqual(
    got,
    got.map((_, index) => got[0]! + index),
  );
  assert.equal(local.dispatcher.core.counters.faults, 0);
});
