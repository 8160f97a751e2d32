import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { GCProfiler } from 'node:v8';
import { collectGarbageEarly, collectYoung } from '../../../../proto/dist/transports/collect-young.js';

test('runs a full garbage collection when the process is idle after a burst', async (t) => {
  const timer = { unref: () => timer, refresh: () => timer };
  const { mock } = t.mock.method(globalThis, 'setTimeout', () => timer);
  collectGarbageEarly();
  for (let batch = 0; batch < 100; batch++) collectYoung(1024 * 1024);
  await nextTurn();
  assert.equal(mock.callCount(), 1);
  const profiler = new GCProfiler();
  profiler.start();
  (mock.calls[0]!.arguments[0] as () => void)();
  assert.ok(profiler.stop().statistics.some(({ gcType }) => gcType === 'MarkSweepCompact'));
});

test('a growing heap between 24 and 48 MiB gets a full collection, but at most one in 6 seconds', () => {
  const script = fileURLToPath(new URL('./growing-heap-scenario.js', import.meta.url));
  const collections = Number(execFileSync(process.execPath, [script], { encoding: 'utf8' }));
  assert.ok(collections >= 1 && collections <= 4, `${collections} full collections in 24 seconds`);
});
