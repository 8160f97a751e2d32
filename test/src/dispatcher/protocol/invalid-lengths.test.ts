import assert from 'node:assert/strict';
import { test } from 'node:test';
import { HEADER_BYTES, OFFSET, Type, writeHeader, writeU32 } from '@trunkline/proto/internal';
import type { RawPeer } from '../../support/memory-dispatcher.js';
import type { MemoryLink } from '../../support/memory-link.js';
import { FRONT, MemorySystem } from '../../support/memory-system.js';

/** Returns single-message batches with a 10-byte body and invalid length fields. */
function invalidBatches(): Uint8Array[] {
  const make = (change: (batch: Uint8Array) => void, type: number = Type.RESPONSE) => {
    const batch = new Uint8Array(HEADER_BYTES + 10);
    // Use an outdated generation, because a CANCEL for the current generation is valid with any payload.
    writeHeader(batch, 0, batch.length, { type, code: 100, line: 1, generation: 0xffffffff });
    change(batch);
    return batch;
  };
  const lengths = [0xffffffff, 0x80000000, 0x7fffffff, 43, 0, 1, 31, 2 ** 24];
  const batches = lengths.map((length) => make((batch) => writeU32(batch, 0, length)));
  for (const words of [0, 7, 11, 255]) {
    batches.push(
      make((batch) => {
        batch[OFFSET.words] = words;
      }),
    );
  }
  for (const meta of [11, 0xffff]) {
    batches.push(
      make((batch) => {
        batch[OFFSET.meta] = meta & 0xff;
        batch[OFFSET.meta + 1] = meta >>> 8;
      }),
    );
  }
  // For every control message type, add a protobuf field whose declared length exceeds the payload.
  for (let type = 0; type < 64; type++) {
    batches.push(
      make((batch) => {
        batch.set([0x0a, 0xff, 0xff, 0xff, 0xff, 0x0f, 0x12, 0xff, 0xff, 0xff], HEADER_BYTES);
      }, type),
    );
  }
  for (let cut = 0; cut < HEADER_BYTES; cut++) batches.push(make(() => {}).subarray(0, cut));
  // Exclude BYE and RESET, which always close the session.
  return batches.filter((batch) => batch[OFFSET.type] !== Type.BYE && batch[OFFSET.type] !== Type.RESET);
}

test('the dispatcher drops and counts batches with invalid lengths without affecting subscriptions', async () => {
  const system = await MemorySystem.start([{ code: 100 }]);
  let respond: (body: string) => void = () => {};
  system.provider().provide(100, (subscription) => {
    respond = (body) => subscription.respond(body);
  });
  const got: string[] = [];
  const client = system.client();
  client.subscribe(100, {}, (message) => void got.push(message.text()));
  await system.settle();
  const bad: RawPeer = await system.server.peer();
  const before = process.memoryUsage().arrayBuffers;
  for (const [index, batch] of invalidBatches().entries()) {
    bad.link.send(batch);
    await system.settle();
    respond(`${index}`);
    await system.settle();
    assert.equal(got.at(-1), `${index}`);
  }
  assert.equal(got.length, invalidBatches().length);
  assert.ok(process.memoryUsage().arrayBuffers - before < 4e6);
  const faults = system.server.sessions.map(({ session }) =>
    Object.values(session.faults).reduce((sum, count) => sum + count, 0),
  );
  assert.ok(Math.max(...faults) > 40, `${faults}`);
});

test('the SDKs drop and count batches with invalid lengths and stay connected', async () => {
  const system = await MemorySystem.start([{ code: 100 }]);
  let respond: (body: string) => void = () => {};
  const provider = system.provider();
  provider.provide(100, (subscription) => {
    respond = (body) => subscription.respond(body);
  });
  const client = system.client();
  const got: string[] = [];
  client.subscribe(100, {}, (message) => void got.push(message.text()));
  await system.settle();
  const ends = system.server.network.links(FRONT).map((link) => (link as MemoryLink).peer!);
  for (const batch of invalidBatches()) for (const end of ends) end.send(batch);
  await system.settle();
  respond('still here');
  await system.settle();
  assert.deepEqual(got, ['still here']);
  assert.deepEqual([client.state, provider.state], ['connected', 'connected']);
  const { faults } = client.connection.session!;
  assert.ok(Object.values(faults).reduce((sum, count) => sum + count, 0) > 40);
});
