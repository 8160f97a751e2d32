import assert from 'node:assert/strict';
import { test } from 'node:test';
import { QuoteModel } from './quote-model.js';
import { TradeModel } from './trade-model.js';

function setUp() {
  const clock = { now: 1 };
  let failures = 0;
  const referee = { propagation: 100, now: () => clock.now, count() {}, fail: () => void failures++ };
  const permits = (report: () => void) => {
    failures = 0;
    report();
    return failures === 0;
  };
  const trades = new TradeModel(referee);
  trades.startRun();
  return { clock, permits, trades, quotes: new QuoteModel(referee, 1000) };
}

test('a gap covers the trades before it, but no later loss', () => {
  const { permits, trades } = setUp();
  const view = trades.open('user', 10);
  trades.live(view);
  assert.ok(!permits(() => trades.message(view, 2)));
  trades.newest = 6;
  trades.gap(view);
  for (const n of [3, 5, 7]) assert.ok(permits(() => trades.message(view, n)));
  assert.ok(!permits(() => trades.message(view, 9)));
  trades.newest = 10;
  trades.gap(view);
  assert.ok(!permits(() => trades.message(view, 12)));
});

test('a new run permits one timely gap, and another in a snapshot until it has left the ring', () => {
  const { clock, permits, trades } = setUp();
  const [view, other] = [trades.open('user', 0), trades.open('other', 0)];
  trades.sent(1);
  assert.ok(!permits(() => trades.gap(view)));
  trades.startRun();
  assert.ok(permits(() => trades.gap(view)));
  assert.ok(!permits(() => trades.gap(view)));
  for (const n of [5, 6]) trades.sent(n);
  clock.now += 101;
  assert.ok(!permits(() => trades.gap(other)));
  assert.ok(permits(() => trades.gap(trades.open('late', 3))));
  assert.ok(!permits(() => trades.gap(trades.open('late', 2))));
});

test('the state of a frozen feed is trusted once per provider, until one sends more', () => {
  const { clock, permits, quotes } = setUp();
  const mayBeLiveAt = (provider: number) => {
    clock.now += 1101;
    quotes.loaded(provider);
    return permits(() => quotes.check('user', 'live'));
  };
  quotes.heard(0);
  assert.deepEqual([1, 0, 1].map(mayBeLiveAt), [true, false, false]);
  quotes.heard(1);
  assert.deepEqual([0, 1].map(mayBeLiveAt), [true, false]);
});
