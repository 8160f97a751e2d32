import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Subscription } from '@trunkline/publisher/core';
import type { Message } from '@trunkline/subscriber/core';
import { MemorySystem } from '../support/memory-system.js';

const CODE = 1;

test('identical subscriptions get independent messages, and the credit is returned', async () => {
  const system = await MemorySystem.start([{ code: CODE }]);
  const client = system.client();
  let source: Subscription | undefined;
  system.provider().provide(CODE, (subscription) => {
    source = subscription;
  });
  const seen: unknown[][] = [[], []];
  for (const list of seen) {
    client.subscribe(CODE, {}, async (message) => {
      list.push([message.attrs.unit, message.body[0], message.body.at(-1)]);
      (message.attrs as Record<string, unknown>).unit = 'EUR';
      message.body.reverse();
      await undefined;
    });
  }
  await system.settle();
  // Send more than the receive window in total, so that leaked credit would stall the stream.
  const body = new Uint8Array(100_000).fill(1, 0, 1);
  for (let count = 0; count < 100; count++) {
    assert.equal(source!.respond(body, { attrs: { unit: 'USD' } }), true);
    await system.settle();
  }
  for (const list of seen) assert.deepEqual(list, new Array(100).fill(['USD', 1, 0]));
});

test('two callers of one deduplicated request get independent messages', async () => {
  const system = await MemorySystem.start([{ code: CODE }]);
  const client = system.client();
  system.provider().provide(CODE, () => Uint8Array.of(1, 2, 3));
  const answers = Promise.all([client.request(CODE), client.request(CODE)]);
  await system.settle();
  const [first, second] = (await answers) as [Message, Message];
  first.body.reverse();
  assert.deepEqual([...second.body], [1, 2, 3]);
});
