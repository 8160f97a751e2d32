// Runs the unchanged tests of the last release against the current build.
import { mkdtempSync, readdirSync, readFileSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { repository } from '../../support/command.js';
import { LAST_RELEASE } from '../../support/requirements.js';
import type { RunOptions } from '../options.js';
import { selectFiles } from '../selection.js';
import { runPytest } from './pytest.js';
import { isPromised } from './scope.js';
import { buildTree } from './tree.js';
import { DIFFERENCES_FILE, judge, parseDifferences, type Result } from './verdict.js';

/** Runs compiled test files with further flags for Node.js, and returns the exit code. */
type RunFiles = (files: readonly string[], place: { cwd: string; flags: readonly string[] }) => number;

/** The current tests that read the last release's manual and schema from the git history. */
const MANUAL_TESTS = 'released/last-manual';

function runNodeTests(tree: string, files: readonly string[], run: RunFiles): Result[] {
  if (files.length === 0) return [];
  const output = join(tree, 'results.log');
  const reporter = new URL('results-reporter.js', import.meta.url).href;
  const flags = [`--test-reporter=${reporter}`, `--test-reporter-destination=${output}`];
  const status = run(files, { cwd: tree, flags });
  const lines = readFileSync(output, 'utf8').split('\n').slice(0, -1);
  const results = lines.map((line) => JSON.parse(line) as Result);
  const expected = results.some(({ outcome }) => outcome === 'failed') ? 1 : 0;
  return status === expected ? results : [...results, { name: `node exited with ${status}`, outcome: 'failed' }];
}

function pythonFiles(tree: string, { suite, words, title }: RunOptions): string[] {
  if (suite !== 'regular' || title !== undefined) return [];
  return readdirSync(join(tree, 'python-sdk/tests'))
    .filter((name) => name.startsWith('test_'))
    .map((name) => `python-sdk/tests/${name}`)
    .filter((name) => words.length === 0 || words.some((word) => name.includes(word)));
}

function runIn(tree: string, options: RunOptions, run: RunFiles): number {
  const accepted = parseDifferences(readFileSync(join(repository, DIFFERENCES_FILE), 'utf8'));
  buildTree(tree);
  const isWanted = (name: string, file: string) => !accepted.has(name) && isPromised(name, readFileSync(file, 'utf8'));
  const [allNode, allPython] = [selectFiles(join(tree, 'test'), options), pythonFiles(tree, options)];
  const node = allNode.filter((file) => isWanted(relative(join(tree, 'test/dist'), file).replace(/js$/, 'ts'), file));
  const python = allPython.filter((name) => isWanted(name, join(tree, name)));
  const manual = selectFiles(join(repository, 'test'), options).filter((file) => file.includes(MANUAL_TESTS));

  const nodeResults = runNodeTests(tree, [...node, ...manual], run);
  const pythonResults = runPytest(tree, python, accepted);
  const { isOk, lines } = judge([...nodeResults, ...pythonResults], accepted);
  console.log(`\nThe tests of ${LAST_RELEASE} against the current build`);
  console.log(`TypeScript: ${nodeResults.length} tests in ${node.length} of ${allNode.length} files`);
  console.log(`Python: ${pythonResults.length} tests in ${python.length} of ${allPython.length} files`);
  console.log(lines.join('\n'));
  return isOk ? 0 : 1;
}

/** Returns the exit code. */
export function runLastRelease(options: RunOptions, run: RunFiles): number {
  const tree = realpathSync(mkdtempSync(join(tmpdir(), 'trunkline-')));
  try {
    return runIn(tree, options, run);
  } finally {
    rmSync(tree, { recursive: true, force: true });
  }
}
