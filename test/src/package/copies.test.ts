import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ConfigurationError } from '@trunkline/dispatcher';
import { TrunklineError } from '@trunkline/proto';

test('instanceof recognizes a TrunklineError from another copy of the package', async () => {
  const other = await import(new URL('../../../lib/proto.js', import.meta.url).href);
  assert.notEqual(other.TrunklineError, TrunklineError);
  assert.ok(new other.TrunklineError('TIMEOUT') instanceof TrunklineError);
  assert.ok(new TrunklineError('TIMEOUT') instanceof other.TrunklineError);
});

test('instanceof rejects other errors, and distinguishes subclasses', () => {
  const others: unknown[] = [null, 'text', { name: 'TrunklineError', retryable: true }, new Error()];
  for (const value of others) assert.equal(value instanceof TrunklineError, false);
  assert.equal(new TrunklineError('CONFIG_INVALID') instanceof ConfigurationError, false);
});
