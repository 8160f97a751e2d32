import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { join, sep } from 'node:path';
import { test } from 'node:test';
import { repository } from '../support/command.js';
import { SAMPLES, SLOW_FILES } from './extended.js';
import { parseOptions } from './options.js';
import { folderOf } from './report.js';
import { selectFiles } from './selection.js';

const select = (...args: string[]) => selectFiles(join(repository, 'test'), parseOptions(args));

test('npm test and test:extended together run every short test once', () => {
  assert.deepEqual([...select(), ...select('--extended')].sort(), select('--all'));
  assert.deepEqual(select('sim/'), select('--all', 'sim/'));
});

test('npm test covers every area of the product', () => {
  const covered = new Set(select().map(folderOf));
  assert.deepEqual(
    [...new Set(select('--all').map(folderOf))].filter((folder) => !covered.has(folder)),
    ['bench'],
  );
  assert.deepEqual(
    [...SAMPLES, ...SLOW_FILES].filter((name) => !existsSync(join(repository, `test/src/${name}.test.ts`))),
    [],
  );
});

test('npm test covers commands, contracts and ordered queues', () => {
  const words = [
    'dispatcher/commands/',
    'dispatcher/contracts/',
    'contract/calls',
    'contract/streams',
    'dist/queues/key-order',
  ];
  const basic = new Set(select());
  for (const word of words) {
    const files = select('--all').filter((file) => file.replaceAll(sep, '/').includes(word));
    assert.ok(files.length > 0 && files.every((file) => basic.has(file)), word);
  }
});
