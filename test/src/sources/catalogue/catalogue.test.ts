import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { test } from 'node:test';
import { read, rows } from '../../docs/repository.js';
import { requires } from '../../support/requirements.js';
import { apis } from './apis.js';
import { feeds } from './feeds.js';
import { formats } from './formats.js';
import { CATALOGUE, testEntries } from './vendor.js';

test('every entry of the catalogue has a test and a row in the index, and its module has under 40 lines', () => {
  const files = readdirSync(CATALOGUE);
  const entries = files.flatMap((file) => /^(.*)\.jsonc$/.exec(file)?.[1] ?? []).sort();
  // server-outages.long.ts runs the commands against real servers.
  assert.deepEqual([...Object.keys({ ...apis, ...feeds, ...formats }), 'mosquitto', 'psql', 'redis'].sort(), entries);
  const listed = rows(read('examples/sources/README.md'), /\.jsonc/).map(([cell]) => /([\w-]+)\.jsonc/.exec(cell!)![1]);
  assert.deepEqual(listed.sort(), entries);
  for (const name of entries.filter((entry) => files.includes(`${entry}.mjs`)))
    assert.ok(read(`examples/sources/${name}.mjs`).trimEnd().split('\n').length < 40, name);
});

test('the entries deliver the data of their vendors', { concurrency: true }, (t) =>
  testEntries(t, { ...apis, ...feeds }),
);

test(
  'the entries that need packages deliver the data of their vendors',
  { ...requires('catalogue-packages'), concurrency: true },
  (t) => testEntries(t, formats),
);
