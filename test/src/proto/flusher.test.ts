import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Flusher, HEADER_BYTES, Outgoing, Type } from '@trunkline/proto/internal';

test('reports a failing flush and still flushes the other items', () => {
  const faults: unknown[] = [];
  const flushed: string[] = [];
  const flusher = new Flusher(
    () => {},
    (error) => faults.push(error),
  );
  flusher.beginStep();
  flusher.add({ flush: () => flushed.push('first') });
  flusher.add({
    flush: () => {
      throw new Error('a bug');
    },
  });
  flusher.add({ flush: () => flushed.push('third') });
  flusher.endStep();
  flusher.endStep();
  assert.deepEqual(flushed, ['first', 'third']);
  assert.equal(faults.length, 1);
});

test('throws a flush error after the other items when there is no fault listener', () => {
  const flushed: string[] = [];
  const flusher = new Flusher(() => {});
  flusher.add({
    flush: () => {
      throw new Error('a bug');
    },
  });
  flusher.add({ flush: () => flushed.push('second') });
  assert.throws(() => flusher.flush(), /a bug/);
  assert.deepEqual(flushed, ['second']);
  flusher.flush();
});

test('flushes an item added during a flush in the same pass, and ignores a nested flush', () => {
  const flushed: string[] = [];
  const flusher = new Flusher(() => {});
  flusher.add({
    flush: () => {
      flushed.push('first');
      flusher.add({ flush: () => flushed.push('third') });
      flusher.flush();
    },
  });
  flusher.add({ flush: () => flushed.push('second') });
  flusher.flush();
  assert.deepEqual(flushed, ['first', 'second', 'third']);
});

test('the send buffer stays small under light load and grows under heavy load', () => {
  const outgoing = new Outgoing();
  const sent: Uint8Array[] = [];
  const link = { send: (batch: Uint8Array) => sent.push(batch) };
  for (let count = 0; count < 100; count++) {
    outgoing.message({ type: Type.CREDIT });
    outgoing.flush(link);
  }
  assert.ok(Math.max(...sent.map(({ buffer }) => buffer.byteLength)) <= 1024);
  sent.length = 0;
  for (let round = 0; round < 3; round++) {
    for (let count = 0; count < 16384; count++) outgoing.message({ type: Type.CREDIT });
    outgoing.flush(link);
  }
  assert.equal(
    sent.reduce((sum, batch) => sum + batch.length, 0),
    3 * 16384 * HEADER_BYTES,
  );
  assert.equal(sent.at(-2)?.buffer.byteLength, 262144);
  outgoing.rest();
  outgoing.message({ type: Type.CREDIT });
  outgoing.flush(link);
  assert.ok((sent.at(-1)?.buffer.byteLength ?? 0) <= 1024, 'the slab is small again after rest()');
});
