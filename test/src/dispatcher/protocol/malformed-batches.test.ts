import assert from 'node:assert/strict';
import { test } from 'node:test';
import { HEADER_BYTES, writeHeader } from '@trunkline/proto/internal';
import { ADDRESS, MemoryDispatcher } from '../../support/memory-dispatcher.js';

const service = (code: number | string, more: object = {}) => ({
  code,
  name: `s${code}`,
  providers: 'dynamic',
  ...more,
});

test('drops a malformed batch entirely and counts it by reason, without affecting other peers', async () => {
  const made = await MemoryDispatcher.start([service(100)]);
  const provider = await made.provider(100);
  const peer = await made.peer();
  peer.request(100, 1);
  await made.settle();
  const [request] = provider.take('REQUEST');
  provider.answer(request!);
  await made.settle();
  const bad = new Uint8Array(64);
  writeHeader(bad, 0, HEADER_BYTES, { type: 3 });
  writeHeader(bad, 32, 0xffffffff, { type: 1 });
  const unauthenticated = made.network.dial(ADDRESS, { onBatch: () => {} });
  for (const batch of [bad, new Uint8Array(0), new Uint8Array(1), new Uint8Array(5).fill(255)]) {
    unauthenticated.send(batch);
    provider.session.link.send(batch);
    await made.settle();
  }
  await made.settle();
  provider.respond(request!, 'fine');
  await made.settle();
  assert.deepEqual(
    peer.take('RESPONSE').map(({ body }) => body),
    ['fine'],
  );
  const { faults } = made.sessions[0]!.session;
  assert.deepEqual({ ...faults }, { length: 1, short: 2 });
  assert.ok(made.dispatcher.host.strangers >= 3);
  assert.equal(made.sessions.length, 2);
});
