import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ChunkSizes } from '../../../../dispatcher/dist/queues/storage/chunk-sizes.js';
import fc from '../../support/fast-check.js';

interface Chunk {
  readonly first: number;
  readonly last: number;
  readonly bytes: number;
}

const chunk = fc.record({ messages: fc.integer({ min: 1, max: 50 }), bytes: fc.integer({ min: 1, max: 5000 }) });

function filled(chunkList: readonly { messages: number; bytes: number }[]): { sizes: ChunkSizes; chunks: Chunk[] } {
  const sizes = new ChunkSizes();
  const chunks: Chunk[] = [];
  let first = 1;
  for (const { messages, bytes } of chunkList) {
    const last = first + messages - 1;
    chunks.push({ first, last, bytes });
    sizes.append(first, last, bytes);
    first = last + 1;
  }
  return { sizes, chunks };
}

const sum = (chunks: readonly Chunk[]) => chunks.reduce((total, { bytes }) => total + bytes, 0);

test('trims whole chunks and keeps the total size exact', async () => {
  await fc.assert(
    fc.property(fc.array(chunk, { maxLength: 30 }), fc.array(fc.nat(1500), { maxLength: 5 }), (chunkList, floors) => {
      const { sizes, chunks } = filled(chunkList);
      assert.equal(sizes.bytes, sum(chunks));
      for (const floor of floors.sort((one, other) => one - other)) {
        const left = chunks.filter(({ last }) => last > floor);
        const before = chunks.length;
        assert.equal(sizes.isWorthTrimming(floor), left.length < before, `${floor}`);
        sizes.trim(floor);
        chunks.splice(0, before - left.length);
        assert.equal(sizes.bytes, sum(chunks));
        assert.equal(sizes.isWorthTrimming(floor), false);
        assert.equal(sizes.oldestEnd, chunks.length > 1 ? chunks[0]!.last : undefined);
      }
      sizes.clear();
      assert.deepEqual([sizes.bytes, sizes.oldestEnd, sizes.isWorthTrimming(1e9)], [0, undefined, false]);
    }),
  );
});

test('merges the boundaries of many chunks, keeps the total exact and trims in steps', () => {
  const COUNT = 50_000;
  const MESSAGES = 10;
  const { sizes, chunks } = filled(
    Array.from({ length: COUNT }, (_, index) => ({ messages: MESSAGES, bytes: 100 + (index % 7) })),
  );
  assert.equal(sizes.bytes, sum(chunks));
  const upTo = [0];
  for (const { bytes } of chunks) upTo.push(upTo.at(-1)! + bytes);
  const stored = (floor: number) => upTo.at(-1)! - upTo[Math.floor(floor / MESSAGES)]!;
  let floor = 0;
  let steps = 0;
  for (let end = sizes.oldestEnd; end !== undefined; end = sizes.oldestEnd) {
    assert.ok(end > floor, `${end} after ${floor}`);
    assert.ok(sizes.isWorthTrimming(end));
    const before = sizes.bytes;
    sizes.trim(end);
    floor = end;
    steps++;
    assert.ok(sizes.bytes < before);
    // The estimate may be off only by the size of the parts with unknown chunk boundaries.
    const off = Math.abs(sizes.bytes - stored(floor));
    assert.ok(off <= 4 * 1024 * 11, `${off} bytes off at ${floor}`);
  }
  // The number of parts must stay limited, or each append would have to scan all of them.
  assert.ok(steps > 50 && steps <= 4096, `${steps} steps`);
  sizes.trim(COUNT * MESSAGES);
  assert.deepEqual([sizes.bytes, sizes.oldestEnd], [0, undefined]);
});

test('treats a restored queue as one part with unknown chunk boundaries, and trims it in steps', () => {
  const sizes = new ChunkSizes();
  sizes.append(1, 10_000, 1_000_000, true);
  assert.equal(sizes.isWorthTrimming(1000), false);
  assert.equal(sizes.oldestEnd, 1024);
  // Trimming up to `oldestEnd` must reduce the size, or enforcing a size limit would never finish.
  assert.equal(sizes.isWorthTrimming(1023), false);
  assert.equal(sizes.isWorthTrimming(1024), true);
  sizes.trim(1024);
  assert.equal(sizes.bytes, 1_000_000 - 102_400);
  sizes.append(10_001, 10_010, 50);
  sizes.trim(10_005);
  assert.deepEqual([sizes.bytes, sizes.oldestEnd], [50, undefined]);
});
