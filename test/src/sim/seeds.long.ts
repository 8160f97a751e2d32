import assert from 'node:assert/strict';
import { test } from 'node:test';
import { simulate } from './simulation.js';

for (const [first, last] of [
  [7, 16],
  [1001, 3000],
] as const) {
  test(`the protocol rules hold for the seeds ${first} to ${last}`, async () => {
    for (let seed = first; seed <= last; seed++) {
      const { failure, messages } = await simulate(seed);
      assert.equal(failure, undefined, `seed ${seed}: ${failure instanceof Error ? failure.stack : failure}`);
      if (seed <= 16) assert.ok(messages > 0, `seed ${seed} delivered nothing`);
    }
  });
}
