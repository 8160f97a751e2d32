import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { repository } from '../../support/command.js';
import { parseSummary } from './pytest.js';
import { isPromised } from './scope.js';
import { DIFFERENCES_FILE, judge, parseDifferences, type Result } from './verdict.js';

test('every accepted difference needs a reason of a permitted kind', () => {
  parseDifferences(readFileSync(join(repository, DIFFERENCES_FILE), 'utf8'));
  const text = '\uFEFF# comment\r\n\r\na.ts: x | y | wrong: lost rows\r\nb.ts | not promised: internal\n';
  assert.deepEqual([...parseDifferences(text)], ['a.ts: x | y', 'b.ts']);
  for (const line of ['a.ts: x', 'a.ts: x | wrong: ', 'a.ts: x | better: faster'])
    assert.throws(() => parseDifferences(`\n${line}`), /:2: expected/);
});

test('a run of released tests fails if a failure is not accepted, or if no test has run', () => {
  const results: Result[] = [
    { name: 'a', outcome: 'passed' },
    { name: 'b', outcome: 'failed' },
    { name: 'c', outcome: 'skipped' },
  ];
  const lines = ['3 tests: 1 passed, 1 differ as accepted, 1 skipped, 0 failed'];
  assert.deepEqual(judge(results, new Set(['b'])), { isOk: true, lines });
  const other = judge(results, new Set(['a']));
  assert.equal(other.isOk, false);
  assert.match(other.lines.join('\n'), /tests pass.*\n {2}a\n.*tests fail.*\n {2}b\n/);
  assert.equal(judge(results.slice(2), new Set()).isOk, false);
});

test('a Python test file that cannot be imported counts as a failure', () => {
  const output = 'PASSED tests/test_a.py::test_x[1 - 2]\nERROR tests/test_b.py\nFAILED tests/test_a.py::test_y - no\n';
  assert.deepEqual(parseSummary(output), [
    { name: 'python-sdk/tests/test_a.py: test_x', outcome: 'passed' },
    { name: 'python-sdk/tests/test_b.py', outcome: 'failed' },
    { name: 'python-sdk/tests/test_a.py: test_y', outcome: 'failed' },
  ]);
});

test('a released test file that imports an internal module is left out unless it is listed', () => {
  const importing = (module: string) => `import { a } from '${module}';\n`;
  assert.equal(isPromised('cli/a.test.ts', importing('@trunkline/proto')), true);
  assert.equal(isPromised('cli/a.test.ts', importing('@trunkline/proto/internal/json')), false);
  assert.equal(isPromised('cli/a.test.ts', importing('../../../cli/dist/run.js')), false);
  assert.equal(isPromised('monitoring/a.test.ts', importing('../../../cli/dist/run.js')), true);
  assert.equal(isPromised('sim/a.test.ts', ''), false);
});
