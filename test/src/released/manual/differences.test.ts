import assert from 'node:assert/strict';
import { test } from 'node:test';
import { read } from '../../docs/repository.js';
import {
  acceptedDifferences,
  assertAccepted,
  INTERFACE_CHECKS,
  parseDifferences,
  upgradeSteps,
} from './differences.js';
import { LONG_RUNNERS, SHORT_RUNNERS } from './runners.js';

test('every accepted difference names a check, and an upgrade step of the changelog', () => {
  const checks = [...INTERFACE_CHECKS, ...[...SHORT_RUNNERS, ...LONG_RUNNERS].map(({ file }) => file)];
  const steps = upgradeSteps(read('CHANGELOG.md'));
  assert.ok(steps.length > 0);
  for (const { check, name, step } of acceptedDifferences()) {
    assert.ok(checks.includes(check), `there is no check "${check}"`);
    assert.ok(steps.includes(step), `"${check}: ${name}" needs the upgrade step "${step}" in CHANGELOG.md`);
  }
});

test('a line without a check or an upgrade step is refused', () => {
  assert.deepEqual(parseDifferences('# comment\r\n\r\ndocs/a.test: x: y | z | Use `b`.\r\n'), [
    { check: 'docs/a.test', name: 'x: y | z', step: 'Use `b`.' },
  ]);
  for (const line of ['option: x', 'option: x | ', 'x | Use y.'])
    assert.throws(() => parseDifferences(`\n${line}`), /:2: expected/);
});

test('only an entry under "Upgrade steps" is an upgrade step', () => {
  const changelog =
    '## 2\n\n### Upgrade steps\n\n- **Do\n  this.** Or **that**.\n- **Next**, too.\n\n### New\n\n- **Other.**\n';
  assert.deepEqual(upgradeSteps(changelog), ['Do this.', 'Next']);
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
