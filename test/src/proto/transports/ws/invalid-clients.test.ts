import assert from 'node:assert/strict';
import { once } from 'node:events';
import { request } from 'node:http';
import { connect } from 'node:net';
import { type TestContext, test } from 'node:test';
import type { WsTransportOptions } from '@trunkline/proto/ws';
import { WebSocket } from 'ws';
import { until } from '../../../support/wait.js';
import { echo, numbered, Record, transport } from '../record.js';

/* Whoever may knock at a listener for WebSocket. */

const SUBPROTOCOL = 'trunkline.1';

/** A listener that echoes, with a link of its own that has to go on, and why it refused somebody. */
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
  const goesOn = async () => {
    const before = client.batches.length;
    link.send(numbered(before));
    await until(() => client.batches.length > before, 'the other link goes on');
    assert.deepEqual(client.told, ['up']);
  };
  return { server, address, reasons, goesOn, counters: made.counters, port: Number(new URL(address).port) };
}

/** Opens a WebSocket and tells how it ends. */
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

test('pages of other origins stay outside, own pages and programs come in', async (t) => {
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
    await until(() => seen.closed !== undefined, 'it was refused');
    assert.match(seen.error!, /403/, origin);
  }
  assert.equal(reasons[0], 'handshake refused: pages of null may not come in');
  await goesOn();
});

test('another path, no subprotocol and plain requests are answered with what would do', async (t) => {
  const { address, goesOn, port } = await listening(t);
  for (const [target, protocol, status] of [
    [address.replace('/trunkline', '/other'), SUBPROTOCOL, /404/],
    [address, null, /400/],
    [address, 'graphql-ws', /400/],
  ] as const) {
    const { seen } = open(t, target, { protocol });
    await until(() => seen.closed !== undefined, 'it was refused');
    assert.match(seen.error!, status);
  }
  const response = await fetch(`http://127.0.0.1:${port}/trunkline`);
  assert.deepEqual([response.status, await response.text()], [426, 'this port speaks WebSocket\n']);
  await goesOn();
});

test('text, a batch that is too large and broken frames end their own connection, and nothing of them is a batch', async (t) => {
  const { server, address, reasons, goesOn } = await listening(t);
  const text = open(t, address);
  await once(text.socket, 'open');
  text.socket.send('hello');
  await until(() => text.seen.closed !== undefined, 'text ends it');
  assert.equal(text.seen.closed, 1003);
  assert.equal(reasons[0], 'connection broken off: it sent text, a batch is a binary frame');
  const large = open(t, address);
  await once(large.socket, 'open');
  large.socket.send(new Uint8Array(100_001));
  await until(() => large.seen.closed !== undefined, 'size ends it');
  assert.equal(large.seen.closed, 1009);
  // not masked, reserved bits, a continuation of nothing, a length of 2^63
  for (const frame of ['820100', 'f28100000000ff', '808100000000ff', '82ff7fffffffffffffff00000000']) {
    const raw = await upgraded(t, address);
    raw.write(Buffer.from(frame, 'hex'));
    await once(raw, 'close');
  }
  await until(() => server.links.length === 1, 'only one ever spoke');
  assert.ok(server.batches.every((batch) => batch.length === 8));
  await goesOn();
});

/** A socket on which the handshake was done, for frames of any kind. */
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

test('whoever says nothing, half a request or half a frame is let go of after a while', async (t) => {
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
  await until(() => [...idle, silent, half].every((socket) => socket.closed), 'all were let go of');
  assert.equal(server.links.length, 1);
  await goesOn();
});

test('whoever begins with more than a greeting is refused before it is complete; later batches may be long', async (t) => {
  const { address, server, reasons } = await listening(t, { strangerBytes: 1000 });
  const greedy = open(t, address);
  await once(greedy.socket, 'open');
  greedy.socket.send(new Uint8Array(900), { fin: false });
  greedy.socket.send(new Uint8Array(900), { fin: false });
  await until(() => greedy.seen.closed !== undefined, 'it was refused');
  assert.deepEqual(reasons, ['connection broken off: it begins with more than a greeting']);
  const { socket } = open(t, address);
  await once(socket, 'open');
  socket.send(new Uint8Array(900));
  await until(() => server.links.length === 2, 'it has begun');
  socket.send(new Uint8Array(90_000));
  await until(() => server.batches.at(-1)?.length === 90_000, 'all of it came');
});

test('a forgotten peer hears of it at once: its connection is closed behind what it was sent', async (t) => {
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
  await until(() => seen.closed !== undefined, 'it was closed');
  assert.deepEqual([seen.closed, got.map(({ length }) => length)], [1000, [90_000]]);
  assert.deepEqual(server.told, []);
});

test('a batch of a slow stream holds no slab of what was read', async (t) => {
  const { address, server } = await listening(t);
  const { socket } = open(t, address);
  await once(socket, 'open');
  const before = server.batches.length;
  for (let i = 0; i < 100; i++) socket.send(numbered(i, 200));
  await until(() => server.batches.length === before + 100, 'all arrived');
  for (const batch of server.batches.slice(before)) assert.ok(batch.buffer.byteLength <= 400);
});
