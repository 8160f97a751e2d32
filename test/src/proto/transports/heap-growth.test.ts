import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { HeapGrowth } from '../../../../proto/dist/transports/heap-growth.js';

const MIB = 1024 * 1024;

test('a small heap gets extra headroom only while full collections are frequent', () => {
  const growth = new HeapGrowth();
  let now = 0;
  const percents = [1000, 10_000, 1000, 100, 2000, 4000].map((interval) => {
    now += interval;
    growth.collected(now, 10 * MIB);
    return growth.percentFor(10 * MIB);
  });
  assert.deepEqual(percents, [300, 100, 100, 300, 300, 100]);
});

test('a larger heap gets less headroom, even while full collections are frequent', () => {
  const growth = new HeapGrowth();
  const percents = [16, 32, 100, 300].map((mebibytes) => {
    growth.collected(100, mebibytes * MIB);
    return growth.percentFor(mebibytes * MIB);
  });
  assert.deepEqual(percents, [200, 100, 100, 0]);
});

test('the young generation grows beyond 8 MiB only in a large heap', () => {
  const growth = new HeapGrowth();
  assert.deepEqual([growth.youngFactorFor(4 * MIB), growth.youngFactorFor(7.9 * MIB)], [2, 1]);
  growth.collected(100, 60 * MIB);
  assert.equal(growth.youngFactorFor(7.9 * MIB), 1);
  growth.collected(200, 200 * MIB);
  assert.equal(growth.youngFactorFor(7.9 * MIB), 2);
});

const moduleUrl = (name: string) => import.meta.resolve(`../../../../proto/dist/transports/${name}.js`);

/** Runs a program in a process with its own V8 flags, and returns the number that it assigns to `result`. */
async function measure(body: string): Promise<number> {
  const program = `
    import { once } from 'node:events';
    import { Worker } from 'node:worker_threads';
    import { collectAll, collectGarbageEarly } from '${moduleUrl('collect-young')}';
    import { updateYoungGrowth, withoutYoungGrowth } from '${moduleUrl('heap-growth')}';
    function sizeOf(name) {
      return process.getBuiltinModule('v8').getHeapSpaceStatistics().find((each) => each.space_name === name).space_size;
    }
    function youngSizeUnderLoad() {
      const survivors = [];
      for (let n = 0; n < 1e6; n++) survivors[n % 1e5] = { n };
      return sizeOf('new_space');
    }
    collectGarbageEarly();
    ${body}
    console.log(String(result));`;
  const { stdout } = await promisify(execFile)(process.execPath, ['--input-type=module', '-e', program]);
  return Number.parseFloat(stdout);
}

test('the young generation stays limited after a worker thread has started', async () => {
  const growth = await measure(`
    // The young generation temporarily exceeds its capacity during incremental marking.
    process.getBuiltinModule('v8').setFlagsFromString('--no-incremental-marking');
    updateYoungGrowth(${8 * MIB});
    const initial = youngSizeUnderLoad();
    await once(new Worker('', { eval: true }), 'exit');
    // A collection during the thread's start is not limited.
    const before = Math.max(initial, sizeOf('new_space'));
    const result = youngSizeUnderLoad() - before;`);
  assert.ok(growth < MIB, `it grew by ${growth} bytes`);
});

test('the young generation keeps its size during a startup, and grows afterwards', async () => {
  const share = await measure(`
    process.getBuiltinModule('v8').setFlagsFromString('--no-incremental-marking');
    const during = await withoutYoungGrowth(async () => youngSizeUnderLoad());
    const result = during / youngSizeUnderLoad();`);
  assert.ok(share <= 0.5, `it had ${share} of its later size`);
});

test('forced collections release partly empty pages', async () => {
  const share = await measure(`
    globalThis.objects = Array.from({ length: 4e5 }, (_, n) => ({ n }));
    for (let round = 0; round < 2; round++) collectAll();
    const before = sizeOf('old_space');
    for (let n = 0; n < objects.length; n += 5) objects.fill(0, n, n + 2);
    for (let round = 0; round < 6; round++) collectAll();
    const result = sizeOf('old_space') / before;`);
  assert.ok(share < 0.85, `${share} of the pages remain`);
});

test('a forced collection does not limit later worker threads', async () => {
  const size = await measure(`
    collectAll();
    const report = 'process.getBuiltinModule("worker_threads").parentPort.postMessage(youngSizeUnderLoad())';
    const [result] = await once(new Worker([sizeOf, youngSizeUnderLoad, report].join(';'), { eval: true }), 'message');`);
  assert.ok(size > 4 * MIB, `the young generation has ${size} bytes`);
});
