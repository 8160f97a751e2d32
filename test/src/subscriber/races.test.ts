import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Client } from '@trunkline/subscriber/core';
import { ordinal } from '../support/memory-dispatcher.js';
import { MemorySystem } from '../support/memory-system.js';

test('resets the sequence of a subscription when its epoch changes', async () => {
  const system = await MemorySystem.start([{ code: 100, keep: 'last' }]);
  const provider = system.provider();
  provider.provide(100, (subscription) => {
    for (let n = 1; n <= 5; n++) subscription.respond(n);
  });
  const subscription = system.client().subscribe(100, {}, () => {});
  const seen: unknown[] = [];
  subscription.on('accepted', ({ snapshot }) => seen.push([snapshot, subscription.sequence]));
  await system.advance(1000);
  assert.equal(ordinal(subscription.sequence), 5);
  await system.server.restart();
  await system.advance(10_000);
  assert.deepEqual(seen.at(-1), [true, 0]);
  assert.equal(ordinal(subscription.sequence), 5);
});

test('an abort drops buffered messages even after the stream has ended', async () => {
  const system = await MemorySystem.start([{ code: 100 }]);
  system.provider().provide(100, (subscription) => {
    for (let n = 1; n <= 5; n++) subscription.respond(n);
    subscription.end();
  });
  const aborter = new AbortController();
  const seen: unknown[] = [];
  const subscription = system.client().subscribe(100, { signal: aborter.signal }, async (message) => {
    seen.push(message.json());
    await system.sleep(1000);
  });
  await system.advance(1500);
  assert.equal(subscription.state, 'ended');
  aborter.abort();
  await system.advance(10_000);
  assert.deepEqual(seen, [1, 2]);
});

test('a refusal that crosses a cancellation is not a protocol violation', async () => {
  const system = await MemorySystem.start([{ code: 100 }]);
  const connection = system.dial();
  const client = new Client(connection);
  await system.advance(100);
  const subscription = client.subscribe(999);
  await subscription.unsubscribe();
  await system.advance(100);
  assert.deepEqual({ ...connection.session!.faults }, {});
});
