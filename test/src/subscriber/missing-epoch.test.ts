import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Flag } from '@trunkline/proto/internal';
import type { Subscription } from '@trunkline/subscriber/core';
import { EPOCH, setUp } from './fake-dispatcher.js';

const NONE = new Uint8Array(0);

function record(subscription: Subscription): string[] {
  const lines: string[] = [];
  subscription.on('gap', () => lines.push('gap'));
  subscription.on('message', ({ sequence }) => lines.push(`message ${sequence}`));
  return lines;
}

for (const [name, first, second] of [
  ['both sessions', NONE, NONE],
  ['the first session', NONE, EPOCH],
  ['the second session', EPOCH, NONE],
] as const) {
  for (const resumed of [false, true]) {
    test(`delivers a new run after a gap if the dispatcher omits the epoch in ${name} (resumed: ${resumed})`, async () => {
      const { client, dispatcher, world, reconnect } = await setUp();
      dispatcher.onRequest = (asked) => dispatcher.accept(asked, { epoch: first });
      const lines = record(client.subscribe(100));
      await world.settle();
      dispatcher.respond(1, 60);
      await world.settle();
      dispatcher.onRequest = (asked) => dispatcher.accept(asked, { epoch: second, resumed });
      await reconnect();
      dispatcher.respond(1, 1);
      await world.settle();
      assert.deepEqual(lines, ['message 60', 'gap', 'message 1']);
    });
  }
}

test('delivers after a gap if the start position has no epoch and lies beyond the stream', async () => {
  const { client, dispatcher, world } = await setUp();
  dispatcher.onRequest = (asked) => dispatcher.accept(asked, { sequence: 2, resumed: true });
  const lines = record(client.subscribe(100, { start: { after: 60 } }));
  await world.settle();
  dispatcher.respond(1, 3);
  await world.settle();
  assert.deepEqual(lines, ['gap', 'message 3']);
});

test('a start position without an epoch does not apply to a later run', async () => {
  const { client, dispatcher, world, reconnect } = await setUp();
  dispatcher.onRequest = (asked) => dispatcher.accept(asked, { sequence: 60, resumed: true });
  const lines = record(client.subscribe(100, { start: { after: 60 } }));
  await world.settle();
  const epoch = Uint8Array.of(2);
  dispatcher.onRequest = (asked) => {
    dispatcher.accept(asked, { epoch, snapshot: true });
    dispatcher.respond(1, 0, undefined, { flags: Flag.SNAPSHOT | Flag.SNAPSHOT_END });
    dispatcher.respond(1, 1);
  };
  await reconnect();
  dispatcher.onRequest = (asked) => dispatcher.accept(asked, { epoch, sequence: 1, resumed: true });
  await reconnect();
  dispatcher.respond(1, 2);
  await world.settle();
  assert.deepEqual(lines, ['gap', 'message 1', 'message 2']);
});
