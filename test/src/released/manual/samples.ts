// Reads the code blocks and files that the last release shows to its users.
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { repository } from '../../support/command.js';
import { LAST_RELEASE, RELEASE_COMMITS } from '../../support/requirements.js';

export interface Block {
  readonly page: string;
  /** `PAGE:LINE` of the opening fence. */
  readonly name: string;
  readonly language: string;
  readonly code: string;
}

/** Lists the release's files whose path matches. */
export function releasedFiles(pattern: RegExp): string[] {
  const args = ['ls-tree', '-r', '--name-only', RELEASE_COMMITS[LAST_RELEASE]];
  const paths = execFileSync('git', args, { cwd: repository, encoding: 'utf8' }).split('\n');
  return paths.filter((path) => pattern.test(path));
}

/** @param root The folder of the built release. */
export function releasedBlocks(root: string, languages: readonly string[]): Block[] {
  return releasedFiles(/^(docs\/[^/]+|(?!test\/|bench\/)([\w-]+\/)?README)\.md$/).flatMap((page) => {
    const text = readFileSync(join(root, page), 'utf8');
    return [...text.matchAll(/^```(\w+)\n(.*?)^```/gms)]
      .filter(([, language]) => languages.includes(language!))
      .map(({ 1: language, 2: code, index }) => {
        const name = `${page}:${text.slice(0, index).split('\n').length}`;
        return { page, name, language: language!, code: code! };
      });
  });
}
