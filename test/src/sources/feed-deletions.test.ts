// Feeds that replay their deletions, or many rows that fail `where`.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog, Timers } from '@trunkline/proto/internal';
import { parseDocument } from '../../../dispatcher/dist/sources/process/document.js';
import { Topics } from '../../../dispatcher/dist/sources/process/feed/topics.js';
import { type Selection, Selector } from '../../../dispatcher/dist/sources/process/selector.js';
import { SourceStatistics } from '../../../dispatcher/dist/sources/process/source.js';
import { RecordingSubscription } from './simulated-api.js';

const CHANGES = { key: '/id', removed: { '/deleted': true } };
const INCIDENTS = { ...CHANGES, where: { '/doc/type': 'incident' } };

/** A feed's table on a virtual clock. */
function open(messages: Selection) {
  let now = 0;
  const clock = { now: () => now };
  const context = { clock, timers: new Timers(clock), log: silentLog, redact: String };
  const service = { messages, retention: { keep: 'lastPerKey', maxKept: undefined } } as const;
  const statistics = new SourceStatistics('feed', context);
  const topics = new Topics(service, { context, statistics, retained: { bytes: 0 } });
  const selector = new Selector(messages, true, true);
  const subscription = new RecordingSubscription();
  const outlet = subscription.outlet(service);
  topics.add('', outlet);
  topics.setProblem(undefined);
  const send = (value: object) => {
    const document = parseDocument(Buffer.from(JSON.stringify(value)))!;
    topics.received(document, selector.select(document), selector);
  };
  const wait = (ms: number) => {
    for (const end = now + ms; now < end; now += 100) context.timers.advance();
  };
  return {
    topics,
    outlet,
    subscription,
    send,
    wait,
    isLoaded: () => subscription.events.includes('loaded'),
    now: clock.now,
  };
}

for (const [snapshotTimeout, expected] of [
  [undefined, 30],
  [1000, 30],
  [45_000, 45],
  [120_000, 60],
] as const) {
  test(`with a snapshotTimeout of ${snapshotTimeout}, a replay of 60 s counts as complete after ${expected} s`, () => {
    const { send, wait, isLoaded, now } = open({ ...CHANGES, snapshotTimeout });
    while (!isLoaded()) {
      if (now() < 60_000) send({ id: now(), deleted: true });
      wait(100);
    }
    assert.equal(Math.floor(now() / 1000), expected);
  });
}

test('a table keeps its rows through a replay within snapshotTimeout, and is live once they have returned', () => {
  const { topics, outlet, send, wait } = open({ ...CHANGES, snapshotTimeout: 120_000 });
  send({ id: 'row' });
  wait(1000);
  topics.setProblem('lost');
  topics.restart();
  topics.setProblem(undefined);
  for (let id = 0; id < 50; id++) {
    send({ id, deleted: true });
    wait(1000);
  }
  assert.deepEqual([outlet.isStale, outlet.keys], [true, ['row']]);
  send({ id: 'row' });
  wait(1000);
  assert.deepEqual([outlet.isStale, outlet.keys], [false, ['row']]);
});

for (const [what, old] of Object.entries({ deletions: { deleted: true }, 'rows that fail "where"': { doc: {} } })) {
  test(`a table keeps its rows through a replay of ${what} for 20 s`, () => {
    const { topics, outlet, send, wait } = open(INCIDENTS);
    const row = { id: 'row', doc: { type: 'incident' } };
    send(row);
    wait(1000);
    topics.setProblem('lost');
    topics.restart();
    topics.setProblem(undefined);
    for (let id = 0; id < 20; id++) {
      send({ id, ...old });
      wait(1000);
    }
    assert.deepEqual([outlet.isStale, outlet.keys], [true, ['row']]);
    send(row);
    wait(1000);
    assert.deepEqual([outlet.isStale, outlet.keys], [false, ['row']]);
  });
}

test('a keyed feed without removals does not wait for the end of the items that fail "where"', () => {
  const { send, wait, subscription, now } = open({ key: '/id', where: INCIDENTS.where });
  let isLoading = true;
  subscription.reportLoading = (value) => {
    isLoading = value;
  };
  send({ id: 'row', doc: { type: 'incident' } });
  for (; isLoading; wait(100)) send({ id: now() });
  assert.equal(Math.floor(now() / 1000), 3);
});
