// Loads the current packages and those of a release. A release is built from the git history, so no copy of its
// code is in the tree.
import { execFile } from 'node:child_process';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import { repository } from '../support/command.js';
import { RELEASE_COMMITS, type Release } from '../support/requirements.js';

const run = promisify(execFile);

/** Package names by folder. */
const PACKAGES = {
  proto: 'proto',
  dispatcher: 'dispatcher',
  'publisher-sdk': 'publisher',
  'subscriber-sdk': 'subscriber',
  contract: 'contract',
  cli: 'cli',
} as const;

/** Has the NATS client of 1.5.0, which imports a file that later clients do not export. Only its clusters load it. */
const RELEASED_LIBRARIES = join(repository, 'test/tools/node_modules');

/** One version, with the current types. Tests use only the parts of them that the release has too. */
export interface Version {
  /** The folder with the built packages, the Python SDK and the manual. */
  readonly root: string;
  /** The script of the `trunkline` command, to be run with `process.execPath`. */
  readonly command: string;
  readonly Daemon: typeof import('@trunkline/dispatcher').Daemon;
  readonly publish: typeof import('@trunkline/publisher').connect;
  readonly subscribe: typeof import('@trunkline/subscriber').connect;
  /** Imports a compiled module by its path below `root`. */
  import<Module>(file: string): Promise<Module>;
}

async function load(root: string): Promise<Version> {
  const take = (file: string) => import(pathToFileURL(join(root, file)).href);
  const [{ Daemon }, publisher, subscriber] = await Promise.all([
    take('dispatcher/dist/index.js'),
    take('publisher-sdk/dist/index.js'),
    take('subscriber-sdk/dist/index.js'),
  ]);
  const command = join(root, 'cli/bin/trunkline.js');
  return { root, command, Daemon, publish: publisher.connect, subscribe: subscriber.connect, import: take };
}

export const current = await load(repository);

/** Links the installed third-party libraries, but not the current Trunkline packages, into a `node_modules` folder. */
function linkLibraries(release: Release, modules: string): void {
  const installed = join(repository, 'node_modules');
  mkdirSync(join(modules, '@trunkline'), { recursive: true });
  for (const name of readdirSync(installed)) {
    if (name.startsWith('.') || name === '@trunkline') continue;
    symlinkSync(
      join(release === '1.5.0' && name === '@nats-io' ? RELEASED_LIBRARIES : installed, name),
      join(modules, name),
    );
  }
  for (const [folder, name] of Object.entries(PACKAGES))
    symlinkSync(join(modules, '..', folder), join(modules, '@trunkline', name));
}

/** Compiles the packages without type checking and without the bundles, which takes only a few seconds. */
async function compile(root: string): Promise<void> {
  const node = (...args: string[]) => run(process.execPath, args, { cwd: root });
  // The generator also writes type declarations, which takes longer than the rest of the build.
  const generator = join(root, 'proto/scripts/generate.mjs');
  writeFileSync(generator, readFileSync(generator, 'utf8').replace(/^ *run\('pbts'.*/m, ''));
  await node(generator);
  await node('node_modules/typescript/bin/tsc', '-b', ...Object.keys(PACKAGES), '--noCheck');
  await node('scripts/options/validator.mjs');
}

async function build(release: Release): Promise<Version> {
  const root = mkdtempSync(join(tmpdir(), 'trunkline-'));
  process.once('exit', () => rmSync(root, { recursive: true, force: true }));
  const archive = join(root, 'released.tar');
  await run('git', ['archive', '--output', archive, RELEASE_COMMITS[release], ':!test'], { cwd: repository });
  await run('tar', ['-xf', archive, '-C', root]);
  linkLibraries(release, join(root, 'node_modules'));
  await compile(root);
  return load(root);
}

const builds = new Map<Release, Promise<Version>>();

/** Builds a release once per process, in a temporary folder that is removed when the process exits. */
export function buildRelease(release: Release): Promise<Version> {
  if (!builds.has(release)) builds.set(release, build(release));
  return builds.get(release)!;
}
