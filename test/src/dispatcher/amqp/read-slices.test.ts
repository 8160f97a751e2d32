import assert from 'node:assert/strict';
import { Duplex } from 'node:stream';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { Timers } from '@trunkline/proto/internal';
import { nodeContext } from '@trunkline/proto/internal/connect';
import { ReadSlices } from '../../../../dispatcher/dist/amqp/connection/read-slices.js';
import { AmqpTestServer } from '../../support/amqp-test-server.js';
import { MemoryQueue } from './memory-broker.js';
import { HEADER, method, publish } from './raw-client.js';

const LARGE = 8192;

/** Returns slices whose readers take 0.125 ms for each chunk, and a record of the decoded chunks. */
function setUp(more = {}) {
  let time = 0;
  const clock = { now: () => time };
  const timers = new Timers(clock);
  const decoded: string[] = [];
  const reader = (name: string) => ({
    decode({ length }: Uint8Array) {
      time += 0.125;
      decoded.push(`${name}:${length}`);
    },
  });
  return {
    slices: new ReadSlices({ clock, timers, ...more }),
    timers,
    decoded,
    reader,
    pass: (ms: number) => (time += ms),
  };
}

test('decodes the bursts of many connections in turns, and small requests at once', () => {
  const { slices, timers, decoded, reader } = setUp();
  for (const name of 'abcdef') slices.submit(reader(name), new Uint8Array(LARGE));
  slices.submit(reader('request'), new Uint8Array(20));
  assert.deepEqual(decoded.splice(0), ['a:8192', 'b:8192', 'request:20']);
  timers.advance();
  slices.submit(reader('late'), new Uint8Array(LARGE));
  assert.deepEqual(decoded.splice(0), ['c:8192', 'd:8192']);
  timers.advance();
  timers.advance();
  assert.deepEqual(decoded, ['e:8192', 'f:8192', 'late:8192']);
});

test('a small read does not overtake the waiting input of its own connection', () => {
  const { slices, timers, decoded, reader } = setUp();
  const one = reader('one');
  for (const length of [LARGE, LARGE, LARGE, 20]) slices.submit(one, new Uint8Array(length));
  assert.ok(slices.holds(one));
  timers.advance();
  assert.deepEqual(decoded, ['one:8192', 'one:8192', 'one:8212']);
  assert.ok(!slices.holds(one));
});

test('the next slice begins as soon as pending input has been read, without a timer delay', () => {
  const scheduled: (() => void)[] = [];
  const { slices, decoded, reader } = setUp({ afterInput: (run: () => void) => scheduled.push(run) });
  for (const name of 'abc') slices.submit(reader(name), new Uint8Array(LARGE));
  assert.equal(scheduled.length, 1);
  scheduled.pop()!();
  assert.deepEqual(decoded, ['a:8192', 'b:8192', 'c:8192']);
  scheduled.pop()!();
  assert.equal(scheduled.length, 0, 'nothing is scheduled while no large reads arrive');
});

test('a slice grows with the time that other work takes, up to 5 ms, and shrinks again', () => {
  const { slices, timers, decoded, reader, pass } = setUp();
  for (let index = 0; index < 100; index++) slices.submit(reader(`${index}`), new Uint8Array(LARGE));
  const readsAfter = (otherWork: number) => {
    decoded.length = 0;
    pass(otherWork);
    timers.advance();
    return decoded.length;
  };
  assert.deepEqual([2, 3, 1000, 0].map(readsAfter), [2, 8, 40, 2]);
});

test('a connection pauses while its input waits, and publishes that input if the socket closes', async (context) => {
  // Every reading of this clock takes 5 ms, and no further slice begins, so only the first large read is decoded.
  let time = 0;
  const clock = { now: () => (time += 5) };
  const settings = { context: { ...nodeContext({ name: 'test' }), clock, afterInput() {} } };
  const server = await AmqpTestServer.open(context, {}, settings);
  const queue = new MemoryQueue('q');
  server.broker.queues.set('q', queue);
  const socket = new Duplex({ read() {}, write: (_chunk, _encoding, done) => done() });
  const connection = server.listener.accept(socket, 'test', '');
  const login = { clientProperties: new Map(), mechanism: 'PLAIN', locale: 'en_US' };
  for (const bytes of [
    HEADER,
    method(0, 'connection.start-ok', { ...login, response: Buffer.from('\0guest\0guest') }),
    method(0, 'connection.tune-ok', { channelMax: 2047, frameMax: 131_072, heartbeat: 0 }),
    method(0, 'connection.open', { virtualHost: '/' }),
    method(1, 'channel.open', {}),
    publish(1, 'q', 'a'.repeat(LARGE)),
    publish(1, 'q', 'b'.repeat(LARGE)),
  ]) {
    socket.push(bytes);
    await setImmediate();
  }
  assert.equal(queue.ready.length, 1);
  assert.ok(connection.paused);
  socket.destroy();
  await setImmediate();
  assert.equal(queue.ready.length, 2);
});
