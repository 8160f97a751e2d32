import assert from 'node:assert/strict';
import { test } from 'node:test';
import { applyDelta, createDelta } from '@trunkline/proto/internal';
import * as reference from 'fossil-delta';
import fc from '../support/fast-check.js';

const encode = (value: unknown) => new TextEncoder().encode(JSON.stringify(value));
const apply = (base: Uint8Array, delta: Uint8Array) => applyDelta(base, delta, 0, 2 ** 24);

/** A value, and the same value with some parts replaced, inserted, deleted or repeated. */
const edited = fc
  .tuple(
    fc.oneof(fc.uint8Array({ maxLength: 3000, size: 'max' }), fc.uint8Array({ max: 1, maxLength: 3000, size: 'max' })),
    fc.array(fc.tuple(fc.nat(3000), fc.nat(80), fc.oneof(fc.uint8Array(), fc.nat(3000))), { maxLength: 6 }),
  )
  .map(([base, edits]) => {
    const target = [...base];
    for (const [at, count, insert] of edits)
      target.splice(at, count, ...(typeof insert === 'number' ? base.subarray(insert, insert + 100) : insert));
    return [base, Uint8Array.from(target)] as const;
  });

test('a delta is shorter than its target, and both this and the reference implementation rebuild the target', async () => {
  let count = 0;
  await fc.assert(
    fc.property(edited, ([base, target]) => {
      assert.deepEqual(apply(base, reference.createDelta(base, target)), target);
      const delta = createDelta(base, target);
      if (delta === undefined) return;
      count++;
      assert.ok(delta.length < target.length);
      assert.deepEqual(apply(base, delta), target);
      assert.deepEqual(reference.applyDelta(base, delta), target);
    }),
    { numRuns: 500 },
  );
  assert.ok(count > 300, `${count} deltas`);
});

test('a damaged or truncated delta gives no result other than the target', async () => {
  await fc.assert(
    fc.property(edited, fc.nat(), fc.nat(255), ([base, target], place, byte) => {
      const delta = reference.createDelta(base, target);
      assert.equal(apply(base, delta.subarray(0, place % delta.length)), undefined);
      delta[place % delta.length] = byte;
      // The checksum is a sum, so it misses a copy from elsewhere in a value of zeros and ones.
      const rebuilt = apply(base, delta) ?? target;
      assert.equal(rebuilt.length, target.length);
      if (base.some((each) => each > 1)) assert.deepEqual(rebuilt, target);
    }),
  );
});

test('a delta that announces a result above the limit is rejected', () => {
  const base = encode('x'.repeat(998));
  const delta = createDelta(base, base)!;
  assert.equal(applyDelta(base, delta, 32, 1032)?.length, 1032);
  assert.equal(applyDelta(base, delta, 32, 1031), undefined);
});

test('usual changes to a large document give small deltas, and an unrelated value gives none', () => {
  const rows = Array.from({ length: 3000 }, (_, id) => ({ id, state: 'on the way', code: (id * 7919).toString(36) }));
  const base = encode(rows);
  const changes = {
    field: rows.with(1500, { ...rows[1500]!, state: 'late' }),
    insertion: [{ id: -1 }, ...rows],
    deletion: rows.slice(100),
    move: [rows[2000], ...rows.toSpliced(2000, 1)],
  };
  for (const [name, changed] of Object.entries(changes)) {
    const { length } = createDelta(base, encode(changed))!;
    assert.ok(length < 120, `${name}: ${length} bytes`);
  }
  assert.equal(createDelta(base, encode(rows.map(({ id }) => id * 31))), undefined);
});
