import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { GCProfiler } from 'node:v8';
import {
  collectGarbageEarly,
  collectYoung,
  needsFullCollection,
} from '../../../../proto/dist/transports/collect-young.js';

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

test('old buffers force a full collection at once, and growth of the heap only once per minute', () => {
  const first = { outside: 4e6, heap: 15e6 };
  assert.equal(needsFullCollection({ ...first, outside: 8e6 }, first, 4000), true);
  assert.equal(needsFullCollection({ ...first, heap: 19e6 }, first, 4000), false);
  assert.equal(needsFullCollection({ ...first, heap: 19e6 }, first, 60_000), true);
  assert.equal(needsFullCollection(first, first, 60_000), false);
});
