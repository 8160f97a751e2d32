import assert from 'node:assert/strict';
import { test } from 'node:test';
import { TOPOLOGIES } from '../tiers.js';
import { assertAgreement } from './agreement.js';
import { FIRST_DECLARED_SEED, FIRST_PAGE_SEED, FIRST_STANDBY_SEED, STYLES } from './scenario.js';
import { simulateStreams } from './simulation.js';

test('30 seeds agree with the model of streams, and reach each of its rules', () =>
  assertAgreement(30, {
    ...Object.fromEntries(Object.keys(TOPOLOGIES).map((name) => [`topology: ${name}`, 1])),
    'calls answered': 300,
    'whole answers': 50,
    'answers that began before the join': 80,
    'errors in answers': 1,
    'tables compared': 30,
    'fresh snapshots compared': 20,
    'filtered tables with removals': 5,
    'gaps in tables': 10,
    'stale without a working provider': 100,
    'tombstones under a role filter': 100,
    'visitors served': 12,
    ...Object.fromEntries(STYLES.map((style) => [`providers: ${style}`, 2])),
    'live tables checked after a step': 2000,
    'responses dropped from tables': 5,
    'gaps that lost changes': 2,
    'slow loads': 2,
    'callers of a hung call': 10,
  }));

test('15 seeds with deltas and slow links agree with the model of streams', () =>
  assertAgreement(15, { 'nodes with deltas': 8, 'relays with deltas': 2, 'slow links': 10 }, FIRST_PAGE_SEED));

test('12 seeds with provideTable agree with the model of streams', () =>
  assertAgreement(
    12,
    {
      'live tables checked after a step': 500,
      'replacements of a live table': 40,
      'tables watched during replacements': 10,
      'changes during a load': 10,
      'slow loads': 3,
      'exceptions of table handlers': 1,
    },
    FIRST_DECLARED_SEED,
  ));

test('a seed of the stream model replays identically, with and without a trace', async () => {
  const lines: string[] = [];
  const traced = await simulateStreams(3, (line) => lines.push(line));
  assert.notEqual((await simulateStreams(4)).fingerprint, traced.fingerprint);
  assert.deepEqual(await simulateStreams(3), traced);
  assert.ok(lines.some((line) => line.includes('calm')));
});

for (const [seed, what] of [
  [294, 'a rate-limited subscriber that resumes before its first position receives tombstones'],
  [701, 'a table that resumes across a new run of the provider does not keep an omitted key'],
  [1443, 'a repeated request that crosses the end of its stream is cancelled'],
  [1527, 'an answer that was conflated on the way is not taken for whole'],
  [2999, 'a key that was evicted before a resync causes a gap'],
  [4696, 'a resync after a reload does not repeat a row of an answer'],
] as const) {
  test(`at a relay, ${what} (seed ${seed})`, async () => {
    assert.equal((await simulateStreams(seed)).failure, undefined);
  });
}

test('4 seeds with failoverAfter agree with the model of streams', () =>
  assertAgreement(4, { 'source outage': 2 }, FIRST_STANDBY_SEED));

test('a row that is deleted during an outage leaves a table that fails over (seed 300185)', async () => {
  assert.equal((await simulateStreams(300_185)).failure, undefined);
});

for (const seed of [300_051, 300_219, 300_768]) {
  test(`the rows of a standby overflow a small outbox with a gap (seed ${seed})`, () =>
    assertAgreement(1, { 'gaps in tables': 1 }, seed));
}

for (const seed of [300_385, 300_413, 300_538, 300_826, 301_432]) {
  test(`a table is live after the marker of a handler that has returned without its keys (seed ${seed})`, () =>
    assertAgreement(1, {}, seed));
}

test('a node cancels a request that the END of its predecessor has ended (seed 100189)', () =>
  assertAgreement(1, {}, 100_189));

test('a node still measures its link after the owner has sent a MARK (seed 1759)', () => assertAgreement(1, {}, 1759));

for (const [seed, what] of [
  [593, 'a cached answer that ends with the tombstone of an earlier run still reports its hidden result'],
  [640, "an edge's table is not completed by the marker of a run that it has joined midway"],
  [200_021, 'a node that was about to fetch the snapshot again completes its table as the new owner'],
] as const) {
  test(`${what} (seed ${seed})`, () => assertAgreement(1, {}, seed));
}

test('an edge trusts the second node of a silent stream once (seed 301116)', () => assertAgreement(1, {}, 301_116));
