import { execFileSync } from 'node:child_process';
import { cpSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { temporaryFolder } from './cli-daemon.js';
import { repository } from './command.js';

/** Copies the working tree, including uncommitted files, into a temporary folder. */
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

/** Turns a folder into a git repository and returns its URL for `npm install`. */
export function gitAddressOf(folder: string): string {
  const git = (...args: string[]) =>
    execFileSync('git', ['-c', 'user.name=test', '-c', 'user.email=test@localhost', ...args], { cwd: folder });
  git('init', '--quiet');
  git('add', '--all');
  git('commit', '--quiet', '--message', 'all');
  return `git+file://${folder}`;
}
