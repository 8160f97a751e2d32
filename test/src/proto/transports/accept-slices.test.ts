import assert from 'node:assert/strict';
import { test } from 'node:test';
import { AcceptSlices } from '@trunkline/proto/internal/node';

const ACCEPT_MS = 0.25;

/** Runs a virtual event loop for a minute, with endless work in slices and a backlog of connections. */
function run(sliceMs: number, backlog: number) {
  const immediates: (() => void)[] = [];
  let [now, accepted, worked, workedAt, longestPause] = [0, 0, 0, 0, 0];
  const slices = new AcceptSlices(
    () => now,
    (next) => void immediates.push(next),
  );
  const work = () => {
    longestPause = Math.max(longestPause, now - workedAt);
    now += sliceMs;
    worked += sliceMs;
    workedAt = now;
    slices.defer(work);
  };
  slices.defer(work);
  while (now < 60_000) {
    if (accepted < backlog) {
      accepted++;
      now += ACCEPT_MS;
      slices.accepted();
    }
    for (const next of immediates.splice(0)) next();
  }
  return { accepted, workShare: worked / now, longestPause };
}

test('endless connections and endless work each get about a third or more of the time', () => {
  const { workShare } = run(20, Number.POSITIVE_INFINITY);
  assert.ok(workShare > 0.3 && workShare < 2 / 3, `${workShare}`);
});

test('work resumes as soon as the backlog is empty', () => {
  const { accepted, longestPause } = run(20, 20);
  assert.equal(accepted, 20);
  assert.ok(longestPause <= 20 * ACCEPT_MS, `${longestPause}`);
});

test('short work never pauses, and long work for at most 200 ms', () => {
  assert.equal(run(1, Number.POSITIVE_INFINITY).longestPause, ACCEPT_MS);
  assert.ok(run(150, Number.POSITIVE_INFINITY).longestPause <= 200 + ACCEPT_MS);
});
