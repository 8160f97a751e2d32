import assert from 'node:assert/strict';
import { test } from 'node:test';
import { assertSeedsPass } from './run-seeds.js';
import { simulateCalls } from './simulation.js';

test('answers are newer than their calls, and resends repeat no run, in 40 seeds that reach every trouble', () =>
  assertSeedsPass(40, 1));

test('a call that an edge moves while a node has lost its last provider is answered', async () => {
  const { failure, coverage } = await simulateCalls(848);
  assert.equal(failure, undefined);
  assert.ok(coverage!.has('provider deployment'));
});

test('a seed of the calls replays identically, with and without a trace', async () => {
  assert.deepEqual(await simulateCalls(3), await simulateCalls(3, () => {}));
});
