import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { root } from '../docs/repository.js';
import { temporaryFolder } from '../support/cli-daemon.js';
import { trunkline } from '../support/command.js';

export const TSX = join(root, 'node_modules/tsx/dist/cli.mjs');

/** Creates an application's folder, with links to the `trunkline` package and the named libraries. */
export function createProject(t: TestContext, libraries: readonly string[], manifest: object = { type: 'module' }) {
  const cwd = temporaryFolder(t);
  mkdirSync(join(cwd, 'node_modules'));
  symlinkSync(root, join(cwd, 'node_modules/trunkline'));
  for (const name of libraries) symlinkSync(join(root, 'node_modules', name), join(cwd, 'node_modules', name));
  const write = (name: string, text: string) => writeFileSync(join(cwd, name), text);
  write('package.json', JSON.stringify(manifest));
  /** Runs `trunkline contract` to its end. */
  const exportContract = async (...args: string[]) => {
    const command = trunkline(t, ['contract', ...args], { cwd });
    return { exit: await command.exited, out: command.out, err: command.err };
  };
  return { cwd, write, exportContract };
}
