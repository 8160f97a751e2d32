// Runs the tests on other Node.js versions: `node test/node-versions.mjs VERSION … [-- WORD …]`, such as `22 24 -- stores`.
// Each version is installed from the npm package `node` into the temporary folder, and reused by later runs.
import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

const here = dirname(fileURLToPath(import.meta.url));
const given = process.argv.slice(2);
const end = given.includes('--') ? given.indexOf('--') : given.length;
const versions = given.slice(0, end);
const words = given.slice(end + 1);
if (versions.length === 0 || versions.some((version) => !/^\d+(\.\d+){0,2}$/.test(version))) {
  console.error('usage: node test/node-versions.mjs VERSION … [-- WORD …]');
  process.exit(2);
}

/** Returns the path of a Node.js version's executable, and installs the version if necessary. */
function nodeOf(version) {
  const folder = join(tmpdir(), `trunkline-node-${version}`);
  const bin = join(folder, 'node_modules', 'node', 'bin');
  const program = join(bin, process.platform === 'win32' ? 'node.exe' : 'node');
  if (!existsSync(program)) {
    mkdirSync(folder, { recursive: true });
    const install = ['install', '--prefix', folder, '--no-save', '--no-audit', '--no-fund', `node@${version}`];
    const { status } = spawnSync('npm', install, { stdio: 'inherit', shell: process.platform === 'win32' });
    if (status !== 0 || !existsSync(program)) throw new Error(`Node ${version} cannot be installed`);
  }
  return program;
}

const failed = [];
for (const version of versions) {
  const program = nodeOf(version);
  console.log(`\n== ${spawnSync(program, ['--version'], { encoding: 'utf8' }).stdout.trim()}`);
  // Put the version first on the PATH, so that scripts that run `node` use it too.
  const env = { ...process.env, PATH: `${dirname(program)}${delimiter}${process.env.PATH}` };
  const { status } = spawnSync(program, [join(here, 'run.mjs'), ...(words.length > 0 ? words : ['--all'])], {
    stdio: 'inherit',
    env,
  });
  if (status !== 0) failed.push(version);
}
if (failed.length > 0) console.error(`failed on Node ${failed.join(', ')}`);
process.exit(failed.length === 0 ? 0 : 1);
