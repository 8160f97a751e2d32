import assert from 'node:assert/strict';
import { test } from 'node:test';
import { assertSeedsPass } from './run-seeds.js';
import { simulateCommands } from './simulation.js';

test('commands keep their promises in 40 seeds, which reach every kind of trouble', () => assertSeedsPass(40, 1));

test('a seed of commands replays identically, with and without a trace', async () => {
  const traced = await simulateCommands(3, () => {});
  assert.notEqual((await simulateCommands(4)).fingerprint, traced.fingerprint);
  assert.deepEqual(await simulateCommands(3), traced);
});
