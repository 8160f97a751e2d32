import assert from 'node:assert/strict';
import { once } from 'node:events';
import { request } from 'node:http';
import { connect } from 'node:net';
import { type TestContext, test } from 'node:test';
import type { WsTransportOptions } from '@trunkline/proto/internal/node';
import { WebSocket } from 'ws';
import { until } from '../../../support/wait.js';
import { echo, numbered, Record, transport } from '../record.js';

/* Tests of a WebSocket listener against invalid and misbehaving clients. */

const SUBPROTOCOL = 'trunkline.1';

/** Starts an echo listener with one well-behaved client, and records the listener's warnings. */
async function listening(t: TestContext, options: WsTransportOptions = {}) {
  const reasons: string[] = [];
  const warn = (fields: object, message: string) =>
    void reasons.push(`${message}: ${(fields as { reason?: string }).reason}`);
  const log = { debug() {}, info() {}, warn, error() {} };
  const made = transport(t, 'ws', { maxBatchBytes: 100_000, log, ...options });
  const server = new Record();
  server.handle = echo;
  const { address } = await made.listen('ws://127.0.0.1:0', server);
  const client = new Record();
  const link = transport(t, 'ws').dial(address, client);
  await until(() => client.up, 'a link is up');
  link.send(numbered(0));
  const assertStillWorks = async () => {
    const before = client.batches.length;
    link.send(numbered(before));
    await until(() => client.batches.length > before, 'the well-behaved link still works');
    assert.deepEqual(client.eventLog, ['up']);
  };
  return {
    server,
    address,
    reasons,
    goesOn: assertStillWorks,
    counters: made.counters,
    port: Number(new URL(address).port),
  };
}

/** Opens a WebSocket and records its error and close code. */
function open(t: TestContext, address: string, options: { origin?: string; protocol?: string | null } = {}) {
  const { origin, protocol = SUBPROTOCOL } = options;
  const socket = new WebSocket(address, protocol ?? [], origin === undefined ? {} : { origin });
  t.after(() => socket.terminate());
  const seen: { error?: string; closed?: number } = {};
  socket.on('error', (error) => {
    seen.error = error.message;
  });
  socket.on('close', (code) => {
    seen.closed = code;
  });
  return { socket, seen };
}

test('rejects foreign origins, and accepts allowed origins and clients without an Origin header', async (t) => {
  const { address, port, reasons, goesOn } = await listening(t, {
    web: { 'ws://127.0.0.1:0': { origins: ['https://app.example.com'] } },
  });
  const own = ['127.0.0.1', 'localhost', '[::1]'].map((host) => `http://${host}:${port}`);
  for (const origin of [undefined, 'https://app.example.com', ...own]) {
    const { socket } = open(t, address, origin === undefined ? {} : { origin });
    await once(socket, 'open');
    socket.terminate();
  }
  const foreign = [
    'null',
    'http://evil.example',
    `http://evil.example:${port}`,
    'http://app.example.com',
    'https://app.example.com.evil.example',
    `http://127.0.0.1:${port + 1}`,
  ];
  for (const origin of foreign) {
    const { seen } = open(t, address, { origin });
    await until(() => seen.closed !== undefined, 'the request is rejected');
    assert.match(seen.error!, /403/, origin);
  }
  assert.equal(reasons[0], 'handshake refused: the origin null is not allowed');
  await goesOn();
});

test('answers a wrong path, a missing subprotocol and plain HTTP requests with an error status', async (t) => {
  const { address, goesOn, port } = await listening(t);
  for (const [target, protocol, status] of [
    [address.replace('/trunkline', '/other'), SUBPROTOCOL, /404/],
    [address, null, /400/],
    [address, 'graphql-ws', /400/],
  ] as const) {
    const { seen } = open(t, target, { protocol });
    await until(() => seen.closed !== undefined, 'the request is rejected');
    assert.match(seen.error!, status);
  }
  const response = await fetch(`http://127.0.0.1:${port}/trunkline`);
  assert.deepEqual([response.status, await response.text()], [426, 'this port accepts only WebSocket connections\n']);
  await goesOn();
});

test('closes only the connection that sends text, an oversized batch or a malformed frame', async (t) => {
  const { server, address, reasons, goesOn } = await listening(t);
  const text = open(t, address);
  await once(text.socket, 'open');
  text.socket.send('hello');
  await until(() => text.seen.closed !== undefined, 'the text frame has closed the connection');
  assert.equal(text.seen.closed, 1003);
  assert.equal(reasons[0], 'connection aborted: received a text frame, but batches must be binary frames');
  const large = open(t, address);
  await once(large.socket, 'open');
  large.socket.send(new Uint8Array(100_001));
  await until(() => large.seen.closed !== undefined, 'the oversized batch has closed the connection');
  assert.equal(large.seen.closed, 1009);
  // Invalid frames: unmasked, reserved bits set, a continuation without a start, and a length near 2^63.
  for (const frame of ['820100', 'f28100000000ff', '808100000000ff', '82ff7fffffffffffffff00000000']) {
    const raw = await upgraded(t, address);
    raw.write(Buffer.from(frame, 'hex'));
    await once(raw, 'close');
  }
  await until(() => server.links.length === 1, 'only the well-behaved client has a link');
  assert.ok(server.batches.every((batch) => batch.length === 8));
  await goesOn();
});

/** Returns a raw socket after the WebSocket handshake, for sending arbitrary frames. */
async function upgraded(t: TestContext, address: string) {
  const asked = request(address.replace('ws:', 'http:'), {
    headers: {
      connection: 'Upgrade',
      upgrade: 'websocket',
      'sec-websocket-version': '13',
      'sec-websocket-key': 'dGhlIHNhbXBsZSBub25jZQ==',
      'sec-websocket-protocol': SUBPROTOCOL,
    },
  });
  asked.end();
  const [, socket] = (await once(asked, 'upgrade')) as [unknown, ReturnType<typeof connect>];
  t.after(() => socket.destroy());
  socket.on('error', () => {});
  socket.resume();
  return socket;
}

test('disconnects a client that sends nothing, half a request or half a frame, after a timeout', async (t) => {
  const { address, port, server, goesOn } = await listening(t, { strangerMs: 1000 });
  const idle = await Promise.all(
    Array.from({ length: 50 }, async (_, index) => {
      const socket = connect(port, '127.0.0.1');
      t.after(() => socket.destroy());
      socket.on('error', () => {});
      await once(socket, 'connect');
      if (index % 2 === 1) socket.write('GET /trunkline HTTP/1.1\r\nHost: ');
      return socket.resume();
    }),
  );
  const silent = await upgraded(t, address);
  const half = await upgraded(t, address);
  half.write(Buffer.from('82fe100000000000ffffff', 'hex'));
  await until(() => [...idle, silent, half].every((socket) => socket.closed), 'all idle clients are disconnected');
  assert.equal(server.links.length, 1);
  await goesOn();
});

test('rejects an oversized first batch before it is complete, but allows large later batches', async (t) => {
  const { address, server, reasons } = await listening(t, { strangerBytes: 1000 });
  const greedy = open(t, address);
  await once(greedy.socket, 'open');
  greedy.socket.send(new Uint8Array(900), { fin: false });
  greedy.socket.send(new Uint8Array(900), { fin: false });
  await until(() => greedy.seen.closed !== undefined, 'the client is disconnected');
  assert.deepEqual(reasons, ['connection aborted: the first message is too large for a HELLO']);
  const { socket } = open(t, address);
  await once(socket, 'open');
  socket.send(new Uint8Array(900));
  await until(() => server.links.length === 2, 'the first batch has arrived');
  socket.send(new Uint8Array(90_000));
  await until(() => server.batches.at(-1)?.length === 90_000, 'the large batch has arrived');
});

test('closing an accepted link closes its WebSocket after the batches already sent', async (t) => {
  const { address, server } = await listening(t);
  server.handle = (from, batch) => {
    from.send(batch);
    from.close();
    from.send(batch);
  };
  const { socket, seen } = open(t, address);
  const got: Buffer[] = [];
  socket.on('message', (data) => got.push(data as Buffer));
  await once(socket, 'open');
  socket.send(new Uint8Array(90_000));
  socket.send(new Uint8Array(1));
  await until(() => seen.closed !== undefined, 'the WebSocket is closed');
  assert.deepEqual([seen.closed, got.map(({ length }) => length)], [1000, [90_000]]);
  assert.deepEqual(server.eventLog, []);
});

test('a small batch does not pin the read buffer', async (t) => {
  const { address, server } = await listening(t);
  const { socket } = open(t, address);
  await once(socket, 'open');
  const before = server.batches.length;
  for (let i = 0; i < 100; i++) socket.send(numbered(i, 200));
  await until(() => server.batches.length === before + 100, 'all batches have arrived');
  for (const batch of server.batches.slice(before)) assert.ok(batch.buffer.byteLength <= 400);
});
