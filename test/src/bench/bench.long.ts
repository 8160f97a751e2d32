import assert from 'node:assert/strict';
import { test } from 'node:test';
import { compareWithItself } from './harness.js';

test('measures calls over the SDK and HTTP, and compares two checkouts in turns', async (t) => {
  const measured = await compareWithItself(t, 'request,http-jwt');
  assert.deepEqual(measured, ['request-1 trunkline,base', 'request-64 trunkline,base', 'http-jwt trunkline,base']);
});

test('measures answered calls during and after an overload', async (t) => {
  const measured = await compareWithItself(t, 'overload');
  assert.deepEqual(measured, ['overload-300 trunkline,base', 'overload-after trunkline,base']);
});
