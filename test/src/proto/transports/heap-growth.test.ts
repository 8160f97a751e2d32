import assert from 'node:assert/strict';
import { test } from 'node:test';
import { HeapGrowth } from '../../../../proto/dist/transports/heap-growth.js';

const MIB = 1024 * 1024;

test('a small heap gets extra headroom only while full collections are frequent', () => {
  const growth = new HeapGrowth();
  let now = 0;
  const percents = [1000, 10_000, 1000, 100, 2000, 4000].map((interval) => {
    now += interval;
    growth.collected(now);
    return growth.percentFor(25 * MIB);
  });
  assert.deepEqual(percents, [300, 100, 100, 300, 300, 100]);
});

test('a larger heap gets less headroom, even while full collections are frequent', () => {
  const growth = new HeapGrowth();
  growth.collected(100);
  assert.deepEqual([growth.percentFor(100 * MIB), growth.percentFor(300 * MIB)], [100, 0]);
});
