import { execFileSync } from 'node:child_process';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { pathToFileURL } from 'node:url';
import { testFormat } from '../dispatcher/stores/format.js';
import { repository } from '../support/command.js';
import { type Release, requires } from '../support/requirements.js';
import { buildRelease } from './versions.js';

/**
 * Tests that the current dispatcher opens a data directory that the release writes now, with every feature of the store.
 * Each call needs its own process, like the tests of the stored fixtures.
 */
export async function testStoreOf(release: Release, fixture: string): Promise<void> {
  const history = requires('git', 'git-history');
  if (history.skip) return void test(`a data directory of ${release} opens whole`, history);
  const { root } = await buildRelease(release);
  const folder = join(root, 'written/');
  mkdirSync(folder);
  execFileSync(process.execPath, [join(repository, 'test/fixtures/make-store.mjs'), '--build', root, '--into', folder]);
  testFormat(fixture, pathToFileURL(folder));
}
