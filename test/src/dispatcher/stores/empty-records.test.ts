import assert from 'node:assert/strict';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { SqliteStore } from '@trunkline/dispatcher/internal/stores';
import { unpackRecords } from '../../../../dispatcher/dist/stores/sqlite/record-batches.js';

test('a record with an empty value survives a restart', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'trunkline-'));
  t.after(() => rm(directory, { recursive: true, force: true }));
  const writer = new SqliteStore({ directory });
  await writer.open();
  await writer.commit({ append: [], put: new Map([['a', new Uint8Array(0)]]), trim: [], drop: [] });
  await writer.close();
  const reader = new SqliteStore({ directory });
  const { records, damages } = await reader.open();
  await reader.close();
  assert.deepEqual([records.get('a')?.length, damages], [0, []]);
});

test('accepts the checksum 0 of older store formats only for an empty value', () => {
  const unpack = (text: string) => unpackRecords([new TextEncoder().encode(text)]);
  assert.deepEqual([...new Map(unpack('000000010000000000000000a').records).keys()], ['a']);
  assert.equal(unpack('000000010000000100000000ab').damages.length, 1);
});
