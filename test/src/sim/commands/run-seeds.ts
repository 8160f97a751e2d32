import assert from 'node:assert/strict';
import { PROFILES, TROUBLES } from './scenario.js';
import { simulateCommands } from './simulation.js';

const CASES = [
  ...TROUBLES,
  ...Object.keys(PROFILES).map((profile) => `single: ${profile}`),
  ...['ABORTED', 'LIMIT_EXCEEDED', 'NOT_PROVIDED', 'OUTCOME_UNKNOWN', 'TIMEOUT'].map((code) => `errors: ${code}`),
  'cluster: any',
  'cluster: graceful',
  'static providers',
  'resends',
  'marked repeats',
  'reruns of an idempotent command',
  'outcomes of the own run',
  'outcomes of a repeated key',
  'outcomes from another node',
  'queued commands checked for order',
  'retries that ran again after the loss of their key',
  'expiries of all outcomes',
];

/** Checks that the first `count` seeds pass, and that each case occurs in at least `minimum` of them. */
export async function assertSeedsPass(count: number, minimum: number): Promise<void> {
  const seen: string[] = [];
  for (let seed = 1; seed <= count; seed++) {
    const { failure, coverage } = await simulateCommands(seed);
    assert.equal(failure, undefined, `npm run sim -- --commands --seed ${seed} --trace\n${failure}`);
    seen.push(...coverage!.keys());
  }
  const rare = CASES.filter((name) => seen.filter((each) => each === name).length < minimum);
  assert.deepEqual(rare, []);
}
