import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  greetingFault,
  greeting as ownGreeting,
  pongFrame,
  readCommand,
  readyFault,
  readyFrame,
} from '../../../../../proto/dist/transports/zmtp/handshake.js';
import fc from '../../../support/fast-check.js';
import { COMMAND, command, commandBody, greeting, property } from './raw.js';

const read = (frame: Buffer) => readCommand(frame.subarray(2));

test('sends the ZMTP 3.1 NULL greeting and accepts every prefix of it', () => {
  assert.deepEqual(ownGreeting, greeting());
  for (let length = 0; length <= 64; length++) {
    assert.equal(greetingFault(ownGreeting.subarray(0, length)), undefined, `${length}`);
  }
});

test('accepts later versions, the as-server flag and arbitrary padding in a greeting', () => {
  for (const version of [
    [3, 0],
    [3, 255],
    [4, 0],
    [255, 0],
  ]) {
    assert.equal(greetingFault(greeting('NULL', version)), undefined);
  }
  const odd = greeting();
  odd.fill(0xee, 1, 9);
  odd.fill(0xee, 32);
  assert.equal(greetingFault(odd), undefined);
});

const notZeroMq = 'the peer does not use the ZeroMQ protocol';
const insecure = 'the peer requires a security mechanism that is not enabled here';
const wrong = (change: (bytes: Buffer) => void) => {
  const bytes = greeting();
  change(bytes);
  return bytes;
};

const faults: [string, Buffer, string, number][] = [
  ['HTTP', Buffer.from('GET / HTTP/1.1\r\nHost: x\r\n\r\n'), notZeroMq, 1],
  ['an early version of ZMTP', Buffer.from([0x01, 0x00]), notZeroMq, 1],
  ['an invalid signature end', wrong((bytes) => bytes.fill(0, 9, 10)), notZeroMq, 10],
  ['version 2', greeting('NULL', [2, 0]), 'the peer uses a ZeroMQ version older than 4', 11],
  ['version 0', greeting('NULL', [0, 0]), 'the peer uses a ZeroMQ version older than 4', 11],
  ['the mechanism CURVE', greeting('CURVE'), insecure, 32],
  ['the mechanism PLAIN', greeting('PLAIN'), insecure, 32],
  ['no mechanism', greeting(''), insecure, 32],
  ['a mechanism that only starts with NULL', greeting('NULLS'), insecure, 32],
  ['a mechanism whose last byte is not 0', wrong((bytes) => bytes.fill(1, 31, 32)), insecure, 32],
];

for (const [what, bytes, reason, known] of faults) {
  test(`rejects ${what} after ${known} bytes`, () => {
    for (let length = 0; length <= bytes.length; length++) {
      assert.equal(greetingFault(bytes.subarray(0, length)), length < known ? undefined : reason, `${length}`);
    }
  });
}

const types = ['ROUTER', 'DEALER', 'REQ', 'REP', 'PUB', 'SUB', 'XPUB', 'XSUB', 'PUSH', 'PULL', 'PAIR', 'dealer'];

test('accepts READY only with the socket type ROUTER, DEALER or none', () => {
  for (const type of types) {
    const fault = readyFault(read(command('READY', property('Socket-Type', type))));
    assert.equal(fault, ['ROUTER', 'DEALER'].includes(type) ? undefined : `the socket type ${type} is not supported`);
  }
  for (const data of [property('Identity', ''), property('Socket-Type', ''), '']) {
    assert.equal(readyFault(read(command('READY', data))), undefined);
  }
});

test('ignores other READY properties and the case of the property name', () => {
  const socketType = property('SOCKET-type', 'DEALER');
  const other = [property('Identity', 'x'.repeat(255)), property('X-Empty', ''), property('', 'nameless')];
  for (const data of [[socketType], [...other, socketType], [socketType, ...other]]) {
    assert.equal(readyFault(readCommand(commandBody('READY', Buffer.concat(data)))), undefined);
  }
});

test('rejects a truncated READY', () => {
  const data = property('Socket-Type', 'DEALER');
  for (let length = 1; length < data.length; length++) {
    const broken = read(command('READY', data.subarray(0, length)));
    assert.equal(readyFault(broken), 'the peer sent a malformed READY command', `${length}`);
  }
});

test('rejects any other command in place of READY, and reports the reason of an ERROR', () => {
  for (const name of ['PING', 'PONG', 'ready', 'READYX', 'INITIATE', 'SUBSCRIBE']) {
    const other = read(command(name, property('Socket-Type', 'DEALER')));
    assert.equal(readyFault(other), 'the peer did not complete the handshake');
  }
  assert.equal(readyFault(undefined), 'the peer did not complete the handshake');
  assert.equal(readyFault(read(command('ERROR', '\x07no room'))), 'the peer rejected the connection: no room');
  for (const silent of ['\0', ''])
    assert.equal(readyFault(read(command('ERROR', silent))), 'the peer rejected the connection');
});

test('readCommand requires a complete, non-empty name', () => {
  assert.equal(readCommand(Buffer.alloc(0)), undefined);
  assert.equal(readCommand(Buffer.from([0, 1, 2])), undefined);
  assert.equal(readCommand(Buffer.from([3, 65, 66])), undefined);
  assert.deepEqual(readCommand(Buffer.from([2, 65, 66])), { name: 'AB', data: Buffer.alloc(0) });
  assert.deepEqual(readCommand(Buffer.from([1, 65, 0, 255])), { name: 'A', data: Buffer.from([0, 255]) });
});

test('parsing arbitrary bytes as a command or READY never throws', async () => {
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 100 }), fc.boolean(), (bytes, asReady) => {
      const data = Buffer.from(bytes);
      const fault = readyFault(asReady ? read(command('READY', data)) : readCommand(data));
      assert.ok(fault === undefined ? asReady : typeof fault === 'string');
    }),
    { numRuns: 500 },
  );
});

test('sends well-formed READY frames that it would accept itself', () => {
  for (const own of ['ROUTER', 'DEALER'] as const) {
    const frame = readyFrame(own);
    assert.deepEqual([frame[0], frame[1]], [COMMAND, frame.length - 2]);
    assert.equal(readyFault(read(frame)), undefined);
  }
});

test('a PONG echoes up to 16 bytes of the PING context', () => {
  for (const length of [0, 1, 16]) {
    const context = Buffer.alloc(length, 7);
    assert.deepEqual(pongFrame(context), command('PONG', context));
  }
  assert.deepEqual(pongFrame(Buffer.alloc(300, 7)), command('PONG', Buffer.alloc(16, 7)));
});
