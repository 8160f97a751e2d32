import assert from 'node:assert/strict';
import { test } from 'node:test';
import { payload, Type } from '@trunkline/proto/internal';
import { MemoryDispatcher } from '../../support/memory-dispatcher.js';

test('a slow request that waits for the value becomes live after it has left a shared subscription', async () => {
  const server = await MemoryDispatcher.start([{ code: 1, keep: 'last' }]);
  const provider = await server.provider(1);
  const subscriber = await server.peer();
  const start = { from: payload.StartFrom.AFTER, sequence: 1, epoch: Uint8Array.of(1) };
  for (const request of [1, 2]) subscriber.request(1, request, { start });
  await server.settle();
  const [run] = provider.take('REQUEST');
  provider.answer(run!);
  await server.settle();
  for (const open of [false, true])
    subscriber.session.send({ type: Type.FLOW }, payload.flow.encode({ request: 2, room: 10_000, held: 0, open }));
  await server.settle();
  const lines = [...new Set(subscriber.take('ACCEPTED').map(({ line }) => line))];
  assert.equal(lines.length, 2);
  subscriber.take();
  provider.respond(run!, 'current');
  await server.settle();
  assert.deepEqual(new Set(subscriber.take('STATUS').map(({ line }) => line)), new Set(lines));
});
