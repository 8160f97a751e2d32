// Feeds that replay their deletions, or whose deletions fail `where`.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog, Timers } from '@trunkline/proto/internal';
import { parseDocument } from '../../../dispatcher/dist/sources/process/document.js';
import { eventParser } from '../../../dispatcher/dist/sources/process/feed/message-parser.js';
import { Topics } from '../../../dispatcher/dist/sources/process/feed/topics.js';
import { type Selection, Selector } from '../../../dispatcher/dist/sources/process/selector.js';
import { SourceStatistics } from '../../../dispatcher/dist/sources/process/source.js';
import { until } from '../support/wait.js';
import { observe, startSources } from './harness.js';
import { dialects, MockFeed } from './mock-feed.js';
import { RecordingSubscription } from './simulated-api.js';

const CHANGES = { key: '/id', removed: { '/deleted': true } };
const INCIDENTS = { ...CHANGES, where: { '/doc/type': 'incident' } };

/** A feed's table on a virtual clock. */
function open(messages: Selection) {
  let now = 0;
  const clock = { now: () => now };
  const warnings: string[] = [];
  const log = { ...silentLog, warn: (fields: object) => void warnings.push(JSON.stringify(fields)) };
  const context = { clock, timers: new Timers(clock), log, redact: String };
  const service = { messages, retention: { keep: 'lastPerKey', maxKept: undefined } } as const;
  const statistics = new SourceStatistics('feed', context);
  const topics = new Topics(service, { context, statistics, retained: { bytes: 0 } });
  const selector = new Selector(messages, true);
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
    warnings,
    send,
    wait,
    isLoaded: () => subscription.events.includes('loaded'),
    now: clock.now,
  };
}

for (const [snapshotTimeout, expected] of [
  [undefined, 3],
  [1000, 1],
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

test('a deletion that fails "where" warns once, and only for a row of the table', () => {
  const { send, warnings, outlet } = open(INCIDENTS);
  for (const id of ['a', 'b']) send({ id, doc: { type: 'incident' } });
  send({ id: 'note', deleted: true });
  send({ id: 'a', doc: { type: 'note' } });
  assert.deepEqual(warnings, []);
  for (const id of ['a', 'b']) send({ id, deleted: true });
  assert.deepEqual([warnings.length, outlet.keys], [1, ['a', 'b']]);
  assert.match(warnings[0]!, /removed.*fails .*where/);
});

test("the manual's remedy removes deleted and changed rows, and ignores heartbeats", () => {
  const remedy = { key: '/id', where: { '/id': { exists: true } }, removed: { '/doc/type': { not: 'incident' } } };
  const { send, warnings, outlet } = open(remedy);
  for (const id of ['a', 'b', 'c']) send({ id, doc: { type: 'incident' } });
  for (const change of [{ id: 'a', deleted: true }, { id: 'b', doc: { type: 'note' } }, { seq: 5 }]) send(change);
  assert.deepEqual([warnings, outlet.keys], [[], ['c']]);
});

test('a WebSocket feed warns of such a deletion too', async (t) => {
  const feed = await MockFeed.start(t, Object.values(dialects)[0]!);
  const service = { code: 1, source: { name: 'feed', messages: INCIDENTS } };
  const { local, client } = await startSources(t, { feed: { websocket: feed.url } }, [service]);
  observe(client, 1);
  await until(() => feed.connections.size === 1, 'the connection');
  for (const change of [{ doc: { type: 'incident' } }, { deleted: true }])
    feed.send(JSON.stringify({ id: 'a', ...change }));
  await until(() => JSON.stringify(local.logged).includes('so the row stays'), 'the warning');
});

test('an event with only an ID counts wherever the chunks end', () => {
  const text = 'id: 4\ndata: a\n\nid: 5\n\n: comment\r\nid: 6\r\n\r\n\ndata: b\n\nid: 7\n\n';
  for (let size = 1; size <= text.length; size++) {
    const parser = eventParser(1000, () => {});
    const chunks = text.match(new RegExp(`[^]{1,${size}}`, 'g'))!;
    const messages = chunks.flatMap((chunk) => parser.push(Buffer.from(chunk)));
    assert.equal(messages.map(({ id = '', data = '' }) => `${id}${data}`).join(), '4a,5,6,b,7', `chunks of ${size}`);
  }
});
