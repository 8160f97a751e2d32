import assert from 'node:assert/strict';
import { test } from 'node:test';
import { requires } from '../../support/requirements.js';
import { assertLinear, measure } from './many-queues.js';

test('50,000 queues cost the same per queue as 5,000, and restart within 400 MiB', requires('linux'), async (t) => {
  const few = await measure(t, 5000);
  const many = await measure(t, 50_000);
  assertLinear(few, many);
  assert.ok(many.residentMiB <= 400, `${many.residentMiB} MiB after the restart`);
  // Compare with an empty dispatcher, so that the limit does not depend on the speed of the machine.
  const empty = Math.max(few.emptyStart, many.emptyStart);
  assert.ok(many.restart <= 5 * empty, `a restart takes ${many.restart} s of CPU time, an empty start ${empty} s`);
});
