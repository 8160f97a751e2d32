import { test } from 'node:test';
import { killDuringOrderedJobs } from './key-order.js';

test('the jobs of each key run in order through 25 kills of a worker and 25 of the dispatcher', async (t) => {
  t.diagnostic(await killDuringOrderedJobs(25));
});
