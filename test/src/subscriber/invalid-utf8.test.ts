import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Flag, HEADER_BYTES, OFFSET, Type, writeHeader } from '@trunkline/proto/internal';
import type { Provider, Subscription } from '@trunkline/publisher/core';
import { MemorySystem, record } from '../support/memory-system.js';

const wrong = new Uint8Array([0xff, 0xfe]);

/** Sends a raw response whose metadata or JSON body is invalid UTF-8, bypassing the SDK's validation. */
function respondWrong(provider: Provider, line: number, generation: number, where: 'key' | 'tag' | 'json'): void {
  const session = provider.connection!.session!;
  const meta = where === 'json' ? new Uint8Array(0) : Uint8Array.of(where === 'tag' ? 0x0a : 0x12, 2, ...wrong);
  const length = HEADER_BYTES + meta.length + wrong.length;
  const at = session.reserveData(length);
  const flags = where === 'json' ? Flag.JSON : 0;
  writeHeader(session.target, at, length, {
    type: Type.RESPONSE,
    code: 100,
    line,
    generation,
    flags,
    metaLength: meta.length,
  });
  session.target.set(meta, at + HEADER_BYTES);
  session.target.set(wrong, at + HEADER_BYTES + meta.length);
}

for (const where of ['key', 'tag', 'json'] as const) {
  test(`invalid UTF-8 in the ${where} causes one error event, and delivery continues without a reconnect`, async () => {
    const system = await MemorySystem.start([{ code: 100, keep: { lastPerKey: 10 } }]);
    let line = 0;
    const { tap } = system.server.runtime;
    system.server.runtime.tap = (from, batch) => {
      tap(from, batch);
      if (batch[OFFSET.type] === Type.REQUEST && from.startsWith('from')) {
        line = new DataView(batch.buffer).getUint32(OFFSET.line, true);
      }
    };
    const provider = system.provider();
    let source: Subscription | undefined;
    provider.provide(100, (subscription) => {
      source = subscription;
    });
    const client = system.client();
    const read = (message: { key: string; json(): unknown }) => [message.key, message.json()];
    const got: unknown[] = [];
    const subscription = client.subscribe(100, {}, (message) => void got.push(read(message)));
    const errors: string[] = [];
    subscription.on('error', ({ code }) => errors.push(code));
    const filtered = record(client.subscribe(100, { filter: 'key == "good" && body == 1' }));
    const latest = record(client.subscribe(100, { return: 'latest', rate: 1000 }));
    await system.settle();
    source!.respond(1, { key: 'good' });
    respondWrong(provider, line, source!.generation, where);
    source!.respond(1, { key: 'good' });
    await system.advance(10_000);
    assert.deepEqual(got, [
      ['good', 1],
      ['good', 1],
    ]);
    assert.equal(errors.length, 1);
    assert.ok(['META_INVALID', 'BODY_INVALID'].includes(errors[0]!), errors[0]);
    assert.deepEqual(filtered, ['live', '1', '1']);
    assert.ok(latest.includes('1'));
    // The invalid response is retained too, and a late subscriber still receives the valid ones.
    const late = record(client.subscribe(100));
    await system.advance(10_000);
    assert.ok(late.includes('1'));
    assert.equal(system.wire.filter(({ type }) => type === 'HELLO').length, 2);
  });
}
