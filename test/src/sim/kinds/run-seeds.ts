import assert from 'node:assert/strict';
import { TOPOLOGIES } from '../tiers.js';
import { EVENT_OPTIONS, KINDS, TABLE_STYLES, TROUBLES } from './scenario.js';
import { simulateKinds } from './simulation.js';

const CASES = [
  ...TROUBLES,
  ...Object.keys(TOPOLOGIES),
  ...Object.keys(EVENT_OPTIONS).map((options) => `events: ${options}`),
  ...TABLE_STYLES.map((style) => `table: ${style}`),
  ...KINDS.map((kind) => `slow starts: ${kind}`),
  ...['slow', 'page'].flatMap((pace) => [`skips: ${pace} value`, `skips: ${pace} table`]),
  ...['fast', 'recorder'].map((pace) => `consecutive values: ${pace}`),
  ...['fast', 'slow'].map((pace) => `holes in events: ${pace}`),
  'pauses of recorders',
];

/** Checks that the first `count` seeds pass, and that each case occurs in at least `minimum` of them. */
export async function assertSeedsPass(count: number, minimum: number): Promise<void> {
  const seen: string[] = [];
  for (let seed = 1; seed <= count; seed++) {
    const { failure, coverage } = await simulateKinds(seed);
    assert.equal(failure, undefined, `npm run sim -- --kinds --seed ${seed} --trace\n${failure}`);
    seen.push(...coverage!.keys());
  }
  const rare = CASES.filter((name) => seen.filter((each) => each === name).length < minimum);
  assert.deepEqual(rare, []);
}
