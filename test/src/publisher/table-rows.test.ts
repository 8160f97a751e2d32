import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ABSENT, TableRows } from '../../../publisher-sdk/dist/table-rows.js';

test('only the current rows of a table count towards its 256 MiB', () => {
  const rows = new TableRows();
  const mebibyte = 'x'.repeat(2 ** 20);
  for (let count = 0; count < 512; count++) rows.put(String(count % 256), mebibyte);
  rows.put('0', ABSENT);
  rows.put('last', mebibyte);
  assert.throws(() => rows.put('beyond', 'x'), { code: 'LIMIT_EXCEEDED' });
});
