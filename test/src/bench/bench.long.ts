import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { compareWithItself, type Result, start } from './harness.js';

test('measures calls over the SDK and HTTP, and compares two checkouts in turns', async (t) => {
  const measured = await compareWithItself(t, 'request,http-jwt');
  assert.deepEqual(measured, ['request-1 trunkline,base', 'request-64 trunkline,base', 'http-jwt trunkline,base']);
});

test('measures answered calls during and after an overload', async (t) => {
  const measured = await compareWithItself(t, 'overload');
  assert.deepEqual(measured, ['overload-300 trunkline,base', 'overload-after trunkline,base']);
});

test('measures every case of the survey beside its baseline', async (t) => {
  const run = start(t, ['survey', '--quick', '--json', 'result.json']);
  assert.equal(await run.exited, 0, run.output());
  const { rows } = JSON.parse(readFileSync(join(run.folder, 'result.json'), 'utf8')) as Result;
  assert.ok(rows.some(({ name }) => name === 'survey-query-command-100'));
  for (const { name, medians } of rows) assert.ok(medians.trunkline! > 0 && medians.baseline! > 0, name);
});
