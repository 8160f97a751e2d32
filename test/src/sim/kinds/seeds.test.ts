import assert from 'node:assert/strict';
import { test } from 'node:test';
import { assertSeedsPass } from './run-seeds.js';
import { simulateKinds } from './simulation.js';

test('values, events and tables without options are current in 30 seeds, which reach every kind of trouble', () =>
  assertSeedsPass(30, 1));

test('a late reader is told of a loss after the newest event of a ring', async () => {
  assert.equal((await simulateKinds(664)).failure, undefined);
});

test('a seed of the kinds replays identically, with and without a trace', async () => {
  assert.deepEqual(await simulateKinds(3), await simulateKinds(3, () => {}));
});
