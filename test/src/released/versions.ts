// Loads the current packages and those of earlier releases. A release is built from the git history, so no copy of its
// code is in the tree.
import { execFile } from 'node:child_process';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import { repository } from '../support/command.js';
import { RELEASE_COMMITS, type Release } from '../support/requirements.js';

const run = promisify(execFile);

/** Package names by folder. */
const packages = {
  proto: 'proto',
  dispatcher: 'dispatcher',
  'publisher-sdk': 'publisher',
  'subscriber-sdk': 'subscriber',
} as const;

/** The scripts with which releases generate the validator of their configuration. */
const VALIDATOR_SCRIPTS = ['scripts/config-validator.mjs', 'scripts/options/validator.mjs'];

/** The API of one version. These types have not changed since the first release. */
export interface Version {
  /** The folder with the built packages and the Python SDK. */
  readonly root: string;
  /** The script of the `trunkline` command, to be run with `process.execPath`. */
  readonly command: string;
  readonly Daemon: typeof import('@trunkline/dispatcher').Daemon;
  readonly ZmtpTransport: typeof import('@trunkline/proto/internal/node').ZmtpTransport;
  readonly publish: typeof import('@trunkline/publisher').connect;
  readonly subscribe: typeof import('@trunkline/subscriber').connect;
}

async function load(root: string): Promise<Version> {
  const take = (file: string) => import(pathToFileURL(join(root, file)).href);
  const [{ Daemon }, { ZmtpTransport }, publisher, subscriber] = await Promise.all([
    take('dispatcher/dist/index.js'),
    take('proto/dist/transports/zmtp/transport.js'),
    take('publisher-sdk/dist/index.js'),
    take('subscriber-sdk/dist/index.js'),
  ]);
  const command = join(root, 'cli/bin/trunkline.js');
  return { root, command, Daemon, ZmtpTransport, publish: publisher.connect, subscribe: subscriber.connect };
}

export const current = await load(repository);

/** Links the installed third-party libraries, but not the current Trunkline packages, into a `node_modules` folder. */
function linkLibraries(modules: string): void {
  const installed = join(repository, 'node_modules');
  mkdirSync(join(modules, '@trunkline'), { recursive: true });
  for (const name of readdirSync(installed)) {
    if (!name.startsWith('.') && name !== '@trunkline') symlinkSync(join(installed, name), join(modules, name));
  }
  for (const [folder, name] of Object.entries({ ...packages, contract: 'contract', cli: 'cli' })) {
    symlinkSync(join(modules, '..', folder), join(modules, '@trunkline', name));
  }
  const sqlite = join(modules, 'better-sqlite3');
  if (existsSync(sqlite)) return;
  const file = new URL('./better-sqlite3.js', import.meta.url).href;
  mkdirSync(sqlite);
  writeFileSync(join(sqlite, 'package.json'), '{ "type": "module", "exports": "./index.js" }');
  writeFileSync(join(sqlite, 'index.js'), `export * from '${file}';\nexport { default } from '${file}';\n`);
}

/** Compiles the released packages without type checking, which takes only a second. */
async function compile(root: string, folders: readonly string[]): Promise<void> {
  const node = (...args: string[]) => run(process.execPath, args, { cwd: root });
  // The generator also writes type declarations, which takes longer than the rest of the build.
  const generator = join(root, 'proto/scripts/generate.mjs');
  writeFileSync(generator, readFileSync(generator, 'utf8').replace(/^ *run\('pbts'.*/m, ''));
  await node(generator);
  await node('node_modules/typescript/bin/tsc', '-b', ...folders, '--noCheck');
  for (const script of VALIDATOR_SCRIPTS) if (existsSync(join(root, script))) await node(script);
}

/** Builds a release in a temporary folder that is removed when this process exits. `more` names further packages. */
export async function buildRelease(release: Release, more: readonly string[] = []): Promise<Version> {
  const root = mkdtempSync(join(tmpdir(), 'trunkline-'));
  process.once('exit', () => rmSync(root, { recursive: true, force: true }));
  const [commit, archive] = [RELEASE_COMMITS[release], join(root, 'released.tar')];
  const optional = ['python-sdk', 'scripts', 'config', 'package.json'];
  const { stdout } = await run('git', ['ls-tree', '--name-only', commit, ...optional], { cwd: repository });
  // This release runs sources in a process of its command-line package.
  const further = release === '1.5.0' ? ['contract', 'cli'] : release === 'early-3' ? ['cli'] : more;
  const folders = [...Object.keys(packages), ...further];
  const wanted = [...folders, 'tsconfig.json', ...stdout.trim().split('\n')];
  await run('git', ['archive', '--output', archive, commit, ...wanted], { cwd: repository });
  await run('tar', ['-xf', archive, '-C', root]);
  linkLibraries(join(root, 'node_modules'));
  await compile(root, folders);
  return load(root);
}
