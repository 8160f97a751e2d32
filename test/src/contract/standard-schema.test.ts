import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Service } from '../../../contract/dist/service.js';
import { parse } from '../../../contract/dist/validation.js';

test('a result with falsy issues is a success, as Standard Schema specifies', () => {
  for (const issues of [undefined, null, false]) {
    const body = { '~standard': { version: 1, vendor: 'own', validate: (value: unknown) => ({ value, issues }) } };
    assert.equal(parse({ name: 'orders', body } as unknown as Service, 'body', 7), 7);
  }
});
