import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Handlers } from '@trunkline/dispatcher/internal';
import { encodeMessage } from '@trunkline/proto/internal';
import { MemoryDispatcher, noHandlers } from '../../support/memory-dispatcher.js';

const service = { code: 100, name: 'test', providers: 'dynamic' };

test('counts a rejected handler promise as a handler error and keeps the session open', async () => {
  const onMessage = async () => {
    throw new Error('later');
  };
  const handlers: Handlers = { ...noHandlers, application: new Map([[130, { onMessage }]]) };
  const made = await MemoryDispatcher.start([service], {}, handlers);
  const peer = await made.peer();
  for (let count = 0; count < 3; count++) {
    const message = encodeMessage({ type: 130, code: 100 }, 'x');
    peer.session.sendData(message, 0, message.length, 1);
  }
  await made.settle();
  assert.equal(made.dispatcher.core.counters.handlerErrors, 3);
  assert.equal(peer.closed, undefined);
});
