import assert from 'node:assert/strict';
import { test } from 'node:test';
import { PageArena, type PageBlock } from '../../../../dispatcher/dist/memory/page-arena.js';
import { MemoryRuntime } from '../../support/memory-link.js';

const KIB = 1024;

test('compacts slabs that a few old blocks keep alive, and releases everything at the end', async () => {
  const runtime = new MemoryRuntime();
  let accounted = 0;
  const add = (bytes: number) => {
    accounted += bytes;
  };
  const arena = new PageArena({ add }, runtime.timers);
  const contents = (index: number) => new Uint8Array(index === 100 ? 5000 * KIB : 60 * KIB + index).fill(index % 251);
  const kept = new Map<number, PageBlock>();
  const blocks = Array.from({ length: 700 }, (_, index) => arena.store(contents(index)));
  assert.ok(accounted > 40_000 * KIB);
  for (const [index, block] of blocks.entries()) {
    if (index % 50 === 0) kept.set(index, block);
    else arena.free(block);
  }
  await runtime.advance(1000);
  assert.ok(accounted < 10_000 * KIB, `${accounted} bytes are accounted`);
  for (const [index, block] of kept) {
    const copy = new Uint8Array(block.length);
    arena.read(block, copy, 0);
    assert.equal(Buffer.compare(copy, contents(index)), 0);
    arena.free(block);
  }
  await runtime.advance(1000);
  assert.deepEqual([accounted, arena.releasable], [0, 0]);
});
