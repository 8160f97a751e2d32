import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Handlers } from '@trunkline/dispatcher/internal';
import { encodeMessage } from '@trunkline/proto/internal';
import { MemoryDispatcher, noHandlers } from '../../support/memory-dispatcher.js';

const TYPE = 130;
const COST = 10;

test("does not probe or resend while a provider's received messages are waiting to be processed", async () => {
  const onMessage = () => {
    dispatching.runtime.time += COST;
  };
  const handlers: Handlers = { ...noHandlers, application: new Map([[TYPE, { onMessage }]]) };
  const service = {
    code: 100,
    providers: 'dynamic',
    probeAfter: '300ms',
    probeMisses: 1,
    resendAfter: '200ms',
    resendCap: '200ms',
  };
  const dispatching = await MemoryDispatcher.start([service], {}, handlers);
  const { runtime: world } = dispatching;
  const provider = await dispatching.provider(100);
  const subscriber = await dispatching.peer();
  subscriber.request(100, 1, { params: 'live' });
  await dispatching.settle();
  provider.answer(provider.take('REQUEST')[0]!);
  await dispatching.settle();
  subscriber.request(100, 2, { params: 'not answered yet' });
  await dispatching.settle();
  const [request] = provider.take('REQUEST');
  const expensive = encodeMessage({ type: TYPE, code: 100 }, 'x');
  for (let count = 0; count < 100; count++) provider.session.sendData(expensive, 0, expensive.length, 1);
  provider.answer(request!);
  await world.advance(700);
  assert.deepEqual(provider.take(), []);
  assert.deepEqual(
    subscriber.take().map(({ type }) => type),
    ['ACCEPTED'],
    'only the ACCEPTED of the first stream has arrived, and no STATUS',
  );
  // Other sessions are still served in the meantime.
  subscriber.request(7, 3);
  await world.advance(40);
  assert.deepEqual(
    subscriber.take().map(({ type }) => type),
    ['REFUSED'],
  );
  await world.advance(400);
  assert.deepEqual(
    subscriber.take().map(({ type }) => type),
    ['ACCEPTED'],
  );
  await world.advance(400);
  assert.ok(provider.take('PROBE').length >= 2, 'both streams are probed afterwards');
});

test('shutdown first processes the messages that were already received', async () => {
  const onMessage = () => {
    dispatching.runtime.time += COST;
  };
  const handlers: Handlers = { ...noHandlers, application: new Map([[TYPE, { onMessage }]]) };
  const dispatching = await MemoryDispatcher.start([{ code: 100, providers: 'dynamic' }], {}, handlers);
  const provider = await dispatching.provider(100);
  const subscriber = await dispatching.peer();
  subscriber.request(100, 1);
  await dispatching.settle();
  const [request] = provider.take('REQUEST');
  provider.answer(request!);
  await dispatching.settle();
  const expensive = encodeMessage({ type: TYPE, code: 100 }, 'x');
  for (let count = 0; count < 100; count++) provider.session.sendData(expensive, 0, expensive.length, 1);
  provider.respond(request!, 'the last');
  await dispatching.settle();
  const stopped = dispatching.dispatcher.stop();
  await dispatching.runtime.advance(5000);
  await stopped;
  assert.deepEqual(
    subscriber.take('RESPONSE').map(({ body }) => body),
    ['the last'],
  );
  assert.equal(dispatching.sessions.length, 0);
});
