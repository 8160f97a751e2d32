import assert from 'node:assert/strict';
import { test } from 'node:test';
import { assertSameAlone, run } from './command.js';

test('the sim command runs seeds and reports the number of failures', () => {
  const { status, stdout } = run('--seeds', '2', '--from', '5');
  assert.match(stdout, /^2 seeds, 0 failed$/m);
  assert.equal(status, 0);
});

test('the sim command replays one seed with a trace', () => {
  const { status, stdout } = run('--seed', '5', '--trace');
  assert.match(stdout, /converged/);
  assert.match(stdout, /^seed 5: \d+ events/m);
  assert.equal(status, 0);
});

test('the sim command rejects invalid numbers and unknown options', () => {
  for (const [args, reason] of [
    [['--seeds', 'many'], /many/],
    [['--sead', '5'], /--sead/],
  ] as const) {
    const { status, stderr } = run(...args);
    assert.match(stderr, reason);
    assert.match(stderr, /^usage/m);
    assert.equal(status, 2);
  }
});

test('the sim command prints its usage for --help', () => {
  const { status, stdout } = run('--help');
  assert.match(stdout, /^usage/m);
  assert.equal(status, 0);
});

test('a seed gives the same result alone and after another seed in one process', () => assertSameAlone(6));
