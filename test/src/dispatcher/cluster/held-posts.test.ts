import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Timers } from '@trunkline/proto/internal';
import { RemotePushes } from '../../../../dispatcher/dist/cluster/streams/remote-pushes.js';
import { sleep } from '../../../../dispatcher/dist/core/waiting.js';

test('posts that wait for NATS keep their order, and one that has timed out is not delivered', async () => {
  let time = 0;
  const now = () => time;
  const timers = new Timers({ now });
  const pass = async (ms: number) => {
    for (const end = time + ms; time < end; time++) {
      timers.advance();
      await new Promise(setImmediate);
    }
  };
  const delivered: number[] = [];
  const acceptAll = (_code: number, events: { message: Uint8Array }[]) =>
    events.map(({ message }) => ({ sequence: delivered.push(message[0]!) }));
  const membership = { isUnheard: true };
  const pushes = new RemotePushes(
    { core: { now, context: { timers } }, pushes: { acceptAll } } as never,
    { self: 'a', ownerOf: () => 'a', membership } as never,
    { serve() {} } as never,
    {} as never,
    { hasMissed: () => false } as never,
  );
  const posts: Promise<unknown>[] = [];
  for (const value of [1, 2, 3, 4, 5]) {
    membership.isUnheard = value < 5;
    posts.push(pushes.push(1, [{ params: '', message: Uint8Array.of(value) }], value === 2 ? 10 : 10_000));
    await pass(30);
  }
  await pass(100);
  assert.deepEqual(delivered, [1, 3, 4, 5]);
  assert.deepEqual(await posts[1], ['unowned']);
});

test('held posts follow each other without a round trip once the owner takes events again', async () => {
  let time = 0;
  const now = () => time;
  const timers = new Timers({ now });
  const delivered: number[] = [];
  const callInTurn = (_node: string, _kind: string, request: Uint8Array) => {
    const isTaken = time >= 1000;
    const reply = JSON.stringify([isTaken ? { sequence: delivered.push(request.at(-1)!) } : 'unowned']);
    return { answer: sleep(timers, 150).then(() => new TextEncoder().encode(reply)) };
  };
  const pushes = new RemotePushes(
    { core: { now, context: { timers }, memory: { share: () => 2 ** 30 } } } as never,
    { self: 'b', ownerOf: () => 'a', routeTo: () => ({}) } as never,
    { serve() {}, callInTurn } as never,
    { refusal() {} } as never,
    { hasMissed: () => false } as never,
  );
  const waits: number[] = [];
  for (; time < 4500; time += 10) {
    const since = time;
    const event = { params: '', message: Uint8Array.of(time / 20) };
    if (time < 4000 && time % 20 === 0) void pushes.push(1, [event], 10_000).then(() => waits.push(time - since));
    timers.advance();
    await new Promise(setImmediate);
  }
  assert.deepEqual(delivered, [...Array(200).keys()]);
  assert.ok(Math.max(...waits.slice(-100)) < 200, `${waits.at(-1)} ms`);
});
