import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync, rmSync } from 'node:fs';
import { join, relative, sep } from 'node:path';
import { type TestContext, test } from 'node:test';
import { temporaryFolder } from '../support/cli-daemon.js';
import { repository, runScript } from '../support/command.js';
import { gitAddressOf } from '../support/repository-copy.js';
import { requires } from '../support/requirements.js';
import { changedFiles, MAX_USERS, selectChanged } from './changed.js';
import { parseOptions } from './options.js';
import { createRepository, failing, passing, writeFiles } from './sample-repository.js';
import { selectFiles } from './selection.js';
import { BASIC, isIn, mappedTests, SOURCE_CHECKS, TEST_MAP } from './test-map.js';

const namesOf = (root: string, files: readonly string[]) =>
  files.map((file) => relative(join(root, 'test/dist'), file).replaceAll(sep, '/').replace('.test.js', ''));

/** Of these tests, those of `proto` and `dispatcher` are basic. */
function sample(t: TestContext, more: Record<string, string> = {}) {
  const root = temporaryFolder(t);
  const sources = {
    'proto/wire.test.ts': "import '../support/clock.js';",
    'dispatcher/memory/alarm.test.ts': '',
    'dispatcher/memory/alarm.long.ts': '',
    'cli/usage.test.ts': "import './harness.js';",
    'cli/harness.ts': "import '../support/clock.js'; system.child('./worker.js'); import './deleted.js';",
    'cli/rings.test.ts': "import '../../../dispatcher/dist/memory/rings.js';",
    'deploy/guide.test.ts': "read('docs/deployment.md'); read('test/fixtures/unit/a.service');",
    'docs/documents.test.ts': '',
    'docs/module-graph.test.ts': '',
    'runner/extended.test.ts': '',
    'support/clock.ts': '',
    'support/processes/worker.ts': '',
    ...more,
  };
  writeFiles(join(root, 'test/src'), sources);
  return (...changed: string[]) => {
    const { files, report } = selectChanged(root, changed);
    return { names: namesOf(root, files), report };
  };
}

const basic = ['dispatcher/memory/alarm', 'docs/documents', 'docs/module-graph', 'proto/wire', 'runner/extended'];

test('finds staged, unstaged, untracked, renamed and deleted files', requires('git'), (t) => {
  const root = temporaryFolder(t);
  const git = (...args: string[]) => execFileSync('git', args, { cwd: root });
  const names = ['staged', 'unstaged', 'reverted', 'a/old', 'deleted', 'removed', 'same'];
  writeFiles(root, { '.gitignore': 'ignored', ...Object.fromEntries(names.map((name) => [name, name])) });
  gitAddressOf(root);
  assert.deepEqual(changedFiles(root), []);
  writeFiles(root, { staged: '2', unstaged: '2', reverted: '2', 'new/deep/größe "1"': '', ignored: '' });
  git('add', 'staged', 'reverted');
  writeFiles(root, { reverted: 'reverted' });
  git('mv', 'a/old', 'moved');
  git('rm', '--quiet', 'removed');
  rmSync(join(root, 'deleted'));
  const expected = ['a/old', 'deleted', 'moved', 'new/deep/größe "1"', 'removed', 'reverted', 'staged', 'unstaged'];
  assert.deepEqual(changedFiles(root), expected);
  assert.deepEqual(changedFiles(join(root, 'new')), ['deep/größe "1"']);
});

test('a source file selects the tests of its folder, the checks of all sources, and tests that import it', (t) => {
  const select = sample(t);
  assert.deepEqual(select('dispatcher/src/memory/meter.ts').names, ['dispatcher/memory/alarm', 'docs/module-graph']);
  const { names, report } = select('dispatcher/src/memory/rings.ts');
  assert.deepEqual(names, ['cli/rings', 'dispatcher/memory/alarm', 'docs/module-graph']);
  assert.match(report, /memory\/rings\.ts\n {4}dispatcher\/memory, .*, cli\/rings\nSelected 3 of 8 test files\./);
});

test('a page or a fixture also selects the tests that read it', (t) => {
  const select = sample(t);
  assert.deepEqual(select('docs/limits.md').names, ['docs/documents']);
  assert.deepEqual(select('cli/README.md').names, ['docs/documents']);
  assert.deepEqual(select('docs/deployment.md').names, ['deploy/guide', 'docs/documents']);
  assert.deepEqual(select('test/fixtures/unit/b.service').names, ['deploy/guide', ...basic]);
});

test('a test selects itself, and a helper the tests that import or start it', (t) => {
  const select = sample(t);
  assert.deepEqual(select('test/src/cli/rings.test.ts').names, ['cli/rings']);
  assert.deepEqual(select('test/src/support/clock.ts').names, ['cli/usage', 'proto/wire']);
  assert.deepEqual(select('test/src/support/processes/worker.ts').names, ['cli/usage']);
  assert.deepEqual(select('test/src/cli/deleted.ts').names, ['cli/usage']);
  assert.deepEqual(select('test/src/cli/rings.test.ts', 'test/src/cli/harness.ts').names, ['cli/rings', 'cli/usage']);
});

test('a helper of very many tests selects the basic ones among them', (t) => {
  const users = Array.from({ length: MAX_USERS }, (_, i) => [`queues/${i}.test.ts`, "import '../support/clock.js';"]);
  const { names, report } = sample(t, Object.fromEntries(users))('test/src/support/clock.ts');
  assert.equal(names.includes('cli/usage'), false);
  assert.match(report, new RegExp(`${MAX_USERS + 1} basic test files that use it`));
});

test('a change without known tests selects others, and says so', (t) => {
  const select = sample(t);
  const cases: [string[], string[], RegExp][] = [
    [['dispatcher/src/new/file.ts'], basic, /\(not in test\/src\/runner\/test-map\.ts\)\n {4}the basic tests/],
    [['constructor/file'], basic, /not in test/],
    [['test/src/support/new.ts'], basic, /no short test names this file/],
    [['test/src/cli/data/input.json'], ['cli/rings', 'cli/usage'], /no short test names this file/],
    [['test/src/cli/gone.test.ts'], ['runner/extended'], /\(deleted\)/],
    [['test/src/dispatcher/memory/alarm.long.ts'], [basic[0]!], /npm run test:long -- dispatcher\/memory\/alarm/],
    [[], basic, /Nothing has changed since the last commit/],
  ];
  for (const [changed, expected, remark] of cases) {
    const { names, report } = select(...changed);
    assert.deepEqual(names, expected, changed.join());
    assert.match(report, remark);
  }
});

test('the map covers every file of the repository, and has no unused key', requires('git'), () => {
  const args = ['ls-files', '-z', '--cached', '--others', '--exclude-standard'];
  const files = execFileSync('git', args, { cwd: repository, encoding: 'utf8' }).split('\0').slice(0, -1);
  const unmapped = files.filter((file) => !file.startsWith('test/src/') && mappedTests(file) === undefined);
  assert.deepEqual(unmapped, [], 'Add the folders of these files to test/src/runner/test-map.ts');
  const missing = Object.keys(TEST_MAP).filter((key) => !existsSync(join(repository, key.replace('*', ''))));
  assert.deepEqual(missing, []);
});

test('the map names only tests that exist', () => {
  const tests = namesOf(repository, selectFiles(join(repository, 'test'), parseOptions(['--all'])));
  const targets = [...Object.values(TEST_MAP).flat(), ...SOURCE_CHECKS].filter((target) => target !== BASIC);
  assert.deepEqual(
    targets.filter((target) => !tests.some((name) => isIn(name, target))),
    [],
  );
});

test('--changed runs only the selected tests, and needs a clone', requires('git'), async (t) => {
  const root = createRepository(t, { 'cli/usage.test': passing, 'proto/wire.test': failing });
  const run = async () => {
    const env = { NO_COLOR: '1', GIT_CEILING_DIRECTORIES: join(root, '..') };
    const runner = runScript(t, [join(root, 'test/run.mjs'), '--changed'], { env });
    return `exit ${await runner.exited}\n${runner.out}${runner.err}`;
  };
  assert.match(await run(), /^exit 1\n--changed needs git and a clone: /);
  gitAddressOf(root);
  writeFiles(root, { 'cli/src/main.ts': '' });
  assert.match(
    await run(),
    /^exit 0\nChanges and their tests:\n {2}cli\/src\/main\.ts\n.*Selected 1 of 2 .*ℹ tests 1\n/s,
  );
  writeFiles(root, { 'proto/src/index.ts': '' });
  assert.match(await run(), /^exit 1\n.*ℹ pass 1\nℹ fail 1\n/s);
});

test('--changed excludes the other ways to select files', () => {
  for (const other of ['--all', '--extended', '--unit', '--long', 'cli'])
    assert.throws(() => parseOptions(['--changed', other]), /cannot be combined/);
});
