import assert from 'node:assert/strict';
import { TOPOLOGIES } from '../tiers.js';
import { TROUBLES } from './scenario.js';
import { simulateCalls } from './simulation.js';

const CASES = [...TROUBLES, ...Object.keys(TOPOLOGIES), 'bursts', 'answers of a repeated key'];

/** Checks that the first `count` seeds pass, and that each case occurs in at least `minimum` of them. */
export async function assertSeedsPass(count: number, minimum: number): Promise<void> {
  const seen: string[] = [];
  for (let seed = 1; seed <= count; seed++) {
    const { failure, coverage } = await simulateCalls(seed);
    assert.equal(failure, undefined, `npm run sim -- --calls --seed ${seed} --trace\n${failure}`);
    seen.push(...coverage!.keys());
  }
  const rare = CASES.filter((name) => seen.filter((each) => each === name).length < minimum);
  assert.deepEqual(rare, []);
}
