import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { Worker } from 'node:worker_threads';
import type { TransportOptions } from '@trunkline/proto/internal/node';
import { until } from '../../../support/wait.js';
import { echo, numbered, Record, transport } from '../record.js';
import { COMMAND, command, frame, greeting, longHeader, MORE, ping, type Raw, rawServer, ready } from './raw.js';

/* Tests of an outgoing ZMTP link against invalid and misbehaving servers. */

function dialled(t: TestContext, address: string, options: TransportOptions = {}) {
  const made = transport(t, 'zmtp', {
    reconnectMs: 5,
    reconnectMaxMs: 10,
    refusedMs: 10,
    maxBatchBytes: 100_000,
    ...options,
  });
  const client = new Record();
  client.handle = echo;
  const link = made.dial(address, client);
  return { client, link, made, counters: made.counters };
}

const router = (raw: Raw) => raw.write(greeting(), ready('ROUTER'));

const refusing: [string, Buffer[]][] = [
  ['HTTP', [Buffer.from('HTTP/1.1 400 Bad Request\r\nConnection: close\r\n\r\n')]],
  ['CURVE', [greeting('CURVE')]],
  ['PLAIN', [greeting('PLAIN')]],
  ['ZMTP 2', [greeting('NULL', [2, 0]).subarray(0, 12)]],
  ['READY of a PUB', [greeting(), ready('PUB')]],
  ['READY of a REQ', [greeting(), ready('REQ')]],
  ['READY of a REP', [greeting(), ready('REP')]],
  ['ERROR', [greeting(), command('ERROR', '\x05never')]],
  ['a message before READY', [greeting(), frame(0, 'early'), ready('ROUTER')]],
  ['an oversized command', [greeting(), longHeader(COMMAND, 100_001n)]],
];

for (const [what, parts] of refusing) {
  test(`reports a server that answers with ${what} once as a refusal, and keeps retrying`, async (t) => {
    const address = await rawServer(t, (raw) => raw.write(...parts));
    const { client, counters } = dialled(t, address);
    await until(() => counters.refusedHandshakes >= 3, 'the link has tried three times');
    assert.deepEqual(client.eventLog, ['down: handshake refused']);
    assert.deepEqual(client.batches, []);
  });
}

for (const [what, parts] of [
  ['nothing', []],
  ['half a greeting', [greeting().subarray(0, 20)]],
  ['a greeting alone', [greeting()]],
  ['half of READY', [greeting(), ready('ROUTER').subarray(0, 10)]],
] as [string, Buffer[]][]) {
  test(`reports a handshake timeout for a server that sends ${what}`, async (t) => {
    const address = await rawServer(t, (raw) => {
      if (parts.length > 0) raw.write(...parts);
    });
    const { client, counters } = dialled(t, address, { handshakeTimeoutMs: 30 });
    await until(() => counters.refusedHandshakes >= 2, 'the link has retried');
    assert.deepEqual(client.eventLog, ['down: handshake timed out']);
  });
}

test('retries silently when the server closes the connection without an error', async (t) => {
  let connections = 0;
  const address = await rawServer(t, (raw, count) => {
    connections = count + 1;
    if (count % 2 === 1) raw.write(greeting());
    if (count < 4) raw.socket.end();
    else router(raw);
  });
  const { client, counters } = dialled(t, address);
  await until(() => client.up, 'the fifth attempt succeeds');
  assert.deepEqual([client.eventLog, connections, counters.refusedHandshakes], [['up'], 5, 0]);
});

test('backs off for refusedMs after an ERROR command and exposes its reason', async (t) => {
  let connections = 0;
  const address = await rawServer(t, (raw, count) => {
    connections = count + 1;
    raw.write(greeting(), count === 0 ? greeting('CURVE') : command('ERROR', '\x07no room'));
  });
  const pauses: number[] = [];
  const later = t.mock.method(globalThis, 'setTimeout');
  const { client, link, counters } = dialled(t, address, { refusedMs: 60_000 });
  await until(() => counters.refusedHandshakes === 2, 'the server has sent ERROR');
  for (const { arguments: args } of later.mock.calls) pauses.push(Number(args[1]));
  assert.deepEqual(
    [connections, client.eventLog, link.trouble],
    [2, ['down: handshake refused'], 'the peer rejected the connection: no room'],
  );
  assert.ok(pauses.at(-1)! >= 45_000, `${pauses.at(-1)} ms`);
});

for (const mechanism of ['NULL', 'CURVE']) {
  test(`sends the whole greeting to a server that waits for it before answering with ${mechanism}`, async (t) => {
    let peer: Raw | undefined;
    const address = await rawServer(t, (raw) => {
      peer ??= raw;
      raw.socket.on('data', () => {
        if (raw.receivedBytes === 64) raw.write(greeting(mechanism), ready('ROUTER'));
      });
    });
    const { client } = dialled(t, address);
    await until(() => client.eventLog.length > 0, 'the server has answered');
    assert.deepEqual(client.eventLog, [mechanism === 'NULL' ? 'up' : 'down: handshake refused']);
    assert.deepEqual(peer!.received.subarray(0, 64), greeting());
  });
}

test('sends the whole greeting before disconnecting from a server with another mechanism', async (t) => {
  let peer: Raw | undefined;
  const address = await rawServer(t, (raw) => {
    peer ??= raw;
    raw.write(greeting('PLAIN'));
  });
  dialled(t, address);
  await until(() => peer?.closed === true, 'the connection is closed');
  assert.deepEqual(peer!.received, greeting());
});

test('reports each series of refusals once', async (t) => {
  const address = await rawServer(t, (raw, count) => {
    if (count === 2 || count === 5) {
      router(raw);
      raw.socket.once('data', () => setImmediate(() => raw.socket.end()));
    } else raw.write(greeting('CURVE'));
  });
  const { client } = dialled(t, address);
  const round = ['down: handshake refused', 'up', 'down: connection lost'];
  await until(() => client.eventLog.length === 7, 'the third series of refusals is reported');
  assert.deepEqual(client.eventLog, [...round, ...round, 'down: handshake refused']);
});

for (const [what, bytes] of [
  ['a frame with unknown flags', frame(0x40, 'x')],
  ['an oversized message', longHeader(0, 100_001n)],
  ['an oversized command', longHeader(COMMAND, 100_001n)],
] as [string, Buffer][]) {
  test(`closes the connection on ${what} and reconnects`, async (t) => {
    const address = await rawServer(t, (raw, count) => {
      router(raw);
      raw.write(frame(0, numbered(count)));
      if (count === 0) raw.write(bytes, frame(0, numbered(9)));
    });
    const { client, counters } = dialled(t, address);
    await until(() => client.batches.length === 2, 'the link has reconnected');
    assert.deepEqual(client.numbers, [0, 1]);
    assert.deepEqual(client.eventLog, ['up', 'down: connection lost', 'up']);
    assert.equal(counters.refusedHandshakes, 0);
  });
}

test('treats a reset in the middle of a frame as a lost connection, after delivering complete frames', async (t) => {
  const address = await rawServer(t, (raw, count) => {
    router(raw);
    if (count > 0) return;
    raw.write(frame(0, numbered(1)), frame(0, numbered(2, 200)).subarray(0, 100));
    raw.socket.on('data', () => {
      if (raw.frames.length === 1) raw.socket.resetAndDestroy();
    });
  });
  const { client } = dialled(t, address);
  await until(() => client.eventLog.length === 3, 'the link has reconnected');
  assert.deepEqual(client.numbers, [1]);
  assert.deepEqual(client.eventLog, ['up', 'down: connection lost', 'up']);
});

test('tolerates PINGs, multipart messages and unexpected commands from the server', async (t) => {
  let peer: Raw | undefined;
  const address = await rawServer(t, (raw) => {
    peer = raw;
    router(raw);
    raw.write(ping('abc'), frame(MORE, 'a'), frame(0, 'b'), command('PONG'), frame(COMMAND, ''), frame(0, numbered(5)));
  });
  const { client, counters } = dialled(t, address);
  await until(() => peer?.frames.length === 2, 'the replies have arrived');
  assert.deepEqual(
    peer!.frames.map(({ flags }) => flags),
    [COMMAND, 0],
  );
  assert.equal(peer!.frames[0]!.body.toString(), '\x04PONGabc');
  assert.deepEqual([client.numbers, client.eventLog, counters.droppedFrames], [[5], ['up'], 1]);
});

test('buffers batches for a server that pauses reading, and delivers them in order', async (t) => {
  let peer: Raw | undefined;
  const address = await rawServer(t, (raw) => {
    peer = raw;
    router(raw);
  });
  const { client, link } = dialled(t, address);
  await until(() => client.up, 'the link is up');
  peer!.socket.pause();
  for (let i = 0; i < 20_000; i++) link.send(numbered(i, 1000));
  peer!.write(frame(0, numbered(20_000)));
  await until(() => client.batches.length === 1, 'the link still receives in the meantime');
  peer!.socket.resume();
  await until(() => peer!.receivedBytes > 20_000 * 1009, 'all batches have arrived');
  await until(() => peer!.frames.length === 20_001, 'the echo has arrived too');
  assert.deepEqual(
    peer!.frames.map(({ body }) => body.readUInt32LE()),
    [...Array(20_001).keys()],
  );
});

test('close waits at most the linger time for a server that does not read', async (t) => {
  let peer: Raw | undefined;
  const address = await rawServer(t, (raw) => {
    peer = raw;
    router(raw);
  });
  const { client, link, made } = dialled(t, address, { lingerMs: 20 });
  await until(() => client.up, 'the link is up');
  peer!.socket.pause();
  for (let i = 0; i < 20; i++) link.send(new Uint8Array(1024 * 1024));
  await made.close();
  peer!.socket.resume();
  await until(() => peer!.closed, 'the connection is closed');
  assert.ok(peer!.receivedBytes < 20 * 1024 * 1024);
  assert.deepEqual(client.eventLog, ['up']);
});

test('closing a link at any point of the handshake closes its connection', async (t) => {
  for (const parts of [[], [greeting().subarray(0, 30)], [greeting()], [greeting(), Buffer.of(COMMAND)]]) {
    let peer: Raw | undefined;
    const address = await rawServer(t, (raw) => {
      peer = raw;
      if (parts.length > 0) raw.write(...parts);
    });
    const { client, link, made } = dialled(t, address);
    await until(() => (peer?.receivedBytes ?? 0) >= 11, 'the link has sent the start of its greeting');
    link.close();
    await made.close();
    await until(() => peer!.closed, 'the connection is closed');
    assert.deepEqual(client.eventLog, []);
  }
});

test('delivers no further batches after the link is closed in onBatch', async (t) => {
  let peer: Raw | undefined;
  const address = await rawServer(t, (raw) => {
    peer = raw;
    router(raw);
    raw.write(frame(0, numbered(1)), frame(0, numbered(2)), frame(0, numbered(3)));
  });
  const { client, link, made } = dialled(t, address);
  client.handle = () => link.close();
  await until(() => peer?.closed === true, 'the connection is closed');
  await made.close();
  assert.deepEqual([client.numbers, client.eventLog], [[1], ['up']]);
});

test('times out an unanswered connection attempt', async (t) => {
  // The server has a minimal backlog and blocks its thread, so it never accepts a connection.
  const worker = new Worker(
    `const { parentPort } = require('node:worker_threads');
     const wake = new Int32Array(new SharedArrayBuffer(4));
     const server = require('node:net').createServer().listen({ port: 0, host: '127.0.0.1', backlog: 1 }, () => {
       parentPort.postMessage(server.address().port);
       setImmediate(() => Atomics.wait(wake, 0, 0));
     });`,
    { eval: true },
  );
  t.after(() => worker.terminate());
  const port = await new Promise<number>((resolve) => worker.once('message', resolve));
  let pauses = 0;
  t.mock.method(Math, 'random', () => {
    pauses++;
    return 0.5;
  });
  const clients = Array.from({ length: 6 }, () =>
    dialled(t, `tcp://127.0.0.1:${port}`, { connectTimeoutMs: 30, handshakeTimeoutMs: 60_000 }),
  );
  await until(() => pauses >= 6, 'the connection attempts have timed out');
  for (const { client, counters, made } of clients) {
    await made.close();
    assert.deepEqual([client.eventLog, counters.refusedHandshakes], [[], 0]);
  }
});
