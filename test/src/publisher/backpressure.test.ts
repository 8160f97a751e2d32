import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Subscription } from '@trunkline/publisher/core';
import type { MemoryLink } from '../support/memory-link.js';
import { FRONT, MemorySystem } from '../support/memory-system.js';

const item = 'x'.repeat(1000);
/** The SDK's buffer for the initial responses of a stream, in receive windows. */
const BUFFER = 8;

/** Calls `respond` `count` times in a loop and returns the number of responses that were sent. */
function flood(source: Subscription, count: number): number {
  let taken = 0;
  for (let index = 0; index < count; index++) if (source.respond(item, { key: `${taken}` })) taken++;
  return taken;
}

async function flooded(consume: boolean) {
  const system = await MemorySystem.start([{ code: 100, overflow: ['block'] }], { session: { outbox: '64KiB' } });
  system.server.runtime.tap = () => {};
  const provider = system.provider();
  let source: Subscription | undefined;
  provider.provide(100, (subscription) => {
    source = subscription;
  });
  const client = system.client();
  const got: string[] = [];
  const { promise: gate, resolve: release } = Promise.withResolvers<void>();
  client.subscribe(100, {}, (message) => {
    got.push(message.key);
    return consume ? undefined : gate;
  });
  await system.settle();
  return { system, provider, source: source!, got, release };
}

test('respond signals backpressure in a tight loop, limits memory and loses no accepted response', async () => {
  const { system, source, got } = await flooded(true);
  const [link] = system.server.network.links(FRONT) as [MemoryLink];
  const accepted = link.peer!;
  const before = process.memoryUsage().arrayBuffers;
  const taken = flood(source, 100_000);
  const { receiveWindow } = system.server.configuration.session;
  assert.ok(taken >= 1 && taken * 1000 < (1 + BUFFER) * receiveWindow + 2000, `${taken} responses were accepted`);
  assert.ok(process.memoryUsage().arrayBuffers - before < (2 + BUFFER) * receiveWindow + 1e6);
  // Further responses are rejected until `drained` resolves.
  let hasDrained = false;
  const drained = source.drained().then(() => {
    hasDrained = true;
  });
  assert.equal(source.respond(item), false);
  assert.equal(hasDrained, false);
  await system.settle();
  await drained;
  assert.deepEqual(
    got,
    Array.from({ length: taken }, (_, index) => `${index}`),
  );
  assert.equal(accepted.closed, false);
});

test("a slow subscriber applies backpressure to the provider, which limits the dispatcher's memory", async () => {
  const { system, source, got, release } = await flooded(false);
  let taken = 0;
  for (let round = 0; round < 50; round++) {
    for (let index = 0; index < 1000; index++) if (source.respond(item, { key: `${taken}` })) taken++;
    await system.settle();
  }
  const { receiveWindow } = system.server.configuration.session;
  assert.ok(taken * 1000 < (3 + BUFFER) * receiveWindow, `${taken} responses were accepted`);
  assert.deepEqual(got, ['0']);
  release();
  await system.advance(1000);
  assert.deepEqual(
    got,
    Array.from({ length: taken }, (_, index) => `${index}`),
  );
});
