import assert from 'node:assert/strict';
import { test } from 'node:test';
import { read } from '../../docs/repository.js';
import {
  acceptedDifferences,
  assertAccepted,
  INTERFACE_CHECKS,
  parseDifferences,
  UPGRADE_PAGE,
  upgradeSteps,
} from './differences.js';
import { LONG_RUNNERS, SHORT_RUNNERS } from './runners.js';

test('every accepted difference names a check, and a step of the upgrade page', () => {
  const checks = [...INTERFACE_CHECKS, ...[...SHORT_RUNNERS, ...LONG_RUNNERS].map(({ file }) => file)];
  const steps = upgradeSteps(read(UPGRADE_PAGE));
  assert.ok(steps.length > 0);
  assert.equal(new Set(steps).size, steps.length, 'two steps have the same first cell');
  for (const { check, name, step } of acceptedDifferences()) {
    assert.ok(checks.includes(check), `there is no check "${check}"`);
    assert.ok(steps.includes(step), `"${check}: ${name}" needs the upgrade step "${step}" in ${UPGRADE_PAGE}`);
  }
});

test('a line without a check or an upgrade step is refused', () => {
  assert.deepEqual(parseDifferences('# comment\r\n\r\ndocs/a.test: x: y | z | Use `b`.\r\n'), [
    { check: 'docs/a.test', name: 'x: y | z', step: 'Use `b`.' },
  ]);
  for (const line of ['option: x', 'option: x | ', 'x | Use y.'])
    assert.throws(() => parseDifferences(`\n${line}`), /:2: expected/);
});

test('only a row of a table that starts with "If you" is an upgrade step', () => {
  const table = (head: string, ...rows: string[]) =>
    [`| ${head} | After |`, '|---|---|', ...rows.map((row) => `| ${row} | Other |`)].join('\n');
  const page = `## A\n\n${table('Version', 'Old')}\n\n${table('If you', 'Set `a`', 'Call b')}\n`;
  assert.deepEqual(upgradeSteps(page), ['Set `a`', 'Call b']);
});

test('a check fails for a failure that is not listed, and for a listed case that works', () => {
  const listed = parseDifferences('option: a | Step.\ncommand: b | Step.');
  const judge = (names: string[], isPartial = false) =>
    assertAccepted('option', { failures: new Map(names.map((name) => [name, 'gone'])), isPartial }, listed);
  judge(['a']);
  judge([], true);
  assert.throws(() => judge(['a', 'b']), /option: b\n {4}gone/);
  assert.throws(() => judge(['b'], true), /option: b/);
  assert.throws(() => judge([]), /"option: a" does not fail/);
});
