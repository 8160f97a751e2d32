// Runs the tests on other versions of Node: `node test/node-versions.mjs VERSION … [-- WORD …]`, such as `22 24 26 -- stores`.
// Each comes from the npm package `node`, into a folder of the system's temporary one, where the next run finds it.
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

/** The program of that version, installed if need be. */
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
  // programs that the tests start by the name `node` are of that version, too
  const env = { ...process.env, PATH: `${dirname(program)}${delimiter}${process.env.PATH}` };
  const { status } = spawnSync(program, [join(here, 'run.mjs'), ...words], { stdio: 'inherit', env });
  if (status !== 0) failed.push(version);
}
if (failed.length > 0) console.error(`failed on Node ${failed.join(', ')}`);
process.exit(failed.length === 0 ? 0 : 1);
