import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { cases } from './cases/index.js';
import { faults } from './drivers/faults.js';
import { runCase } from './run-case.js';

const broken = fileURLToPath(new URL('drivers/broken.js', import.meta.url));
/** Some faults show only as a timeout. Their cases run at the same time, so the file waits this long only once. */
const TIMEOUT_MS = 4000;

describe('a conformance case detects an SDK that', { concurrency: true }, () => {
  for (const [name, { caughtBy, reason }] of Object.entries(faults)) {
    test(name, async () => {
      const one = cases.find((each) => each.name === caughtBy);
      assert.ok(one, `there is no case "${caughtBy}"`);
      const outcome = await runCase(one, [process.execPath, broken, name], TIMEOUT_MS);
      assert.equal(outcome.result, 'failed');
      assert.match(outcome.reason, reason, [outcome.reason, ...outcome.trace].join('\n'));
    });
  }
});
