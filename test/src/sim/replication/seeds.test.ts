import assert from 'node:assert/strict';
import { test } from 'node:test';
import { simulate } from './simulation.js';

test('every copy equals the model after lost, delayed and repeated appends, stale reads and frozen homes', async (t) => {
  const totals = await simulate(1, 6);
  t.diagnostic(JSON.stringify(totals));
  for (const [name, count] of Object.entries(totals)) assert.ok(count >= 5, `the runs had only ${count} ${name}`);
});

test('a seed of the replication simulator always gives the same run', async () => {
  assert.deepEqual(await simulate(13, 13), await simulate(13, 13));
});
