import assert from 'node:assert/strict';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { join, relative } from 'node:path';
import { type TestContext, test } from 'node:test';
import { pathToFileURL } from 'node:url';
import { temporaryFolder } from '../support/cli-daemon.js';
import { runScript } from '../support/command.js';
import { condaCommands, missingPackages, withoutServices } from './install.js';
import { parseOptions } from './options.js';
import { RunReport } from './report.js';
import { createRepository, failing, passing, writeFiles } from './sample-repository.js';
import { selectFiles } from './selection.js';

/** Runs the runner with an empty PATH, so that no external program is available. */
async function runRunner(t: TestContext, root: string, ...args: string[]) {
  const runner = runScript(t, [join(root, 'test/run.mjs'), ...args], { env: { PATH: '', NO_COLOR: '1' } });
  return { exit: await runner.exited, output: runner.out + runner.err };
}

const needsShells = `import { test } from 'node:test';
import { requires } from '../support/requirements.js';
test('uses zsh', requires('zsh'), () => { throw new Error('must not run'); });
test('uses fish', requires('fish', 'git-history'), () => { throw new Error('must not run'); });
test('uses nothing', () => {});
`;

test('skips only the tests with missing requirements, and lists them before the summary', async (t) => {
  const root = createRepository(t, { 'cli/shells.test': needsShells, 'dispatcher/streams/plain.test': passing });
  const { exit, output } = await runRunner(t, root, '--all');
  assert.equal(exit, 0, output);
  assert.match(output, /^ +\d+\.\d s {2}dispatcher\/streams$/m);
  assert.match(output, /^ {2}cli\/shells\.test: 2 skipped, requires zsh, fish, git-history$/m);
  assert.match(output, /^ {2}sudo apt-get install --no-install-recommends fish zsh$/m);
  assert.match(output, /git fetch --unshallow\n\nℹ tests 4\n(ℹ .*\n)+$/);
  assert.match(output, /ℹ pass 2\nℹ fail 0\nℹ cancelled 0\nℹ skipped 2\n/);
});

test('--title runs only the tests whose title matches', async (t) => {
  const root = createRepository(t, { 'proto/failing.test': failing, 'proto/plain.test': passing });
  const { exit, output } = await runRunner(t, root, '--title', '^pass');
  assert.equal(exit, 0, output);
  assert.match(output, /✔ passes/);
});

test('refuses to run tests while the bundles are older than the compiled code', async (t) => {
  const root = createRepository(t, { 'proto/plain.test': passing });
  writeFiles(root, { 'lib/LICENSES': '', 'proto/dist/index.js': '' });
  const { recordInputs } = await import(pathToFileURL(join(root, 'scripts/build-steps.mjs')).href);
  recordInputs();
  assert.equal((await runRunner(t, root)).exit, 0);
  writeFiles(root, { 'proto/dist/index.js': 'export {};' });
  const { exit, output } = await runRunner(t, root);
  assert.deepEqual([exit, output], [1, 'The bundles in lib are older than the compiled code. Run: npm run build\n']);
});

test('--require-all fails when a requirement is missing', async (t) => {
  const root = createRepository(t, { 'cli/shells.test': needsShells, 'proto/plain.test': passing });
  const { exit, output } = await runRunner(t, root, '--all', '--require-all');
  assert.equal(exit, 1, output);
  assert.match(output, /Missing test requirements: zsh/);
  assert.equal((await runRunner(t, root, '--require-all', 'proto')).exit, 0);
});

test('exits with 1 when a test fails or no file matches', async (t) => {
  const root = createRepository(t, { 'proto/a.test': passing, 'proto/b.test': failing });
  for (const args of [[], ['--unit']]) {
    const { exit, output } = await runRunner(t, root, ...args);
    assert.equal(exit, 1, output);
    assert.match(output, /ℹ pass 1\nℹ fail 1\n/);
  }
  assert.deepEqual(await runRunner(t, root, 'nothing'), { exit: 1, output: 'No test file matches: nothing\n' });
});

test('runs every file exactly once for any number of processes', async (t) => {
  const root = createRepository(t, {
    'proto/a.test': passing,
    'proto/b.test': passing,
    'proto/heap.test': `${passing}process.memoryUsage();\n`,
    'cli/c.test': passing,
  });
  for (const args of [
    ['1', '--all'],
    ['5', '--all'],
    ['1', '--unit'],
    ['5', '--unit'],
  ]) {
    const { exit, output } = await runRunner(t, root, '--concurrency', ...args);
    assert.equal(exit, 0, output);
    assert.match(output, /ℹ tests 4\n/);
  }
});

test('runs a short test that needs an idle machine after the others, also after a crash, with one summary', async (t) => {
  const marker = (name: string) => `new URL('../${name}', import.meta.url)`;
  const slow = `import { writeFileSync } from 'node:fs';
${passing}setTimeout(() => writeFileSync(${marker('slow')}, ''), 1000);`;
  const alone = (name: string, after: string) => `// Needs an idle machine
import { statSync, writeFileSync } from 'node:fs';
${passing}statSync(${marker(after)});
setTimeout(() => writeFileSync(${marker(name)}, ''), 500);`;
  const root = createRepository(t, {
    'cli/a.test': alone('first', 'slow'),
    'cli/b.test': alone('second', 'first'),
    'proto/slow.test': slow,
    'sim/crash.test': "process.kill(process.pid, 'SIGKILL');",
  });
  for (const concurrency of ['5', '1']) {
    const { exit, output } = await runRunner(t, root, '--all', '--concurrency', concurrency);
    assert.equal(exit, 1, output);
    assert.match(output, /ℹ tests 4\nℹ suites 0\nℹ pass 3\nℹ fail 1\n/);
  }
});

test('runs a long test that needs an idle machine after the others, and fails if either run does', async (t) => {
  const alone = (code: string) => `// Needs an idle machine\n${code.replace(/'(passes|fails)'/, "'alone'")}`;
  for (const [first, second, expected] of [
    [passing, passing, 0],
    [failing, passing, 1],
    [passing, failing, 1],
  ] as const) {
    const root = createRepository(t, { 'proto/a.long': alone(second), 'proto/b.long': first });
    const { exit, output } = await runRunner(t, root, '--long');
    assert.equal(exit, expected, output);
    assert.match(output, /(passes|fails) .*ℹ tests 1\n.*alone .*ℹ tests 1\n/s);
  }
});

test('selects files by suite and word, and ignores files without a source', (t) => {
  const root = createRepository(t, {
    'proto/memory.test': "import { encodeParams } from '@trunkline/proto';\nimport './pure.js';\n",
    'proto/pure': "import './memory.test.js';\n",
    'proto/sockets.test': "import { listen, } from './server.js';\n",
    'proto/server': "export * from 'node:net';\n",
    'proto/soak.long': '',
    'sim/seeds.test': '',
  });
  writeFiles(root, { 'test/dist/proto/deleted.test.js': '' });
  const select = (...args: string[]) =>
    selectFiles(join(root, 'test'), parseOptions(args)).map((file) => relative(join(root, 'test/dist'), file));
  assert.deepEqual(select('--all'), ['proto/memory.test.js', 'proto/sockets.test.js', 'sim/seeds.test.js']);
  assert.deepEqual(select('sim', 'sock'), ['proto/sockets.test.js', 'sim/seeds.test.js']);
  assert.deepEqual(select('--long'), ['proto/soak.long.js']);
  assert.deepEqual(select('--unit'), ['proto/memory.test.js']);
});

test('installs nothing by default and rejects invalid options', () => {
  const { install, requireAll, concurrency } = parseOptions([]);
  assert.deepEqual([install, requireAll, concurrency], [false, false, availableParallelism() + 1]);
  for (const value of ['0', '1.5', 'many']) assert.throws(() => parseOptions(['--concurrency', value]), /positive/);
  assert.throws(() => parseOptions(['--unit', '--long']), /cannot be combined/);
  assert.throws(() => parseOptions(['--instal']), /Unknown option '--instal'/);
});

test('the report sums the time per folder, slowest first, and ignores unrelated skips', () => {
  const report = new RunReport('/test');
  assert.equal(report.text(), '');
  report.addFileTime('/test/dist/proto/transports/a.test.js', 1000);
  report.addFileTime('/test/dist/proto/b.test.js', 500);
  report.addFileTime('/test/dist/dispatcher/amqp/broker/c.test.js', 2000);
  report.addFileTime('/tmp/batch-1.js', 9000);
  report.addSkip('/test/dist/proto/b.test.js', 'test name does not match pattern');
  assert.equal(report.text(), '\nTime per folder:\n     2.0 s  dispatcher/amqp\n     1.5 s  proto\n\n');
});

test('installs only the packages of missing requirements', () => {
  const all = [
    { isMet: () => true, packages: ['zsh'] },
    { isMet: () => false, packages: ['tmux', 'procps'] },
    { isMet: () => false, packages: ['procps'] },
    { isMet: () => assert.fail('a requirement without packages is not probed') },
  ];
  assert.deepEqual(missingPackages(all), ['procps', 'tmux']);
});

test('creates one conda environment for each missing requirement, from conda-forge only', () => {
  const commands = condaCommands([
    { isMet: () => true, conda: ['ruff'] },
    { isMet: () => false, conda: ['mypy=1'] },
    { isMet: () => false, conda: ['mypy=2'] },
    { isMet: () => assert.fail('a requirement without conda packages is not probed') },
  ]);
  assert.deepEqual(
    commands.map((command) => command.slice(-4).join(' ')),
    ['--override-channels --channel conda-forge mypy=1', '--override-channels --channel conda-forge mypy=2'],
  );
  assert.equal(new Set(commands.map((command) => command[command.indexOf('--prefix') + 1])).size, 2);
});

test('an installation starts and enables no service, even if it fails', (t) => {
  const root = temporaryFolder(t);
  const policy = join(root, 'usr/sbin/policy-rc.d');
  const units = 'etc/systemd/system/multi-user.target.wants';
  writeFiles(root, { 'usr/sbin/sshd': '', [`${units}/ssh.service`]: '', 'etc/rc2.d/S01ssh': '' });
  const install = () => {
    assert.match(readFileSync(policy, 'utf8'), /exit 101/);
    writeFiles(root, { [`${units}/redis.service`]: '', 'etc/rc2.d/S01redis': '', 'etc/rc0.d/K01redis': '' });
    throw new Error('disk full');
  };
  assert.throws(() => withoutServices(root, install), /disk full/);
  const remaining = [units, 'etc/rc2.d', 'etc/rc0.d'].flatMap((folder) => readdirSync(join(root, folder)));
  assert.deepEqual(remaining, ['ssh.service', 'S01ssh', 'K01redis']);
  assert.equal(existsSync(policy), false);
});

test('an installation keeps the existing service policy of the machine', (t) => {
  const root = temporaryFolder(t);
  writeFiles(root, { 'usr/sbin/policy-rc.d': 'custom' });
  withoutServices(root, () => {});
  assert.equal(readFileSync(join(root, 'usr/sbin/policy-rc.d'), 'utf8'), 'custom');
});
