import assert from 'node:assert/strict';
import { test } from 'node:test';
import { simulate } from './simulation.js';

/** Two seeds for each additional simulation. `seeds.long.ts` and `npm run sim -- --seeds N` run more. */
const SEEDS = 6;

test(`the protocol rules hold under faults and the system converges for ${SEEDS} seeds`, async () => {
  for (let seed = 1; seed <= SEEDS; seed++) {
    const { failure, messages } = await simulate(seed);
    assert.equal(failure, undefined, `seed ${seed}: ${failure instanceof Error ? failure.stack : failure}`);
    assert.ok(messages > 0, `seed ${seed} delivered nothing`);
  }
});

test('a seed replays identically and a different seed gives a different trace', async () => {
  const fingerprints = new Set<string>();
  for (const seed of [3, 17]) {
    const lines: string[] = [];
    const first = await simulate(seed, (line) => lines.push(line));
    const again: string[] = [];
    const second = await simulate(seed, (line) => again.push(line));
    assert.deepEqual(again, lines);
    assert.deepEqual(second, first);
    fingerprints.add(first.fingerprint);
  }
  assert.equal(fingerprints.size, 2);
});

test('a subscriber that is being disconnected gets no position beyond its dropped responses (seed 331)', async () => {
  assert.equal((await simulate(331)).failure, undefined);
});

for (const [seed, what] of [
  [245, 'a group whose members have the same filter from different origins'],
  [760, 'a run that waits for the previous one'],
  [1108, 'two quick requeues of an AMQP message'],
  [1472, 'a resume without responses that the overflow policy has replaced'],
  [1835, 'a slow subscriber that is disconnected during a shutdown'],
  [1932, 'an answer that exceeds the outbox'],
  [2045, 'a response between two processes that a shutdown disconnects together'],
  [2217, 'a slow subscriber that skips values and receives a gap'],
] as const) {
  test(`the checkers allow ${what} (seed ${seed})`, async () => {
    assert.equal((await simulate(seed)).failure, undefined);
  });
}

test("a reconnect does not repeat a source's gap (seed 2245)", async () => {
  assert.equal((await simulate(2245)).failure, undefined);
});

test('a snapshot after a gap does not repeat a delayed response (seed 1141)', async () => {
  assert.equal((await simulate(1141)).failure, undefined);
});

test('a shutdown counts a response that reaches a throttled subscriber after its BYE (seed 1470)', async () => {
  assert.equal((await simulate(1470)).failure, undefined);
});
