import assert from 'node:assert/strict';
import { test } from 'node:test';
import { inNextFrame } from '../../../subscriber-sdk/dist/react/frames.js';

test('a task runs once per frame, and rests after a slow frame for as long as it took', (t) => {
  const requested: (() => void)[] = [];
  Object.assign(globalThis, { requestAnimationFrame: (callback: () => void) => requested.push(callback) });
  let now = 0;
  t.mock.method(performance, 'now', () => now);
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const runs: number[] = [];
  const costs = [1, 100, 2000, 1];
  const task = () => {
    runs.push(now);
    now += costs.shift()!;
  };
  while (costs.length > 0) {
    inNextFrame(task);
    inNextFrame(task);
    for (const callback of requested.splice(0)) callback();
    t.mock.timers.tick(1);
    now += 10;
  }
  assert.deepEqual(runs, [0, 11, 211, 2711]);
});

test('without frames, a task runs once per second, and only one frame is requested', (t) => {
  const [requestAnimationFrame, task] = [t.mock.fn(), t.mock.fn()];
  Object.assign(globalThis, { requestAnimationFrame });
  t.mock.timers.enable({ apis: ['setTimeout'] });
  for (let step = 0; step < 30; step++) {
    inNextFrame(task);
    t.mock.timers.tick(100);
  }
  assert.deepEqual([task.mock.callCount(), requestAnimationFrame.mock.callCount()], [3, 1]);
});
