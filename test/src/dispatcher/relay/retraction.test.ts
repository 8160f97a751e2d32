// An edge moves a call only after its central dispatcher has given it back (PROTOCOL.md §18.1).
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { payload, Type } from '@trunkline/proto/internal';
import { MemoryRelays } from '../../support/memory-relays.js';
import { A, B, start } from './three-entries.js';

test('a call runs once if its provider arrives while the edge is leaving for another dispatcher', async () => {
  for (const address of [A, B]) {
    for (let arrival = 0; arrival < 3600; arrival += 70) {
      const { world, serve, call, runs } = await start('relay');
      world.runtime.latency = 50;
      const arrived = call();
      await world.advance(arrival);
      await serve(address, () => 'answer');
      await world.advance(15_000);
      assert.deepEqual([arrived.outcome, runs], ['answer', [address]], `after ${arrival} ms`);
    }
  }
});

test('a call leaves a dispatcher that goes silent before it has given the call back', async () => {
  const { world, serve, call, runs } = await start('relay');
  const result = call();
  await world.advance(1000);
  const link = world.network.links(A)[0]!;
  for (const end of [link, link.peer!]) end.pause();
  await serve(B, () => 'answer');
  await world.advance(10_000);
  assert.deepEqual([result.outcome, runs], ['answer', [B]]);
});

test('a stopping dispatcher does not give back a call whose answer waits for credit', async () => {
  const { world, client, serve, call } = await start('relay');
  client.subscribe(1, { params: { id: 1 } }, () => {});
  const result = call();
  await world.advance(1000);
  // The dispatcher receives neither the edge's CANCEL nor more credit.
  const link = world.network.links(A)[0]!;
  link.pause();
  await world.advance(2000);
  let answer = (_: string) => {};
  await serve(A, (run) => {
    if ((run.params as { id: number }).id === 0) return new Promise((resolve) => (answer = resolve));
    for (let sent = 0; sent < 6; sent++) run.respond(new Uint8Array(2 ** 20));
    return undefined;
  });
  answer('answer');
  await world.advance(10);
  assert.equal(result.outcome, 'pending');
  await serve(B, () => 'again');
  void world.dispatchers.get(A)!.stop();
  link.resume();
  await world.advance(10_000);
  assert.equal(result.outcome, 'answer');
});

test('a stopping dispatcher gives back at most maxSubscriptions requests, and does not count cancelled ones', async () => {
  const world = new MemoryRelays();
  const central = await world.start(A, [{ code: 1 }], { session: { maxSubscriptions: 2 } });
  await world.provider(A, 1);
  const edge = await world.peer(A);
  edge.session.send({ type: Type.ROUTES });
  // This call keeps the shutdown waiting.
  edge.request(1, 1, { call: true });
  await world.settle();
  void central.stop();
  edge.request(1, 2);
  edge.cancel(2, 1);
  for (const request of [3, 4, 5]) edge.request(1, request);
  for (const request of [2, 3, 4, 5])
    edge.session.send({ type: Type.CANCEL, code: 1, sequence: 1 }, payload.cancel.encode({ request }));
  await world.settle();
  assert.deepEqual(
    edge.take('REFUSED').map(({ fields }) => fields.request),
    [3, 4],
  );
});
