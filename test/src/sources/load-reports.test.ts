// What an outlet tells the dispatcher about the completeness of a stream, on a virtual clock.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Timers } from '@trunkline/proto';
import { RecordingSubscription } from './simulated-api.js';

function start(keep: unknown = 'lastPerKey') {
  let now = 0;
  const timers = new Timers({ now: () => now });
  const stream = new RecordingSubscription();
  stream.reportLoading = (isLoading) => void stream.events.push(isLoading ? 'loading' : 'complete');
  const outlet = stream.outlet({ retention: { keep } }, timers);
  /** Advances the clock, and returns the events since the last call. */
  const after = (ms: number) => {
    for (const end = now + ms; now < end; timers.advance()) now += 10;
    return stream.events.splice(0);
  };
  outlet.load.begin();
  assert.deepEqual(after(60_000), ['loading']);
  return { stream, outlet, after };
}

test('a polled state is complete without keys too, and again directly after a gap', () => {
  const empty = start();
  empty.outlet.setState(new Map(), undefined);
  assert.deepEqual(empty.after(0), ['loaded']);
  const { outlet, after } = start();
  outlet.setState(new Map([['', '1']]), undefined);
  outlet.load.gap();
  outlet.setState(new Map([['', '2']]), undefined);
  assert.deepEqual(after(0), ['1', 'complete', 'gap', 'loading', 'complete', '2']);
});

test('a feed is complete 0.5 s after its last new key, whatever changes and gaps follow', () => {
  const { outlet, after } = start();
  outlet.load.replaceRetained();
  outlet.setFeedProblem(undefined);
  assert.deepEqual(after(2000), []);
  outlet.event('a', '1');
  assert.deepEqual(after(400), ['a=1']);
  outlet.event('a', '2');
  outlet.load.gap();
  assert.deepEqual(after(200), ['a=2', 'gap', 'loading', 'loaded']);
});

test('a feed is complete after 9 s if it is silent, and after 3 s if it keeps sending new keys', () => {
  const silent = start();
  silent.outlet.setFeedProblem(undefined);
  assert.deepEqual([silent.after(8900), silent.after(200)], [[], ['complete']]);
  const { outlet, after } = start();
  outlet.setFeedProblem(undefined);
  for (let key = 0; key < 7; key++) {
    outlet.event(`${key}`, '1');
    assert.deepEqual(after(400), [`${key}=1`]);
  }
  outlet.event('7', '1');
  assert.deepEqual(after(300), ['7=1', 'complete']);
});

test('an outage suspends the wait for a feed, which is incomplete before it is live again', () => {
  const { outlet, after } = start();
  outlet.setFeedProblem(undefined);
  outlet.event('a', '1');
  outlet.setFeedProblem('down');
  assert.deepEqual(after(60_000), ['a=1', 'stale: down']);
  outlet.setFeedProblem(undefined);
  assert.deepEqual(after(9100), ['loading', 'live', 'complete']);
});

test('a table that waits for credit loses no key, and is complete only after the last one', async () => {
  const { stream, outlet, after } = start({ lastPerKey: 30_000 });
  stream.credit = 0;
  outlet.setFeedProblem(undefined);
  const keys = Array.from({ length: 30_000 }, (_, key) => `${key}`);
  for (const key of keys) outlet.event(key, '1');
  assert.deepEqual(after(1000), []);
  await stream.grant(keys.length);
  assert.deepEqual([after(0), after(600)], [keys.map((key) => `${key}=1`), ['complete']]);
});
