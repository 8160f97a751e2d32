import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ACTIONS, operate } from './operators.js';

for (const action of ACTIONS) {
  test(`replicated queues deliver every confirmed message, or name the remedy, after ${action}`, async () => {
    await operate(1, [action]);
  });
}

test('a standby whose disk stalls while it opens its copy does not hold up the next one', async () => {
  for (let seed = 2; seed <= 5; seed++) await operate(seed, ['stallStandbyDisk']);
});

test('a copy is not rebuilt from a log that was rolled back and then trimmed (seed 589)', async () => {
  await operate(589);
});

test('a seed always draws the same operator actions with the same outcome', async () => {
  assert.equal(await operate(3), await operate(3));
});
