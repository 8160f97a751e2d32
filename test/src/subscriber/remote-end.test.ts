import assert from 'node:assert/strict';
import { test } from 'node:test';
import { configure } from '../support/memory-dispatcher.js';
import { MemorySystem, record } from '../support/memory-system.js';

async function running() {
  const system = await MemorySystem.start([{ code: 100 }, { code: 200 }]);
  const provider = system.provider();
  const current = new Map<number, { end(options?: object): boolean; respond(body: string): boolean }>();
  provider.provide({ from: 1, to: 1000 }, (subscription) => {
    current.set(subscription.code, subscription);
    subscription.respond('first');
  });
  const client = system.client();
  const given: unknown[] = [];
  const subscription = client.subscribe(100, {}, (message) => void given.push(message));
  const output = record(subscription);
  const beside = record(client.subscribe(200));
  await system.settle();
  return { system, provider, current, client, subscription, given, said: output, beside };
}

test('removing a service ends its subscription once with a reason, without resubscribing', async () => {
  const { system, client, subscription, given, said, beside } = await running();
  system.server.reload(configure([{ code: 200 }]));
  await system.advance(1000);
  system.server.reload(configure([{ code: 100 }, { code: 200 }]));
  await system.advance(60_000);
  assert.deepEqual(said, ['live', 'first', 'end SERVICE_REMOVED']);
  assert.equal(subscription.state, 'ended');
  assert.ok(given.every((message) => typeof (message as { text?: unknown }).text === 'function'));
  assert.deepEqual(beside, ['live', 'first'], 'the other service is unaffected');
  // The application can subscribe again explicitly.
  const again = record(client.subscribe(100));
  await system.settle();
  assert.deepEqual(again, ['live', 'first']);
  await subscription.unsubscribe();
});

test('a stream ended by its provider emits one end event with the reason', async () => {
  const { system, current, said, beside } = await running();
  current.get(100)!.end({ code: 'FORBIDDEN', message: 'licence is over' });
  await system.advance(60_000);
  assert.deepEqual(
    [said, beside],
    [
      ['live', 'first', 'end FORBIDDEN'],
      ['live', 'first'],
    ],
  );
});

test('a stream becomes stale when its provider leaves, and live when a provider returns', async () => {
  const { system, provider, said } = await running();
  await provider.close();
  await system.advance(60_000);
  assert.deepEqual(said, ['live', 'first', 'stale']);
  system.provider().provide(100, (fresh) => void fresh.respond('again'));
  await system.settle();
  assert.deepEqual(said, ['live', 'first', 'stale', 'gap 0 history', 'live', 'again']);
});
