import assert from 'node:assert/strict';
import { once } from 'node:events';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { TransportOptions } from '@trunkline/proto/internal/node';
import { temporaryFolder } from '../../../support/cli-daemon.js';
import { until } from '../../../support/wait.js';
import { echo, numbered, Record, transport } from '../record.js';
import {
  COMMAND,
  command,
  connectRaw,
  dealer,
  frame,
  greeting,
  LONG,
  longHeader,
  MORE,
  ping,
  property,
  ready,
} from './raw.js';

/* Byte-level tests of a ZMTP listener against invalid and misbehaving clients. */

/** Starts an echo listener and records its warnings about rejected or aborted connections. */
async function listening(t: TestContext, options: TransportOptions = {}, place = 'tcp://127.0.0.1:0') {
  const reasons: string[] = [];
  const warn = (fields: object, message: string) =>
    void reasons.push(`${message}: ${(fields as { reason?: string }).reason}`);
  const log = { debug() {}, info() {}, warn, error() {} };
  const made = transport(t, 'zmtp', { maxBatchBytes: 100_000, log, ...options });
  const server = new Record();
  server.handle = echo;
  const { address, close } = await made.listen(place, server).then((listener) => ({
    address: listener.address,
    close: () => listener.close(),
  }));
  return { server, address, reasons, close, counters: made.counters };
}

const refused: [string, Buffer[], string][] = [
  ['HTTP', [Buffer.from('GET / HTTP/1.1\r\nHost: localhost\r\n\r\n')], 'the peer does not use the ZeroMQ protocol'],
  ['a TLS hello', [Buffer.from('16030100c8010000c40303', 'hex')], 'the peer does not use the ZeroMQ protocol'],
  ['one NUL byte', [Buffer.of(0)], 'the peer does not use the ZeroMQ protocol'],
  ['ZMTP 2', [greeting('NULL', [2, 0]).subarray(0, 12)], 'the peer uses a ZeroMQ version older than 4'],
  ['CURVE', [greeting('CURVE')], 'the peer requires a security mechanism that is not enabled here'],
  ['PLAIN', [greeting('PLAIN')], 'the peer requires a security mechanism that is not enabled here'],
  ['READY of a PUB', [greeting(), ready('PUB')], 'the socket type PUB is not supported'],
  ['READY of a REP', [greeting(), ready('REP')], 'the socket type REP is not supported'],
  ['READY of a REQ', [greeting(), ready('REQ')], 'the socket type REQ is not supported'],
  ['READY with broken properties', [greeting(), command('READY', '\xffxx')], 'the peer sent a malformed READY command'],
  ['ERROR', [greeting(), command('ERROR', '\x05never')], 'the peer rejected the connection: never'],
  ['PING in place of READY', [greeting(), ping('x')], 'the peer did not complete the handshake'],
  ['a command without a name', [greeting(), frame(COMMAND, '')], 'the peer did not complete the handshake'],
  [
    'a message before READY',
    [greeting(), frame(0, 'early'), ready('DEALER')],
    'the peer did not complete the handshake',
  ],
  [
    'a multipart message before READY',
    [greeting(), frame(MORE, 'early'), frame(0, 'x'), ready('DEALER')],
    'the peer did not complete the handshake',
  ],
  [
    'the length of a message before READY',
    [greeting(), longHeader(0, 90_000n)],
    'the peer did not complete the handshake',
  ],
  ['an oversized command', [greeting(), longHeader(COMMAND, 100_001n)], 'a message exceeds the limit of 100000 bytes'],
  [
    'a command of 2^64-1 bytes',
    [greeting(), longHeader(COMMAND, 2n ** 64n - 1n)],
    'a message exceeds the limit of 100000 bytes',
  ],
  ['a frame with unknown flags', [greeting(), frame(8, 'x')], 'received a frame with unknown flags'],
];

for (const [what, parts, reason] of refused) {
  test(`rejects ${what} immediately, whether sent whole or byte by byte`, async (t) => {
    const { server, address, reasons, counters } = await listening(t);
    const whole = await connectRaw(t, address);
    whole.write(...parts);
    await until(() => whole.closed, 'the first connection is closed');
    assert.deepEqual(reasons, [`handshake refused: ${reason}`]);
    const slow = await connectRaw(t, address);
    for (const byte of Buffer.concat(parts)) {
      if (slow.closed) break;
      slow.write(Buffer.of(byte));
      await nextTurn();
    }
    await until(() => slow.closed, 'the second connection is closed');
    assert.equal(counters.refusedHandshakes, 2);
    assert.deepEqual([server.batches, server.eventLog, counters.faults], [[], [], 0]);
    const validPeer = await dealer(t, address);
    validPeer.write(frame(0, 'hello'));
    await until(() => validPeer.frames.length === 1, 'a valid client is served');
  });
}

const aborted: [string, Buffer, string][] = [
  ['a frame with unknown flags', frame(0x80, 'x'), 'received a frame with unknown flags'],
  ['an oversized message', longHeader(0, 100_001n), 'a message exceeds the limit of 100000 bytes'],
  ['a message of 2^64-1 bytes', longHeader(0, 2n ** 64n - 1n), 'a message exceeds the limit of 100000 bytes'],
  [
    'an oversized multipart message',
    Buffer.concat([frame(MORE, Buffer.alloc(60_000)), frame(MORE, Buffer.alloc(60_000))]),
    'a message exceeds the limit of 100000 bytes',
  ],
  ['an oversized command', longHeader(COMMAND, 100_001n), 'a message exceeds the limit of 100000 bytes'],
];

for (const [what, bytes, reason] of aborted) {
  test(`${what} closes an established connection and its link`, async (t) => {
    const { server, address, reasons, counters } = await listening(t);
    const [bad, mute] = [await dealer(t, address), await dealer(t, address)];
    bad.write(frame(0, 'one'), frame(0, 'two'), bytes, frame(0, 'three'));
    mute.write(bytes);
    await until(() => bad.closed && mute.closed, 'the connections are closed');
    await until(() => server.eventLog.length > 0, 'the link is reported as down');
    assert.deepEqual(server.eventLog, ['down: unreachable'], 'only the peer that had sent a batch is reported');
    assert.equal(server.batches.length, 2);
    assert.equal(reasons[0], `connection aborted: ${reason}`);
    assert.deepEqual([counters.refusedHandshakes, counters.unreachable], [0, 1]);
    server.links[0]!.send(numbered(1));
    assert.equal(counters.droppedSends, 1);
  });
}

test('drops and counts a batch sent between a protocol violation and onDown', async (t) => {
  const { server, address, counters } = await listening(t);
  server.handle = (link) => queueMicrotask(() => link.send(numbered(1)));
  const peer = await dealer(t, address);
  peer.write(Buffer.concat([frame(0, 'one'), frame(0x80, 'x')]));
  await until(() => server.eventLog.length > 0, 'the link is reported as down');
  assert.deepEqual([server.batches.length, counters.droppedSends], [1, 1]);
});

test('ignores commands that are irrelevant to a listener', async (t) => {
  const { server, address } = await listening(t);
  const peer = await dealer(t, address);
  peer.write(
    command('PONG', 'x'),
    command('SUBSCRIBE', 'x'),
    command('ERROR', '\0'),
    command('READY'),
    frame(COMMAND, ''),
  );
  peer.write(frame(COMMAND | LONG, Buffer.alloc(50_000, 1)), frame(0, 'hello'));
  await until(() => peer.frames.length === 1, 'the batch is echoed');
  assert.deepEqual([server.links.length, server.eventLog], [1, []]);
});

test('serves a peer with a large READY that has no socket type', async (t) => {
  const { address } = await listening(t);
  const peer = await connectRaw(t, address);
  peer.write(greeting(), command('READY', property('X-Note', 'x'.repeat(50_000))), frame(0, 'hello'));
  await until(() => peer.frames.length === 1, 'the batch is echoed');
});

test('drops a multipart message and logs how to send correctly', async (t) => {
  const { address, reasons } = await listening(t);
  const peer = await dealer(t, address);
  peer.write(frame(MORE, ''), frame(0, 'asked'), frame(0, 'hello'));
  await until(() => peer.frames.length === 1, 'the batch is echoed');
  assert.deepEqual(reasons, [
    'message dropped: multipart messages are not supported: connect with a DEALER socket and send one frame per batch',
  ]);
});

test('disconnects a peer only after it has been idle for the TTL of its last PING', async (t) => {
  const { server, address, reasons } = await listening(t);
  const [brief, lasting, changed] = [await dealer(t, address), await dealer(t, address), await dealer(t, address)];
  const lives = (tenths: number) => command('PING', Buffer.of(0, tenths));
  brief.write(frame(0, 'hello'), lives(1));
  lasting.write(lives(0));
  changed.write(lives(1), lives(0));
  let sent = 0;
  // Any incoming data keeps the peer connected.
  await until(() => {
    brief.write(frame(0, 'on'));
    return ++sent > 100;
  }, 'the peer has kept sending for a while');
  assert.equal(brief.closed, false);
  await until(() => brief.closed, 'the idle peer is disconnected');
  await until(() => server.eventLog.length > 0, 'the link is reported as down');
  assert.deepEqual(reasons, ['connection aborted: the peer sent nothing within the TTL of its PING']);
  for (const peer of [lasting, changed]) peer.write(frame(0, 'hello'));
  await until(() => lasting.frames.length === 2 && changed.frames.length === 3, 'peers without a TTL stay connected');
});

test('answers PING with a PONG that echoes the context, even inside a multipart message', async (t) => {
  const { address, counters } = await listening(t);
  const peer = await dealer(t, address);
  const long = Buffer.alloc(50_000);
  peer.write(ping(''), ping('0123456789abcdef'), frame(MORE, long), ping('between'), frame(0, 'x'));
  peer.write(ping('y'.repeat(1000)), command('PING'), command('PING', '\0'), frame(0, 'hello'));
  await until(() => peer.frames.some((received) => received.flags === 0), 'the batch is echoed');
  assert.deepEqual(
    peer.frames.map(({ flags, body }) => [flags, body.toString()]),
    [
      [COMMAND, '\x04PONG'],
      [COMMAND, '\x04PONG0123456789abcdef'],
      [COMMAND, '\x04PONGbetween'],
      [COMMAND, `\x04PONG${'y'.repeat(16)}`],
      [COMMAND, '\x04PONG'],
      [COMMAND, '\x04PONG'],
      [0, 'hello'],
    ],
  );
  assert.equal(counters.droppedFrames, 1);
});

test('limits the PONGs buffered for a peer that floods PINGs without reading', async (t) => {
  const { server, address } = await listening(t, {}, `ipc://${join(temporaryFolder(t), 'main')}`);
  server.handle = () => {};
  const peer = await dealer(t, address);
  const before = peer.receivedBytes;
  peer.socket.pause();
  const many = Buffer.concat(Array(1000).fill(ping('0123456789abcdef')));
  for (let round = 0; round < 400; round++) {
    if (!peer.socket.write(many)) await once(peer.socket, 'drain');
  }
  peer.write(frame(0, 'last'));
  await until(() => server.batches.length === 1, 'the listener has read all input');
  server.handle = echo;
  peer.socket.resume();
  peer.write(frame(0, 'hello'));
  await until(() => peer.received.includes('hello'), 'the connection still works');
  const answered = peer.receivedBytes - before;
  // The limit is the kernel's socket buffer plus 64 KiB.
  assert.ok(answered > 10_000 && answered < 1024 * 1024, `${answered} bytes of PONG for 9,600,000 of PING`);
});

test('disconnects a peer without a session that keeps sending and does not read the replies', async (t) => {
  const { server, address, reasons, counters } = await listening(t, {}, `ipc://${join(temporaryFolder(t), 'main')}`);
  server.handle = (link) => {
    link.send(new Uint8Array(10_000));
    link.close();
  };
  const [greedy, fair] = [await dealer(t, address), await dealer(t, address)];
  greedy.socket.pause();
  for (let round = 0; round < 1000 && !greedy.socket.destroyed; round++) {
    greedy.write(frame(0, numbered(round)));
    if (round % 10 === 0) await nextTurn();
  }
  await until(() => reasons.length > 0, 'the peer is disconnected');
  assert.deepEqual(reasons, ['connection aborted: the peer is not reading']);
  assert.ok(server.batches.length < 300, `${server.batches.length} replies`);
  for (let round = 1; round <= 300; round++) {
    fair.write(frame(0, numbered(round)));
    if (round % 10 === 0) await until(() => fair.frames.length === round, 'a peer that reads gets its replies');
  }
  assert.deepEqual([server.eventLog, counters.refusedHandshakes], [[], 0]);
});

test('counts exceptions from onUp and onDown and keeps running', async (t) => {
  const { server, address, counters } = await listening(t);
  const fail = () => {
    throw new Error('broken receiver');
  };
  server.onDown = fail;
  const dialling = transport(t, 'zmtp', { reconnectMs: 5 });
  const client = new Record();
  client.onUp = fail;
  const link = dialling.dial(address, client);
  await until(() => dialling.counters.faults === 1, 'onUp has thrown');
  link.send(numbered(1));
  await until(() => client.batches.length === 1, 'the link still works');
  link.close();
  await until(() => counters.faults === 1, 'onDown has thrown');
  const peer = await dealer(t, address);
  peer.write(frame(0, 'hello'));
  await until(() => peer.frames.length === 1, 'the listener still works');
});

test('200 idle connections neither disturb other peers nor delay close', async (t) => {
  const { server, address, close, counters } = await listening(t);
  const peer = await dealer(t, address);
  const idleClients = await Promise.all(Array.from({ length: 200 }, () => connectRaw(t, address)));
  const client = new Record();
  const link = transport(t, 'zmtp').dial(address, client);
  await until(() => client.up, 'a link comes up');
  for (let i = 0; i < 100; i++) {
    link.send(numbered(i));
    peer.write(frame(0, numbered(i)));
  }
  await until(() => client.batches.length === 100 && peer.frames.length === 100, 'all batches are echoed');
  assert.ok(idleClients.every((rawClient) => !rawClient.closed && rawClient.receivedBytes === 64));
  assert.equal(server.links.length, 2);
  await close();
  await until(() => idleClients.every((rawClient) => rawClient.closed), 'the idle connections are closed too');
  assert.equal(counters.refusedHandshakes, 0);
});

test('disconnects a peer that stalls at any point of the handshake, after the timeout', async (t) => {
  const { server, address, reasons, counters } = await listening(t);
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const begun = [Buffer.alloc(0), greeting().subarray(0, 30), greeting(), Buffer.concat([greeting(), Buffer.of(4)])];
  const validPeer = await dealer(t, address);
  validPeer.write(frame(0, 'hello'));
  await until(() => validPeer.frames.length === 1, 'the valid peer is served');
  const slow = await Promise.all(begun.map(() => connectRaw(t, address)));
  for (const [index, bytes] of begun.entries()) if (bytes.length > 0) slow[index]!.write(bytes);
  await until(
    () => slow.every((rawClient, index) => rawClient.receivedBytes >= (index > 1 ? 65 : 64)),
    'the listener has greeted all stalled peers',
  );
  t.mock.timers.tick(9_999);
  await nextTurn();
  assert.ok(slow.every((rawClient) => !rawClient.closed));
  t.mock.timers.tick(1);
  t.mock.timers.reset();
  await until(() => slow.every((rawClient) => rawClient.closed), 'the stalled peers are disconnected');
  assert.deepEqual(reasons, ['handshake refused: handshake timed out']);
  assert.equal(counters.refusedHandshakes, begun.length);
  validPeer.write(frame(0, 'hello'));
  await until(() => validPeer.frames.length === 2, 'the valid peer stays connected');
  assert.deepEqual(server.eventLog, []);
});

test('a connection reset in the middle of a frame drops that frame and reports the link once', async (t) => {
  const { server, address, counters } = await listening(t);
  const [bad, mute, good] = [await dealer(t, address), await dealer(t, address), await dealer(t, address)];
  bad.write(frame(0, 'whole'), frame(0, Buffer.alloc(1000)).subarray(0, 500));
  mute.write(frame(0, Buffer.alloc(200)).subarray(0, 100));
  await until(() => bad.frames.length === 1, 'the complete frame is echoed');
  bad.socket.resetAndDestroy();
  mute.socket.resetAndDestroy();
  await until(() => server.eventLog.length > 0, 'the link is reported as down');
  good.write(frame(0, 'hello'));
  await until(() => good.frames.length === 1, 'other peers are still served');
  assert.deepEqual(server.eventLog, ['down: unreachable']);
  assert.deepEqual(
    server.batches.map((batch) => Buffer.from(batch).toString()),
    ['whole', 'hello'],
  );
  assert.deepEqual([counters.unreachable, counters.refusedHandshakes, counters.faults], [1, 0, 0]);
});

test('counts a disconnect during the handshake as refused, unless the peer sent nothing', async (t) => {
  const { server, address, reasons, counters, close } = await listening(t);
  const silent = await connectRaw(t, address);
  await until(() => silent.receivedBytes > 0, 'the listener has sent its greeting');
  silent.socket.end();
  await until(() => silent.closed, 'the connection is closed');
  for (const bytes of [greeting().subarray(0, 1), greeting(), Buffer.concat([greeting(), Buffer.of(COMMAND)])]) {
    const rawClient = await connectRaw(t, address);
    rawClient.write(bytes);
    await until(() => rawClient.receivedBytes > 0, 'the listener has sent its greeting');
    rawClient.socket.end();
    await until(() => rawClient.closed, 'the connection is closed');
  }
  const validPeer = await dealer(t, address);
  validPeer.socket.end();
  await until(() => validPeer.closed, 'the connection is closed');
  await until(() => counters.refusedHandshakes === 3, 'the refused handshakes are counted');
  await close();
  assert.deepEqual([server.eventLog, counters.refusedHandshakes, counters.unreachable], [[], 3, 0]);
  assert.deepEqual(reasons, ['handshake refused: the peer disconnected during the handshake']);
});

test('sends all replies to a peer that has half-closed its connection', async (t) => {
  const { address } = await listening(t);
  const peer = await connectRaw(t, address, { allowHalfOpen: true });
  peer.write(greeting(), ready('DEALER'), ...Array.from({ length: 1000 }, (_, i) => frame(0, numbered(i, 1000))));
  peer.socket.end();
  await until(() => peer.closed, 'the connection is closed');
  assert.deepEqual(
    peer.frames.map(({ body }) => body.readUInt32LE()),
    [...Array(1000).keys()],
  );
});

test('buffers batches for a peer that pauses reading, and delivers them in order', async (t) => {
  const { server, address } = await listening(t);
  const [slow, good] = [await dealer(t, address), await dealer(t, address)];
  slow.write(frame(0, numbered(0)));
  await until(() => server.links.length === 1, 'the peer has a link');
  slow.socket.pause();
  const [link] = server.links;
  for (let i = 1; i <= 20_000; i++) link!.send(numbered(i, 1000));
  good.write(frame(0, 'hello'));
  await until(() => good.frames.length === 1, 'another peer is not blocked');
  slow.socket.resume();
  await until(() => slow.receivedBytes > 20_000 * 1009, 'all batches have arrived');
  assert.deepEqual(
    slow.frames.map(({ body }) => body.readUInt32LE()),
    [...Array(20_001).keys()],
  );
});

test('the send buffer of a stalled peer uses memory in proportion to its bytes, even for small batches', async (t) => {
  const { server, address } = await listening(t, {}, `ipc://${join(temporaryFolder(t), 'main')}`);
  const peer = await dealer(t, address);
  peer.write(frame(0, numbered(0)));
  await until(() => server.links.length === 1, 'the peer has a link');
  peer.socket.pause();
  const before = process.memoryUsage().arrayBuffers;
  for (let i = 1; i <= 10_000; i++) {
    server.links[0]!.send(numbered(i, 100));
    await nextTurn();
  }
  const held = (process.memoryUsage().arrayBuffers - before) / 2 ** 20;
  assert.ok(held < 32, `${held} MiB held for 1 MiB of batches`);
});

test('disconnects a peer whose send buffer stays over the limit, but not for a single burst', async (t) => {
  const { server, address, reasons } = await listening(t, { unreadMs: 200 });
  const peer = await dealer(t, address);
  peer.write(frame(0, numbered(0)));
  await until(() => server.links.length === 1, 'the peer has a link');
  peer.socket.pause();
  const [link] = server.links;
  const batch = new Uint8Array(1024 * 1024);
  for (let sent = 0; sent < 300; sent++) link!.send(batch);
  assert.deepEqual(server.eventLog, []);
  await until(() => {
    link!.send(batch);
    return server.eventLog.length > 0;
  }, 'the link is down');
  assert.deepEqual(reasons, ['connection aborted: the peer is not reading']);
});

test('serves a peer that writes byte by byte', async (t) => {
  const { server, address } = await listening(t);
  const peer = await connectRaw(t, address);
  const sent = [frame(0, ''), frame(0, 'x'), ping('abc'), frame(LONG, 'long'), frame(0, Buffer.alloc(300, 7))];
  for (const byte of Buffer.concat([greeting(), ready('DEALER'), ...sent])) {
    peer.write(Buffer.of(byte));
    await nextTurn();
  }
  await until(() => peer.frames.length === 5, 'all frames are answered');
  assert.deepEqual(
    peer.frames.map(({ body }) => body.toString('latin1')),
    ['', 'x', '\x04PONGabc', 'long', '\x07'.repeat(300)],
  );
  assert.equal(server.links.length, 1);
});

test('close waits at most the linger time for a peer that does not read', async (t) => {
  const { server, address, close } = await listening(t, { lingerMs: 20 });
  const peer = await dealer(t, address);
  peer.write(frame(0, numbered(0)));
  await until(() => server.links.length === 1, 'the peer has a link');
  peer.socket.pause();
  for (let i = 0; i < 20; i++) server.links[0]!.send(new Uint8Array(1024 * 1024));
  await close();
  peer.socket.resume();
  await until(() => peer.closed, 'the connection is closed');
  assert.ok(peer.receivedBytes < 20 * 1024 * 1024);
  assert.deepEqual(server.eventLog, []);
});

test('disconnects a peer that opens no session in time, even if it keeps sending', async (t) => {
  const { server, address, reasons, counters } = await listening(t, { strangerMs: 2000 });
  server.handle = (from, batch) => {
    from.send(batch);
    if (Buffer.from(batch).toString() === 'refuse me') from.close();
  };
  const [friend, silent, loud] = [await dealer(t, address), await dealer(t, address), await dealer(t, address)];
  friend.write(frame(0, 'hello'));
  const talking = setInterval(() => loud.write(frame(0, 'refuse me')), 50);
  t.after(() => clearInterval(talking));
  await until(() => silent.closed && loud.closed, 'both peers are disconnected');
  clearInterval(talking);
  assert.ok(loud.frames.length > 1, 'the peer got replies until the timeout');
  assert.equal(counters.silent, 2);
  assert.equal(reasons[0], 'connection aborted: the peer did not open a session in time');
  friend.write(frame(0, 'hello'));
  await until(() => friend.frames.length === 2, 'the peer with a session is still served');
});
