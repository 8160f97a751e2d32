import { execFileSync } from 'node:child_process';
import { cpSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { temporaryFolder } from './cli-daemon.js';
import { repository } from './command.js';

/** The files of this repository as they are now, committed or not, in a folder of their own. */
export function copyRepository(context: TestContext): string {
  const folder = temporaryFolder(context);
  const listed = execFileSync(
    'git',
    ['ls-files', '-z', '--cached', '--others', '--exclude-standard', '--deduplicate'],
    {
      cwd: repository,
      encoding: 'utf8',
    },
  );
  for (const file of listed.split('\0').filter((name) => name !== '')) {
    cpSync(join(repository, file), join(folder, file), { force: true });
  }
  return folder;
}

/** Makes a repository of the folder; returns its address for npm. */
export function gitAddressOf(folder: string): string {
  const git = (...args: string[]) =>
    execFileSync('git', ['-c', 'user.name=test', '-c', 'user.email=test@localhost', ...args], { cwd: folder });
  git('init', '--quiet');
  git('add', '--all');
  git('commit', '--quiet', '--message', 'all');
  return `git+file://${folder}`;
}
