import assert from 'node:assert/strict';
import { mkdirSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { temporaryFolder } from '../../support/cli-daemon.js';
import { repository, trunkline } from '../../support/command.js';

/** Creates the React template with the repository's libraries, and returns its folder. */
export async function createApplication(t: TestContext): Promise<string> {
  const cwd = temporaryFolder(t);
  const init = trunkline(t, ['init', '--template', 'react'], { cwd });
  assert.equal(await init.exited, 0, init.out + init.err);
  mkdirSync(join(cwd, 'node_modules'));
  symlinkSync(repository, join(cwd, 'node_modules/trunkline'));
  for (const name of ['zod', 'jose', 'react', 'react-dom', '@types'])
    symlinkSync(join(repository, 'node_modules', name), join(cwd, 'node_modules', name));
  return cwd;
}
