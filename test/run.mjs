// Runs the built tests under node:test: `node test/run.mjs [--long] [--coverage] [folder or file …]`. Coverage is measured
// only on request, as every process that a test starts writes its own: a quarter more time, and 2 GB in `coverage`.
import { spawnSync } from 'node:child_process';
import { existsSync, readdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { installOnDemand } from '../scripts/on-demand.mjs';
import { ensureSystemPackages } from './system-packages.mjs';

const here = dirname(fileURLToPath(import.meta.url));
const root = join(here, '..');
const long = process.argv.includes('--long');
const wanted = process.argv.slice(2).filter((word) => !word.startsWith('--'));
const ending = long ? '.long.js' : '.test.js';
/** Longest that the tests of one file may take, ms. */
const FILE_LIMIT = 900_000;
/** What was compiled from a file that is gone is no test any more. */
const hasSource = (name) => existsSync(join(here, 'src', name.replace(/\.js$/, '.ts')));
if (!existsSync(join(here, 'dist'))) {
  console.error('the tests are not built: npm run build');
  process.exit(1);
}
const files = readdirSync(join(here, 'dist'), { recursive: true })
  .filter((name) => name.endsWith(ending) && (wanted.length === 0 || wanted.some((word) => name.includes(word))))
  .filter(hasSource)
  .sort()
  .map((name) => join(here, 'dist', name));
if (files.length === 0) {
  console.error('no test matches');
  process.exit(1);
}
if (!ensureSystemPackages(files)) process.exit(1);
installOnDemand(new URL('tools/', import.meta.url));
const c8 = join(here, 'tools/node_modules/c8/bin/c8.js');
const coverage = [
  '--reporter',
  'text',
  // the folders of the sources, as the source maps of what runs name them
  '--include',
  '*/src/**',
  '--exclude',
  'test/**',
  '--exclude',
  '**/generated/**',
  '--exclude-after-remap',
];
const runner = [
  process.execPath,
  '--enable-source-maps',
  '--test',
  '--test-reporter',
  'spec',
  '--test-concurrency',
  '2',
  // a file that hangs fails, and the others are run all the same
  ...(long ? [] : ['--test-timeout', String(FILE_LIMIT)]),
  ...files,
];
const command = process.argv.includes('--coverage') ? [process.execPath, c8, ...coverage, ...runner] : runner;
const { status } = spawnSync(command[0], command.slice(1), { cwd: root, stdio: 'inherit' });
process.exit(status ?? 1);
