import assert from 'node:assert/strict';
import { test } from 'node:test';
import { simulate } from './simulation.js';

for (const [first, last] of [
  [7, 16],
  [1001, 3000],
] as const) {
  test(`the protocol rules hold for the seeds ${first} to ${last}`, async () => {
    const failures: string[] = [];
    for (let seed = first; seed <= last; seed++) {
      const { failure, messages } = await simulate(seed);
      if (failure !== undefined) failures.push(`seed ${seed}: ${failure}`);
      else if (seed <= 16 && messages === 0) failures.push(`seed ${seed} delivered nothing`);
    }
    assert.deepEqual(failures, []);
  });
}
