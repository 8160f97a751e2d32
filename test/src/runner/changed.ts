// Selects the short tests for the uncommitted changes of the working tree.
import { spawnSync } from 'node:child_process';
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join, posix, sep } from 'node:path';
import { isExtended } from './extended.js';
import { BASIC, isIn, mappedTests, SOURCE_CHECKS } from './test-map.js';

const TESTS = 'test/src/';
const PACKAGE_SOURCE = /^(?!site\/)[^/]+\/src\/.*\.tsx?$/;

/** With more users than this, a file selects only the basic tests among them. They would otherwise take as long as CI. */
export const MAX_USERS = 100;

/**
 * Lists the staged, unstaged and untracked files, including deleted files and both names of a renamed one.
 * @throws Error with a message for the user if git cannot tell.
 */
export function changedFiles(root: string): string[] {
  const git = (...args: string[]) => {
    const { status, stdout, stderr, error } = spawnSync('git', args, {
      cwd: root,
      encoding: 'utf8',
      maxBuffer: 2 ** 28,
    });
    if (status !== 0) throw new Error(`--changed needs git and a clone: ${error?.message ?? stderr.trim()}`);
    return stdout;
  };
  const prefix = git('rev-parse', '--show-prefix').trim();
  const entries = git('status', '--porcelain', '-z', '--no-renames', '--untracked-files=all', '.').split('\0');
  return [...new Set(entries.slice(0, -1).map((entry) => entry.slice('XY '.length + prefix.length)))].sort();
}

/** The files below `test/src`, and which of them import, start or read a file. */
class TestSources {
  /** The short tests, by their path below `test/src` without `.test.ts`. */
  readonly tests: readonly string[];
  private readonly texts = new Map<string, string>();
  /** The files that name a module, by its path in the repository, or by its bare name if the path is unknown. */
  private readonly importers = new Map<string, string[]>();

  constructor(root: string) {
    for (const entry of readdirSync(join(root, TESTS), { recursive: true, encoding: 'utf8' })) {
      const file = TESTS + entry.replaceAll(sep, '/');
      if (file.endsWith('.ts') && statSync(join(root, file)).isFile())
        this.texts.set(file, readFileSync(join(root, file), 'utf8'));
    }
    for (const [file, text] of this.texts) {
      for (const [, name] of text.matchAll(/'([\w./-]+)\.js'/g)) {
        const path = `${posix.join(posix.dirname(file), name!).replace('/dist/', '/src/')}.ts`;
        // A harness starts a child process from its own folder, so the name in the test is no relative path.
        const isBare = !this.texts.has(path) && !name!.replace(/^\.\//, '').includes('/');
        for (const key of isBare ? [path, posix.basename(path)] : [path])
          this.importers.set(key, [...(this.importers.get(key) ?? []), file]);
      }
    }
    this.tests = testsAmong(this.texts.keys());
  }

  /** Returns the tests that use the file directly or through helpers. A test uses itself. */
  usersOf(changed: string): string[] {
    // Most other files are read by their path, and a fixture by that of its folder.
    const name = /^test\/(fixtures\/[^/]+)/.exec(changed)?.[1] ?? changed;
    const mention = new RegExp(`${name.includes('/') ? '' : "'"}${RegExp.escape(name)}`);
    const readers = [...this.texts].filter(([file, text]) => !file.startsWith(`${TESTS}runner/`) && mention.test(text));
    const users = new Set([changed, ...readers.map(([file]) => file)]);
    for (const file of users) {
      const keys = file.startsWith(TESTS) ? [file, posix.basename(file)] : [file];
      for (const user of keys.flatMap((key) => this.importers.get(key) ?? [])) users.add(user);
    }
    return testsAmong([...users].filter((file) => this.texts.has(file)));
  }
}

const testsAmong = (files: Iterable<string>): string[] =>
  [...files].flatMap((file) => /^test\/src\/(.+)\.test\.ts$/.exec(file)?.[1] ?? []).sort();

interface Choice {
  /** Values of `TEST_MAP`. */
  readonly targets: readonly string[];
  readonly remark?: string;
}

/** Chooses the tests of a file below `test/src` that no short test is known to use. */
function choiceForUnused(file: string, tests: readonly string[]): Choice {
  const name = file.slice(TESTS.length);
  // The runner's tests notice a list that still names the file.
  if (name.endsWith('.test.ts')) return { targets: ['runner'], remark: 'deleted' };
  if (name.endsWith('.long.ts')) {
    const short = name.slice(0, -'.long.ts'.length);
    const remark = `for the long test, run: npm run test:long -- ${short}`;
    return { targets: [tests.includes(short) ? short : 'runner'], remark };
  }
  let folder = posix.dirname(name);
  while (folder !== '.' && !tests.some((test) => isIn(test, folder))) folder = posix.dirname(folder);
  return { targets: [folder === '.' ? BASIC : folder], remark: 'no short test names this file' };
}

function choiceFor(file: string, users: readonly string[], tests: readonly string[]): Choice {
  if (file.startsWith(TESTS)) return users.length > 0 ? { targets: [] } : choiceForUnused(file, tests);
  const mapped = mappedTests(file);
  if (mapped === undefined) return { targets: [BASIC], remark: 'not in test/src/runner/test-map.ts' };
  return { targets: PACKAGE_SOURCE.test(file) ? [...mapped, ...SOURCE_CHECKS] : mapped };
}

function describeUsers(users: readonly string[], isSample: boolean): string[] {
  if (users.length <= 3) return [...users];
  return [`${users.length} ${isSample ? 'basic ' : ''}test files that use it`];
}

export interface Selection {
  /** The compiled test files. */
  readonly files: string[];
  /** Tells the user what each change has selected. */
  readonly report: string;
}

/** Every change selects some tests, and so does a tree without changes. */
export function selectChanged(root: string, changed: readonly string[] = changedFiles(root)): Selection {
  const sources = new TestSources(root);
  const { tests } = sources;
  const basic = tests.filter((test) => !isExtended(test));
  const testsOf = (target: string) => (target === BASIC ? basic : tests.filter((test) => isIn(test, target)));
  const selected = new Set(changed.length === 0 ? basic : []);
  const lines = changed.map((file) => {
    const all = sources.usersOf(file);
    const sample = all.filter((test) => !isExtended(test));
    const isSample = all.length > MAX_USERS && sample.length > 0;
    const users = isSample ? sample : all;
    const { targets, remark } = choiceFor(file, users, tests);
    const mapped = new Set(targets.flatMap(testsOf));
    const others = users.filter((test) => !mapped.has(test));
    for (const test of [...mapped, ...others]) selected.add(test);
    const names = [...targets, ...describeUsers(others, isSample)];
    return `  ${file}${remark === undefined ? '' : ` (${remark})`}\n    ${names.join(', ')}`;
  });
  const heading =
    changed.length === 0 ? `Nothing has changed since the last commit, so ${BASIC} run.` : 'Changes and their tests:';
  return {
    files: [...selected].sort().map((name) => join(root, 'test/dist', `${name}.test.js`)),
    report: [heading, ...lines, `Selected ${selected.size} of ${tests.length} test files.\n`].join('\n'),
  };
}
