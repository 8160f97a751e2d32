import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { CLEAN } from '../../python/programs.js';
import { newestPythonTool, requires } from '../../support/requirements.js';
import type { Result } from './verdict.js';

/** Reads the summary of `pytest -rpfE`. All cases of a parametrized test have the same name. */
export function parseSummary(output: string): Result[] {
  return [...output.matchAll(/^(PASSED|FAILED|ERROR) (tests\/\w+\.py)(?:::([\w:]+))?/gm)].map(
    ([, word, file, title]) => ({
      name: `python-sdk/${file}${title === undefined ? '' : `: ${title}`}`,
      outcome: word === 'PASSED' ? 'passed' : 'failed',
    }),
  );
}

/**
 * Runs Python test files on the interpreter that has all optional packages. It skips the accepted differences, because a
 * failed test waits for its timeout, and leaves threads behind that fail later tests.
 */
export function runPytest(tree: string, files: readonly string[], accepted: ReadonlySet<string>): Result[] {
  if (files.length === 0 || requires('newest-python').skip) return files.map((name) => ({ name, outcome: 'skipped' }));
  const options = ['-q', '-rpfE', '--tb=short', '--color=no', '--continue-on-collection-errors'];
  const skipped = [...accepted].filter((name) => files.includes(name.split(': ')[0]!));
  for (const name of skipped) options.push('--deselect', name.replace('python-sdk/', '').replace(': ', '::'));
  const { status, stdout } = spawnSync(
    newestPythonTool('pytest'),
    [...options, '--basetemp', join(tree, 'tmp'), ...files.map((name) => join(tree, name))],
    {
      cwd: join(tree, 'python-sdk'),
      env: { ...CLEAN, NODE: process.execPath },
      stdio: ['ignore', 'pipe', 'inherit'],
      encoding: 'utf8',
      maxBuffer: Number.POSITIVE_INFINITY,
    },
  );
  console.log(stdout.replaceAll(/^PASSED .*\n/gm, ''));
  const results = [...parseSummary(stdout), ...skipped.map((name): Result => ({ name, outcome: 'skipped' }))];
  const expected = results.some(({ outcome }) => outcome === 'failed') ? 1 : 0;
  return status === expected ? results : [...results, { name: `pytest exited with ${status}`, outcome: 'failed' }];
}
