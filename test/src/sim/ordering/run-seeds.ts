import assert from 'node:assert/strict';
import { TOPOLOGIES, TROUBLES } from './scenario.js';
import { simulateOrdering } from './simulation.js';

export const COMMON_CASES = [
  ...TOPOLOGIES,
  'worker crash',
  'dispatcher crash',
  'role filters',
  'runs that lost their message',
  'runs of scheduled jobs',
  'runs without a key',
  'dead letters: expired',
  'dead letters: failed',
  'starts at the rate limit',
  'recoveries beside a blocked key',
];

export const ALL_CASES = [
  ...COMMON_CASES,
  ...TROUBLES,
  'storage memory',
  'consumers without a group',
  'runs of redriven jobs',
  'bursts that every group skips',
  'takeovers',
];

/** Checks that the seeds pass, and that each case occurs in at least `minimum` of them. */
export async function assertSeedsPass(
  seeds: readonly number[],
  cases: readonly string[],
  minimum: number,
): Promise<void> {
  const seen: string[] = [];
  for (const seed of seeds) {
    const { failure, coverage } = await simulateOrdering(seed);
    assert.equal(failure, undefined, `npm run sim -- --ordering --seed ${seed} --trace\n${failure}`);
    seen.push(...coverage!.keys());
  }
  const rare = cases.filter((name) => seen.filter((each) => each === name).length < minimum);
  assert.deepEqual(rare, []);
}
