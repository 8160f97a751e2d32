import assert from 'node:assert/strict';
import { test } from 'node:test';
import { assertSeedsPass, COMMON_CASES } from './run-seeds.js';
import { simulateOrdering } from './simulation.js';

test('ordered queues keep their promises in 6 seeds, which reach every topology', () =>
  assertSeedsPass([3, 4, 5, 7, 10, 11], COMMON_CASES, 1));

test('a seed of an ordered queue replays identically, with and without a trace', async () => {
  const traced = await simulateOrdering(3, () => {});
  assert.notEqual((await simulateOrdering(7)).fingerprint, traced.fingerprint);
  assert.deepEqual(await simulateOrdering(3), traced);
});
