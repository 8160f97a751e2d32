import assert from 'node:assert/strict';
import { test } from 'node:test';
import { canaries, runCanary } from './canaries.js';

// Each canary injects a bug, which proves that the checkers can fail.
for (const canary of canaries) {
  test(`the simulator detects an injected bug: ${canary.name}`, async () => {
    const { caught, failure } = await runCanary(canary);
    assert.ok(caught !== undefined, `not detected by ${canary.checkers}; the failure was: ${failure}`);
  });
}
