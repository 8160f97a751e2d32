// Runs the compiled tests with node:test. `node test/run.mjs --help` lists the options.
import { spawnSync } from 'node:child_process';
import { randomInt } from 'node:crypto';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { isOutdated } from '../scripts/build-steps.mjs';
import { installOnDemand } from '../scripts/on-demand.mjs';

const root = fileURLToPath(new URL('..', import.meta.url));
const testFolder = join(root, 'test');
const reporter = new URL('dist/runner/reporter.js', import.meta.url);
if (!existsSync(reporter)) {
  console.error('The tests are not built. Run: npm run build');
  process.exit(1);
}
const { installPrograms } = await import('./dist/runner/install.js');
const { parseOptions, usage } = await import('./dist/runner/options.js');
const { batchFiles, needsIdleMachine } = await import('./dist/runner/batches.js');
const { selectChanged } = await import('./dist/runner/changed.js');
const { selectFiles } = await import('./dist/runner/selection.js');
const { hideExtraCertificates } = await import('./dist/support/registry.js');
const { REQUIRE_ALL_VARIABLE } = await import('./dist/support/requirements.js');

/** Time limit for one test file. A file that hangs fails, and the other files still run. */
const FILE_TIMEOUT_MS = 900_000;
/** The same for a long file, which also gets the time that `SOAK_MINUTES` asks for. */
const LONG_FILE_TIMEOUT_MS = (120 + (Number(process.env.SOAK_MINUTES) || 0)) * 60_000;

/** Exit code after a signal has ended the run. It differs from that of a complete run with failures. */
const KILLED = 128;

/** The test processes already use every CPU, and fewer collections on one thread take less CPU time in total. */
const GC_FLAGS = ['--single-threaded-gc', '--min-semi-space-size=32', '--max-semi-space-size=64'];

/** Command prefix that measures coverage. The patterns match the source paths in the source maps. */
function coverageCommand() {
  installOnDemand(new URL('tools/', import.meta.url));
  const c8 = join(testFolder, 'tools/node_modules/c8/bin/c8.js');
  const patterns = ['--include=*/src/**', '--exclude=test/**', '--exclude=**/generated/**', '--exclude-after-remap'];
  return [process.execPath, c8, '--reporter=text', ...patterns];
}

function runFiles(files, options) {
  const [program, ...args] = [
    ...(options.coverage ? coverageCommand() : []),
    process.execPath,
    '--enable-source-maps',
    ...(options.suite === 'long' ? [] : GC_FLAGS),
    '--test',
    `--test-reporter=${reporter.href}`,
    '--test-reporter-destination=stdout',
    `--test-concurrency=${options.concurrency}`,
    `--test-timeout=${options.suite === 'long' ? LONG_FILE_TIMEOUT_MS : FILE_TIMEOUT_MS}`,
    ...(options.title === undefined ? [] : [`--test-name-pattern=${options.title}`]),
    ...files,
  ];
  const env = { ...hideExtraCertificates(process.env) };
  if (options.suite === 'long') {
    env.PROPERTY_SEED ||= String(randomInt(2 ** 31));
    console.log(`Property tests use PROPERTY_SEED=${env.PROPERTY_SEED}`);
  }
  return spawnSync(program, args, { cwd: root, env, stdio: 'inherit' }).status ?? KILLED;
}

function runInBatches(files, options) {
  const folder = mkdtempSync(join(tmpdir(), 'trunkline-tests-'));
  try {
    return runFiles(batchFiles(files, options, folder), options);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

/** The files that need an idle machine run last, one at a time and with a summary of their own. */
function runLong(files, options) {
  const [alone, together] = [files.filter(needsIdleMachine), files.filter((file) => !needsIdleMachine(file))];
  const status = together.length > 0 ? runFiles(together, options) : 0;
  if (status === KILLED || alone.length === 0) return status;
  return runFiles(alone, { ...options, concurrency: 1 }) || status;
}

function filesForChanges() {
  const { files, report } = selectChanged(root);
  console.log(report);
  if (!files.every(existsSync)) throw new Error('Some of these tests are not built. Run: npm run build');
  return files;
}

async function main() {
  const options = parseOptions(process.argv.slice(2));
  if (options.help) {
    console.log(usage);
    return 0;
  }
  // Daemons run from the bundles, so their tests would silently check the previous code.
  if (existsSync(join(root, 'lib')) && isOutdated('bundle'))
    throw new Error('The bundles in lib are older than the compiled code. Run: npm run build');
  const files = options.changed ? filesForChanges() : selectFiles(testFolder, options);
  if (files.length === 0) throw new Error(`No test file matches: ${options.words.join(' ')}`);
  if (options.install) {
    await installPrograms(options.suite === 'long');
    for (const folder of ['tools/', '../bench/', '../site/']) installOnDemand(new URL(folder, import.meta.url));
    if (options.suite === 'long') installOnDemand(new URL('runners/', import.meta.url));
  }
  // Dispatchers without a data directory store their admin token here, instead of in the user's home directory.
  process.env.XDG_STATE_HOME = join(root, 'node_modules/.cache/test-state');
  process.env[REQUIRE_ALL_VARIABLE] = options.requireAll ? '1' : '';
  return options.suite === 'long' ? runLong(files, options) : runInBatches(files, options);
}

try {
  process.exitCode = await main();
} catch (error) {
  console.error(error.message);
  process.exitCode = 1;
}
