import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { payload } from '@trunkline/proto/internal';
import { type Claim, elect, OTHER_PROVIDERS, Rank, UNUSED } from '../../../dispatcher/dist/sources/election.js';
import { Ledger } from '../../../dispatcher/dist/sources/ledger.js';
import { Budget } from '../../../dispatcher/dist/sources/process/budget.js';
import { Dispatchers } from '../../../dispatcher/dist/sources/process/dispatchers.js';
import { Grants } from '../../../dispatcher/dist/sources/process/permit.js';
import { FairQueue } from '../../../dispatcher/dist/sources/process/poll/fair-queue.js';

const claim = (runner: string, more: Partial<Claim> = {}): Claim => ({
  runner,
  codes: [1],
  rank: Rank.OWN,
  held: false,
  ...more,
});

test('the election prefers an external runner, then the active one, whatever the order of the claims', () => {
  const winners = (...claims: Claim[]) => {
    const [one, other] = [claims, claims.toReversed()].map((all) => {
      const elected = elect(all);
      return claims.filter((each) => each.rank > 0 && !elected.contests(each)).map(({ runner }) => runner);
    });
    assert.deepEqual(one, other);
    return one;
  };
  const [active, external] = [claim('b', { held: true }), claim('c', { rank: Rank.EXTERNAL, codes: [2, 1] })];
  const other = claim(OTHER_PROVIDERS, { rank: Rank.EXTERNAL, held: true });
  assert.deepEqual(winners(claim('b'), claim('a')), ['a']);
  assert.deepEqual(winners(claim('a'), active), ['b']);
  assert.deepEqual(winners(claim('a'), { ...active, rank: Rank.UNAVAILABLE }), ['a']);
  assert.deepEqual(winners(active, external, claim('d', { codes: [3] })), ['c', 'd']);
  assert.deepEqual(winners(active, other), [OTHER_PROVIDERS]);
  assert.deepEqual(winners(external, other), ['c']);
});

test('the ledger hands over an empty bucket after a crash, and the exact one after an orderly stop', () => {
  const ledger = new Ledger();
  const observe = (now: number, ...claims: Claim[]) => ledger.observe([{ node: 'n', at: now, claims }], now);
  const handover = (runner: string, now: number) => {
    const { inUse, idleMs, left, pauseMs } = ledger.handoverFor(runner, [2, 1], now)!;
    return [inUse, idleMs, left, pauseMs];
  };
  observe(0, claim('a', { held: true, pause: 9000 }));
  assert.equal(ledger.handoverFor('a', [1], 0), undefined);
  assert.deepEqual(handover('b', 1000), [true, 0, 0, 8000]);
  observe(2000, claim('b', { held: true }), claim('c', { held: true }));
  // A claim that lost a race says nothing about the bucket.
  observe(2010, claim('b', { held: true }), claim('c', { left: UNUSED }));
  assert.deepEqual(handover('b', 2500), [false, 500, 0, 6500]);
  observe(3000, claim('b', { left: 7 }));
  assert.deepEqual(handover('c', 3000), [false, 0, 7, 6000]);
  for (let at = 0; at < 10; at++) observe(4000 + at, claim(`crashing ${at}`, { held: true }));
  assert.deepEqual([...ledger.pauses(5000)], [[1, 4000]]);
});

test('a runner that wins a race between nodes that start together keeps its full bucket', () => {
  const ledger = new Ledger();
  const clock = { now: () => 0 };
  const grants = new Grants(clock, { changed() {}, superseded() {}, inherit: (handover) => budget.inherit(handover) });
  const budget: Budget = new Budget(clock, { requests: 100, per: 86_400_000, burst: 50 }, grants);
  const answer = (...claims: Claim[]) => {
    ledger.observe([{ node: 'n', at: 0, claims }], 0);
    const handover = ledger.handoverFor('a', [1], 0);
    if (handover !== undefined) grants.learn(handover, 4000);
  };
  answer(claim('a', { held: true }), claim('b', { held: true }));
  answer(claim('a', { held: true }), claim('b', { left: UNUSED }));
  grants.set({}, 4000);
  assert.equal(budget.left, 50);
});

test('a runner that loses such a race confirms that only when all of its sources have stopped', async () => {
  const clock = { now: () => 0 };
  const stakeOf = () => ({
    // A superseded source is reopened, which sends a report.
    grants: new Grants(clock, { changed() {}, inherit() {}, superseded: () => dispatchers.report() }),
    saved: { records: [], idle: async () => {} },
    savedBudget: { restore() {}, release() {} },
    results: new Map(),
  });
  const stakes = new Map(['api', 'daily'].map((id) => [id, stakeOf()]));
  const claims = () => [...stakes].map(([id, { grants }]) => ({ id, codes: [1], active: grants.isValid, left: 50 }));
  const reporter = { stakes, report: () => ({ sources: [], claims: claims() }), resume() {}, granted() {} };
  const dispatchers: Dispatchers = new Dispatchers(
    { clock, timers: { start() {}, stop() {} } } as never,
    reporter as never,
  );
  const reports: payload.SourceReport[] = [];
  const send = (_header: unknown, bytes: Uint8Array) => reports.push(payload.sourceReport.decode(bytes));
  const session = { peerMaxMessage: 65_536, send, decode: () => ({}) };
  const answer = (grant: object) => {
    session.decode = () => ({ time: 0, validMs: 4000, grants: [...stakes.keys()].map((id) => ({ id, ...grant })) });
    dispatchers.status(session as never, new Uint8Array(32), 0, undefined);
  };
  dispatchers.opened(session as never);
  answer({ granted: true });
  answer({ granted: false, legacy: { inUse: true, left: 0, idleMs: 0, pauseMs: 0, waitMs: 0, pace: 0 } });
  await setImmediate();
  dispatchers.report();
  const confirming = reports.filter(({ answers }) => answers === 2);
  assert.deepEqual(
    confirming.map((report) => report.claims.some(({ active }) => active)),
    [false],
  );
});

test('a runner that wakes from a freeze sends nothing, and keeps its bucket only if nobody has taken over', () => {
  let now = 0;
  const clock = { now: () => now };
  const events: string[] = [];
  const grants = new Grants(clock, {
    changed() {},
    superseded: () => events.push('superseded'),
    inherit: (handover) => budget.inherit(handover),
  });
  const budget: Budget = new Budget(clock, { requests: 1000, per: 3_600_000, burst: 100 }, grants);
  const dispatcher = {};
  const earlier = { inUse: false, idleMs: 0, left: 50, pauseMs: 0, waitMs: 0, pace: 0 };
  assert.ok(budget.take() > 0);
  grants.learn(earlier, 4000);
  grants.set(dispatcher, 4000);
  assert.deepEqual([budget.take(), budget.left], [0, 49]);
  now = 4000;
  assert.ok(budget.take() > 0);
  grants.learn({ ...earlier, left: 0, idleMs: now }, 4000);
  grants.set(dispatcher, 8000);
  assert.deepEqual([budget.left, events], [49, []]);

  now = 60_000;
  // The answer to a report from before the freeze.
  grants.set(dispatcher, 9000);
  assert.ok(budget.take() > 0);
  grants.learn({ ...earlier, inUse: true, left: 0, pauseMs: 5000 }, 4000);
  now += 1000;
  // A restarted dispatcher knows nothing of the other runner.
  grants.set({}, now + 10_000);
  assert.deepEqual([budget.standing.left, budget.pause, events], [0, 4000, ['superseded']]);
});

test('users take turns, so do their sessions, and a shared item leaves with the first turn', () => {
  const queue = new FairQueue<string>();
  for (const item of ['a1', 'a2', 'a3', 'shared']) queue.set(item, [1, 1]);
  queue.set('other session', [1, 2]);
  queue.set('left', [2, 3]);
  queue.set('shared', [1, 1, 2, 3]);
  queue.set('left', [1, 1]);
  queue.delete('a2');
  const order = Array.from({ length: queue.size }, () => queue.take());
  assert.deepEqual(order, ['a1', 'shared', 'other session', 'a3', 'left']);
});
