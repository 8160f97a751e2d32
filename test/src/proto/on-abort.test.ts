import assert from 'node:assert/strict';
import { getEventListeners } from 'node:events';
import { test } from 'node:test';
import { onAbort, Waiters } from '@trunkline/proto/internal';

test('uses one abort listener per signal and removes it with the last callback', async () => {
  const controller = new AbortController();
  const { signal } = controller;
  const ended: number[] = [];
  const calls = Array.from({ length: 20 }, (_, call) => onAbort(signal, () => ended.push(call)));
  const waiters = new Waiters();
  const waiting = waiters.wait(signal);
  assert.equal(getEventListeners(signal, 'abort').length, 1);
  for (const take of calls.splice(2)) take();
  waiters.resolve();
  await waiting;
  assert.equal(getEventListeners(signal, 'abort').length, 1);
  controller.abort();
  assert.deepEqual(ended, [0, 1]);
  for (const take of calls) take();
  assert.equal(getEventListeners(signal, 'abort').length, 0);
});
