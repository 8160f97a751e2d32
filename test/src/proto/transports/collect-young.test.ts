import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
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
