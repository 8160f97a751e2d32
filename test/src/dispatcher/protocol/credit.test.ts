import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ApplicationHandler, Handlers } from '@trunkline/dispatcher/internal';
import { encodeMessage, readU32, Type } from '@trunkline/proto/internal';
import type { RawPeer } from '../../support/memory-dispatcher.js';
import { MemoryDispatcher, noHandlers, nothing } from '../../support/memory-dispatcher.js';

const service = { code: 100, name: 'test', providers: 'dynamic' };
const TYPE = 130;

function sendApplication(peer: RawPeer, body: string): void {
  const message = encodeMessage({ type: TYPE, code: 100 }, body);
  const at = peer.session.reserveData(message.length);
  assert.ok(at >= 0);
  peer.session.target.set(message, at);
}

/** Starts a dispatcher whose application message handler is `act`. */
function world(act: ApplicationHandler['onMessage']): Promise<MemoryDispatcher> {
  const handlers: Handlers = { ...noHandlers, application: new Map([[TYPE, { onMessage: act }]]) };
  return MemoryDispatcher.start([service], {}, handlers);
}

test('forwards application messages only while the provider has credit, and reports the number forwarded', async () => {
  const taken: number[] = [];
  const made = await world((_message, context) => void taken.push(context.forward()));
  const provider = await made.providerPeer({ receiveWindow: 1024 });
  provider.offer(100);
  const sender = await made.peer();
  await made.settle();
  provider.consuming = false;
  const body = 'x'.repeat(300);
  for (let count = 0; count < 10; count++) sendApplication(sender, body);
  await made.settle();
  const { length } = encodeMessage({ type: TYPE }, body);
  const room = Math.ceil(1024 / length);
  assert.deepEqual(taken, [...Array(room).fill(1), ...Array(10 - room).fill(0)]);
  assert.equal(provider.take(`APPLICATION(${TYPE})`).length, room);
  provider.resume();
  await made.settle();
  sendApplication(sender, body);
  await made.settle();
  assert.equal(taken.at(-1), 1);
});

test('drops a reply to an application message if the sender has no credit or the reply is too large', async () => {
  const taken: boolean[] = [];
  let size = 100;
  const made = await world((_message, context) => void taken.push(context.reply(TYPE, new Uint8Array(size))));
  const sender = await made.peer({ receiveWindow: 200, maxMessage: 1000 });
  sender.consuming = false;
  for (let count = 0; count < 4; count++) sendApplication(sender, 'x');
  await made.settle();
  assert.deepEqual(taken, [true, true, false, false]);
  sender.resume();
  size = 2000;
  await made.settle();
  sendApplication(sender, 'x');
  await made.settle();
  assert.equal(taken.at(-1), false);
  assert.equal(sender.closed, undefined);
});

test('refuses an admin request if the session has no credit for the reply or the reply is too large', async () => {
  const made = await MemoryDispatcher.start([service]);
  const poor = await made.peer({ receiveWindow: 100 });
  poor.consuming = false;
  for (let request = 1; request <= 3; request++) poor.request(0, request, { params: { show: 'status' } });
  await made.settle();
  assert.equal(poor.take('RESPONSE').length, 1);
  assert.deepEqual(
    poor.take('REFUSED').map(({ fields }) => [fields.request, fields.code, fields.retryable]),
    [
      [2, 'LIMIT_EXCEEDED', true],
      [3, 'LIMIT_EXCEEDED', true],
    ],
  );
  const small = await made.peer({ maxMessage: 512 });
  small.request(0, 1, { params: { show: 'status' } });
  await made.settle();
  assert.equal(small.take('RESPONSE').length, 0);
  assert.equal(small.take('REFUSED')[0]!.fields.code, 'MESSAGE_TOO_LARGE');
  assert.deepEqual(made.leftovers(), nothing);
});

test('a snapshot consumes session credit, including its SNAPSHOT_END message', async () => {
  const made = await MemoryDispatcher.start([{ ...service, keep: 'last' }]);
  const provider = await made.provider(100);
  const subscriber = await made.peer();
  subscriber.request(100, 1);
  await made.settle();
  provider.answer(provider.take('REQUEST')[0]!);
  await made.settle();
  const [peer] = made.sessions.filter(({ provider: side }) => side === undefined);
  const before = peer!.session.credit;
  subscriber.consuming = false;
  subscriber.request(100, 2);
  await made.settle();
  const [end] = subscriber.take('RESPONSE');
  assert.ok(end !== undefined);
  assert.equal(before - peer!.session.credit, readU32(encodeMessage({ type: Type.RESPONSE }), 0));
});
