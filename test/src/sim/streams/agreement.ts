import assert from 'node:assert/strict';
import { simulateStreams } from './simulation.js';

/** Runs `count` seeds, and checks that they agree with the model and apply each rule at least as often as given. */
export async function assertAgreement(
  count: number,
  minimums: Readonly<Record<string, number>>,
  first = 1,
): Promise<void> {
  const totals = new Map<string, number>();
  for (let seed = first; seed < first + count; seed++) {
    const { failure, coverage = [] } = await simulateStreams(seed);
    const reason = failure instanceof Error ? failure.stack : failure;
    assert.equal(failure, undefined, `npm run sim -- --streams --seed ${seed} --trace\n${reason}`);
    for (const [rule, times] of coverage) totals.set(rule, (totals.get(rule) ?? 0) + times);
  }
  const rare = Object.keys(minimums).filter((rule) => (totals.get(rule) ?? 0) < minimums[rule]!);
  assert.deepEqual(
    rare.map((rule) => `"${rule}" was reached ${totals.get(rule) ?? 0} times`),
    [],
  );
}
