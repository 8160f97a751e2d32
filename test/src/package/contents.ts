import assert from 'node:assert/strict';
import { posix } from 'node:path';
import { read } from '../docs/repository.js';

export interface Tarball {
  readonly name: string;
  /** The package's folder in the repository. */
  readonly folder: string;
  readonly size: number;
  readonly paths: readonly string[];
}

/** Returns the relative links in a package's pages that lead to no packed file or folder. */
function deadLinks({ folder, paths }: Tarball): string[] {
  const isPacked = (target: string) => paths.some((path) => `${path}/`.startsWith(posix.join(target, '/')));
  return paths
    .filter((path) => path.endsWith('.md'))
    .flatMap((page) =>
      [...read(`${folder}/${page}`).matchAll(/\]\((?!\w+:)([^)#\s]+)/g)]
        .filter(([, link]) => !isPacked(posix.join(posix.dirname(page), link!)))
        .map(([, link]) => `${page}: ${link}`),
    );
}

/** Asserts that a tarball contains the required and linked files, and no tests, sources or build artifacts. */
export function assertContents(tarball: Tarball): void {
  const { name, size, paths } = tarball;
  for (const path of ['LICENSE', 'README.md', 'package.json']) assert.ok(paths.includes(path), `${name}: ${path}`);
  const odd = paths.filter((path) => /(^|\/)(src|test|node_modules)\/|^(?!lib\/).*\.map$|\.tsbuildinfo$/.test(path));
  assert.deepEqual(odd, [], name);
  assert.deepEqual(deadLinks(tarball), [], name);
  assert.ok(size < 5_000_000, `${name} has ${size} bytes`);
}
