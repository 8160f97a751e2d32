// What an outlet tells the dispatcher about the completeness of a stream, on a virtual clock.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog, Timers } from '@trunkline/proto/internal';
import { TopicState } from '../../../dispatcher/dist/sources/process/feed/topic-state.js';
import { SourceStatistics } from '../../../dispatcher/dist/sources/process/source.js';
import { RecordingSubscription } from './simulated-api.js';

const TABLE = { removed: { '/gone': true } };

function start(keep: unknown = 'lastPerKey', messages = {}) {
  let now = 0;
  const clock = { now: () => now };
  const timers = new Timers(clock);
  const context = { clock, timers, log: silentLog, redact: String };
  const parts = { context, statistics: new SourceStatistics('feed', context), retained: { bytes: 0 } };
  const topic = new TopicState({ messages, retention: { keep, maxKept: undefined } }, parts);
  const send = (key: string, body = '1') => topic.deliver({ topic: undefined, key, body });
  const stream = new RecordingSubscription();
  stream.reportLoading = (isLoading) => void stream.events.push(isLoading ? 'loading' : 'complete');
  const outlet = stream.outlet({ retention: { keep } });
  /** Advances the clock, and returns the events since the last call. */
  const after = (ms: number) => {
    for (const end = now + ms; now < end; timers.advance()) now += 10;
    return stream.events.splice(0);
  };
  topic.add(outlet);
  assert.deepEqual(after(60_000), ['loading']);
  return { stream, outlet, topic, send, after };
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
  const { topic, send, after } = start('lastPerKey', TABLE);
  topic.setProblem(undefined);
  assert.deepEqual(after(2000), []);
  send('a', '1');
  assert.deepEqual(after(400), ['a=1']);
  send('a', '2');
  topic.gap();
  assert.deepEqual(after(200), ['a=2', 'gap', 'loading', 'loaded']);
});

test('a feed is complete after 9 s if it is silent, and after 3 s if it keeps sending new keys', () => {
  const silent = start();
  silent.topic.setProblem(undefined);
  assert.deepEqual([silent.after(8900), silent.after(200)], [[], ['complete']]);
  const { topic, send, after } = start();
  topic.setProblem(undefined);
  for (let key = 0; key < 7; key++) {
    send(`${key}`, '1');
    assert.deepEqual(after(400), [`${key}=1`]);
  }
  send('7', '1');
  assert.deepEqual(after(300), ['7=1', 'complete']);
});

test('an outage suspends the wait for a feed, which is incomplete before it is live again', () => {
  const { topic, send, after } = start();
  topic.setProblem(undefined);
  send('a', '1');
  topic.setProblem('down');
  assert.deepEqual(after(60_000), ['a=1', 'stale: down']);
  topic.setProblem(undefined);
  assert.deepEqual(after(9100), ['loading', 'live', 'complete']);
});

test('a table that waits for credit loses no key, and is complete only after the last one', async () => {
  const { stream, topic, send, after } = start({ lastPerKey: 30_000 });
  stream.credit = 0;
  topic.setProblem(undefined);
  const keys = Array.from({ length: 30_000 }, (_, key) => `${key}`);
  for (const key of keys) send(key, '1');
  assert.deepEqual(after(1000), []);
  await stream.grant(keys.length);
  assert.deepEqual([after(0), after(600)], [keys.map((key) => `${key}=1`), ['complete']]);
});

/** Returns a table with these keys whose feed has reconnected. */
function reconnected(...keys: string[]) {
  const feed = start('lastPerKey', TABLE);
  feed.topic.setProblem(undefined);
  for (const key of keys) feed.send(key);
  feed.after(1000);
  feed.topic.setProblem('down');
  feed.topic.restart();
  feed.topic.setProblem(undefined);
  assert.equal(feed.after(0).at(-1), 'stale: feed: waiting for the current values');
  return feed;
}

test('a table is stale until its new snapshot is over, and loses only the keys that the snapshot omits', () => {
  const { send, after } = reconnected('a', 'b', 'c');
  send('a', '2');
  assert.deepEqual(after(2500), []);
  send('b');
  assert.deepEqual([after(2900), after(200)], [[], ['-c', 'a=2', 'b=1', 'complete']]);
});

test('a snapshot that has all former keys ends after 0.5 s', () => {
  const { send, after } = reconnected('a');
  send('a');
  assert.deepEqual(after(600), ['a=1', 'complete']);
});

test('the changes of a busy table do not prolong its snapshot', () => {
  const { send, after } = reconnected(...Array.from({ length: 100 }, (_, key) => `old${key}`));
  for (let second = 0; second < 3; second++) {
    assert.deepEqual(after(second && 1000), []);
    send(`old${second}`);
    send(`new${second}`);
  }
  assert.equal(after(1100).at(-1), 'complete');
});

test('silence never empties a table, but an empty list does', () => {
  const { topic, after } = reconnected('a');
  assert.deepEqual(after(600_000), []);
  topic.snapshotBegan();
  assert.deepEqual(after(3100), ['-a', 'complete']);
});

test('a table whose feed is silent is only assumed to be empty, until its snapshot arrives', () => {
  const { topic, send, after } = start('lastPerKey', TABLE);
  topic.setProblem(undefined);
  assert.deepEqual(after(20_000), ['complete']);
  send('a');
  assert.deepEqual(after(600), ['loading', 'a=1', 'loaded']);
});
