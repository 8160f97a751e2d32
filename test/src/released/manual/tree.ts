// Builds a checkout of the last release in which the product is replaced by the current build.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { read } from '../../docs/repository.js';
import { repository } from '../../support/command.js';
import { LAST_RELEASE, RELEASE_COMMITS } from '../../support/requirements.js';
import { ADAPTATIONS, ENTRY_POINTS, type Runner } from './runners.js';

/** The product besides its workspaces. The manual, examples, configurations and deployment files stay. */
const PRODUCT = ['lib', 'console', 'scripts', 'config/schema', 'package.json', 'package-lock.json', 'python-sdk'];
/** The parts of the product that users have copied. */
const COPIED_BY_USERS = ['cli/init', 'cli/templates', ':(glob)*/README.md'];
/** The shared harnesses use internal modules and the installed test tools, so they must be the current ones. */
const HARNESSES = 'test/src/support';
const TOOLS = ['test/tools/node_modules', 'test/runners/node_modules'];

function addLibraries(tree: string, folder: string, how: 'link' | 'copy'): void {
  if (!existsSync(join(repository, folder))) return;
  mkdirSync(join(tree, folder));
  for (const name of readdirSync(join(repository, folder))) {
    const [from, to] = [join(repository, folder, name), join(tree, folder, name)];
    // A build in the tree must not overwrite the repository's record of its build.
    if (name === '.cache') continue;
    // The links to the workspaces are relative, so their copies point into the tree.
    if (how === 'copy' || name === '@trunkline' || name === '.bin')
      cpSync(from, to, { recursive: true, verbatimSymlinks: true });
    else symlinkSync(from, to);
  }
}

function adapt(tree: string): void {
  const sources = join(tree, 'test/src');
  for (const file of readdirSync(sources, { recursive: true, encoding: 'utf8' })) {
    if (!file.endsWith('.ts')) continue;
    const code = readFileSync(join(sources, file), 'utf8');
    const moved = code.replaceAll(/(?<=^(?:import .*|\}) from ')[^']+/gm, (name) => ENTRY_POINTS[name] ?? name);
    if (moved !== code) writeFileSync(join(sources, file), moved);
  }
  for (const { file, from, to } of ADAPTATIONS) {
    const path = join(sources, `${file}.ts`);
    const code = readFileSync(path, 'utf8');
    assert.ok(code.includes(from), `${file} of ${LAST_RELEASE} does not contain: ${from}`);
    writeFileSync(
      path,
      code.replaceAll(from, () => to),
    );
  }
}

function compile(tree: string, runners: readonly Runner[]): void {
  const project = {
    extends: './tsconfig.json',
    compilerOptions: { noCheck: true, composite: false, declaration: false, declarationMap: false },
    files: runners.map(({ file }) => `src/${file}.ts`),
    include: ['src/support'],
  };
  writeFileSync(join(tree, 'test/runners.json'), JSON.stringify(project));
  const compiler = ['node_modules/typescript/bin/tsc', '-p', 'test/runners.json'];
  execFileSync(process.execPath, compiler, { cwd: tree, stdio: ['ignore', 'inherit', 'inherit'] });
}

/** Fills an empty folder, and compiles the runners in it. */
export function buildTree(tree: string, runners: readonly Runner[]): void {
  const { workspaces } = JSON.parse(read('package.json')) as { workspaces: string[] };
  const git = (...args: string[]) => execFileSync('git', args, { cwd: tree });
  const copy = (path: string) =>
    cpSync(join(repository, path), join(tree, path), { recursive: true, preserveTimestamps: true });
  git('clone', '--quiet', '--shared', '--no-checkout', repository, '.');
  git('checkout', '--quiet', '--detach', RELEASE_COMMITS[LAST_RELEASE]);
  for (const path of [...workspaces, ...PRODUCT]) {
    rmSync(join(tree, path), { recursive: true, force: true });
    copy(path);
  }
  adapt(tree);
  copy(HARNESSES);
  git('restore', ...COPIED_BY_USERS);
  // Restoring leaves the files that have been added since the release.
  git('clean', '--force', '-d', '--', ...COPIED_BY_USERS);
  // Some runners ask git for the files of the checkout.
  git('add', '--all');
  addLibraries(tree, 'node_modules', runners.some((each) => each.usesContainers) ? 'copy' : 'link');
  for (const folder of TOOLS) addLibraries(tree, folder, 'link');
  compile(tree, runners);
}
