// The API reports check types. These tests run the names and argument forms of earlier releases.
import assert from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { Daemon, deliveryCopy, PUBLISHER_RANGES, Publisher, type Run } from '@trunkline/dispatcher';
import { encodeMessage, Flag, Flusher, type Link, OFFSET, payload, Session, Type } from '@trunkline/proto';
import { nodeContext } from '@trunkline/proto/connect';
import { Consumer, Consumption } from '@trunkline/subscriber';
import type { Logger } from 'pino';
import { CODE, Confirms, MemoryQueueEngine } from '../support/memory-queue-engine.js';

function sessionParts() {
  const sent: Uint8Array[] = [];
  const link = { label: 'test', send: (batch: Uint8Array) => void sent.push(batch), close() {} } as unknown as Link;
  const events = { onOpen() {}, onControl() {}, onData() {}, onCredit() {}, onClosed() {} };
  return { sent, link, events, context: nodeContext() };
}

test('the Session constructor accepts a token as its fifth argument', (t) => {
  const { sent, link, events, context } = sessionParts();
  const session = new Session(link, context, events, new Uint8Array(8), 'secret');
  t.after(() => session.close('CLOSED', ''));
  session.hello();
  assert.equal(session.decode(payload.hello, sent[0]!, 0)?.token, 'secret');
  assert.equal(session.lastHeard, session.lastReceived);
});

test('Session.accept opens a session for a HELLO without the fields of later releases', (t) => {
  const { link, events, context } = sessionParts();
  const ids = { nonce: new Uint8Array(8), instance: new Uint8Array(16) };
  const hello = { ...ids, name: 'old', heartbeatMs: 1000, maxMessage: 1024, credit: 1024, token: '' };
  const session = Session.accept(link, context, events, hello);
  t.after(() => session.close('CLOSED', ''));
  assert.deepEqual([session.state, session.peer.name, session.peerFeatures], ['open', 'old', []]);
});

test('Flusher.hold defers flushing until release', () => {
  const flusher = new Flusher((run) => run());
  let flushes = 0;
  flusher.hold();
  flusher.add({ flush: () => void flushes++ });
  assert.equal(flushes, 0);
  flusher.release();
  assert.equal(flushes, 1);
});

test('Consumption is the Consumer class', () => {
  assert.equal(Consumption, Consumer);
});

test('a daemon has a pino logger and the old names of its reload methods', async (t) => {
  const folder = await mkdtemp(join(tmpdir(), 'trunkline-'));
  t.after(() => rm(folder, { recursive: true, force: true }));
  const file = join(folder, 'trunkline.json');
  const write = (...codes: number[]) => {
    const services = codes.map((code) => ({ code }));
    return writeFile(file, JSON.stringify({ listen: ['tcp://127.0.0.1:0'], services, log: { level: 'error' } }));
  };
  await write(1);
  const daemon = await Daemon.start({ file });
  t.after(() => daemon.stop());
  const log: Logger = daemon.log;
  assert.deepEqual(log.child({ part: 'test' }).bindings(), { part: 'test' });

  const { dispatcher } = daemon;
  await write(1, 2);
  assert.equal((await daemon.rehearse()).diff.services.added.length, 1);
  assert.equal((await dispatcher.reread(true)).diff.services.added.length, 1);
  assert.equal(dispatcher.configuration.services.length, 1);
  await daemon.reread();
  assert.equal(dispatcher.configuration.services.length, 2);
  assert.equal(dispatcher.rehearse(dispatcher.configuration).diff.unchanged, true);
  assert.equal(dispatcher.doorkeeper, dispatcher.authenticator);
  assert.deepEqual([dispatcher.cluster, dispatcher.otherNodes], [undefined, undefined]);
});

test('a queue serves a consumer written against the first release', async () => {
  const engine = await MemoryQueueEngine.start();
  const { queue } = engine;
  const deliveries: [count: number, delivery: number][] = [];
  const ends: string[] = [];
  const port = {
    ready: false,
    maxMessage: 1024,
    deliver: (_bytes: Uint8Array, _start: number, _end: number, count: number, delivery: number) =>
      void deliveries.push([count, delivery]),
    lost() {},
    ended: (reason: string) => void ends.push(reason),
  };
  const member = queue.join('workers', '', 'earliest', port, 10);
  const { group } = member;
  member.start();
  engine.publish(['a', 'b', 'c'], 1, new Confirms());
  await engine.settle();
  assert.deepEqual([queue.published, group.stored, deliveries], [3, true, []]);

  port.ready = true;
  member.wake();
  await engine.settle();
  assert.deepEqual([deliveries, group.outstanding, member.held.size], [[[3, 1]], 3, 3]);

  port.ready = false;
  member.ackSoon([{ first: 2, last: 2 }]);
  member.nack([{ first: 3, last: 3 }], 0, '');
  assert.deepEqual([...group.acked], [{ first: 2, last: 2 }]);
  assert.deepEqual([...group.ready], [{ first: 3, last: 3 }]);
  assert.deepEqual([group.heldBack, queue.acknowledged], [1, 1]);

  port.ready = true;
  member.wake();
  await engine.settle();
  assert.deepEqual([deliveries.at(-1), group.countOf(3), [...group.counts]], [[1, 2], 2, [[3, 2]]]);
  assert.equal(queue.deleteGroup('workers'), true);
  assert.equal(ends.length, 1);
});

test('a queue declared without messageTtl uses the default', async () => {
  const engine = await MemoryQueueEngine.start();
  const { messageTtl: _, ...options } = engine.queue.options;
  engine.queue.reconfigure(options);
  assert.equal(engine.queue.options.messageTtl, 0);
});

test('a Publisher survives encode and decode', () => {
  const publisher = new Publisher('p');
  publisher.assigned({ number: 1, count: 5, sequence: 11 } as Run);
  publisher.unassigned({ number: 5, count: 1 } as Run);
  publisher.forgetAbove(13);
  const decoded = Publisher.decode('p', publisher.encode());
  assert.deepEqual([decoded.id, decoded.last, decoded.lastSequence], ['p', 3, 13]);
  assert.equal(PUBLISHER_RANGES, 1024);
});

test('deliveryCopy derives the redelivered flag from the count if it is omitted', () => {
  const message = encodeMessage({ type: Type.RESPONSE, code: CODE }, 'body');
  const flags = (count: number) =>
    deliveryCopy(message, 0, message.length, { code: CODE, line: 1, count })[OFFSET.flags]!;
  assert.deepEqual([flags(1) & Flag.REDELIVERED, flags(2) & Flag.REDELIVERED], [0, Flag.REDELIVERED]);
});
