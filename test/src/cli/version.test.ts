import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { buildCommit } from '@trunkline/dispatcher/internal/cli';
import { temporaryFolder } from '../support/cli-daemon.js';
import { repository, trunkline } from '../support/command.js';

test('--version prints the version of the package, and the commit as build metadata', async (context) => {
  const { version } = JSON.parse(readFileSync(join(repository, 'package.json'), 'utf8')) as { version: string };
  const command = trunkline(context, ['--version']);
  assert.equal(await command.exited, 0);
  assert.deepEqual(command.out.trimEnd().split('+'), buildCommit === undefined ? [version] : [version, buildCommit]);
});

test('a build outside a repository takes its commit from TRUNKLINE_COMMIT, or has none', (context) => {
  const root = temporaryFolder(context);
  mkdirSync(join(root, 'dispatcher/dist'), { recursive: true });
  for (const file of ['package.json', 'scripts/commit.mjs', 'scripts/workspaces.mjs']) {
    cpSync(join(repository, file), join(root, file));
  }
  const build = (commit: string) => {
    const env = { ...process.env, TRUNKLINE_COMMIT: commit };
    execFileSync(process.execPath, [join(root, 'scripts/commit.mjs')], { env, stdio: 'pipe' });
    return readFileSync(join(root, 'dispatcher/dist/commit.js'), 'utf8');
  };
  assert.match(build(''), /= undefined;/);
  assert.match(build('0123abc'), /= "0123abc";/);
  assert.throws(() => build('not a commit'), /TRUNKLINE_COMMIT must be/);
});

test('an unsupported Node.js version is named in place of a stack trace', async (context) => {
  const folder = temporaryFolder(context);
  const imitation = join(folder, 'node24.cjs');
  writeFileSync(imitation, "Object.defineProperty(process.versions, 'node', { value: '24.1.0' });");
  const env = { NODE_OPTIONS: `--require ${imitation}` };
  const check = trunkline(context, ['check', 'cli/init/trunkline.json'], { env });
  assert.equal(await check.exited, 1);
  assert.match(check.err, /^trunkline: Node\.js 24\.1\.0 is not supported; install Node\.js 26 or later\n/);
  assert.doesNotMatch(check.err, /^\s+at /m);
});
