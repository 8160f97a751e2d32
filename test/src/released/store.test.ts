// Needs its own process, like the tests of the stored fixtures.
// The current dispatcher opens a data directory that the last release writes now, with every feature of the store.
import { execFileSync } from 'node:child_process';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { pathToFileURL } from 'node:url';
import { testFormat } from '../dispatcher/stores/format.js';
import { repository } from '../support/command.js';
import { LAST_RELEASE, requires } from '../support/requirements.js';
import { buildRelease } from './versions.js';

const history = requires('git', 'git-history');

if (history.skip) test(`a data directory of ${LAST_RELEASE} opens whole`, history);
else {
  const { root } = await buildRelease(LAST_RELEASE);
  const folder = join(root, 'written/');
  mkdirSync(folder);
  execFileSync(process.execPath, [join(repository, 'test/fixtures/make-store.mjs'), '--build', root, '--into', folder]);
  testFormat('store-4', pathToFileURL(folder));
}
