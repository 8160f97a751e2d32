import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog, Timers } from '@trunkline/proto/internal';
import { parseDocument } from '../../../dispatcher/dist/sources/process/document.js';
import { Topics } from '../../../dispatcher/dist/sources/process/feed/topics.js';
import { Selector } from '../../../dispatcher/dist/sources/process/selector.js';
import { SourceStatistics } from '../../../dispatcher/dist/sources/process/source.js';
import { RecordingSubscription } from './simulated-api.js';

/** A table of the topic `a`, on a virtual clock. The topic of a row is the first letter of its key. */
function open(option: string, isStartOptional = false) {
  let now = 0;
  const clock = { now: () => now };
  const warnings: string[] = [];
  const log = { ...silentLog, warn: (fields: object) => void warnings.push(JSON.stringify(fields)) };
  const context = { clock, timers: new Timers(clock), log, redact: String };
  const messages = { each: '/rows/*', key: '/id', topic: '/topic', [option]: { '/type': 'all' } };
  const service = {
    topic: 'a',
    messages,
    isStartOptional,
    retention: { keep: 'lastPerKey', maxKept: undefined },
  } as const;
  const topics = new Topics(service, {
    context,
    statistics: new SourceStatistics('feed', context),
    retained: { bytes: 0 },
  });
  const selector = new Selector(messages, true);
  const subscription = new RecordingSubscription();
  const outlet = subscription.outlet(service);
  topics.add('a', outlet);
  topics.setProblem(undefined);
  return {
    warnings,
    send(type: string, keys?: string[]) {
      const document = parseDocument(
        Buffer.from(JSON.stringify({ type, rows: keys?.map((id) => ({ id, topic: id[0] })) })),
      )!;
      topics.received(document, selector.select(document), selector);
    },
    reconnect(isResumed = false) {
      topics.setProblem('lost');
      if (!isResumed) topics.restart();
      topics.setProblem(undefined);
    },
    after(seconds: number) {
      for (const end = now + 1000 * seconds; now < end; now += 100) context.timers.advance();
      return `${outlet.isStale ? 'stale' : subscription.events.includes('loaded') ? 'live' : 'loading'} ${outlet.keys}`;
    },
  };
}

for (const option of ['snapshot', 'snapshotStart']) {
  test(`changes before the ${option} complete neither a new table nor one that has reconnected`, () => {
    const { send, after, reconnect, warnings } = open(option);
    send('change', ['a1']);
    assert.equal(after(100), 'loading a1');
    assert.match(warnings.join(), /a table is waiting/);
    send('all', ['a1', 'a2']);
    assert.equal(after(1), 'live a1,a2');
    reconnect(true);
    assert.equal(after(1), 'live a1,a2');
    reconnect();
    send('change', ['a1']);
    assert.equal(after(100), 'stale a1,a2');
    send('all', ['a2']);
    assert.equal(after(4), 'live a2');
  });

  for (const others of [['b1'], []]) {
    test(`a topic becomes empty if the ${option} after a reconnection has only [${others}]`, () => {
      const { send, after, reconnect } = open(option);
      send('all', ['a1', 'b1']);
      assert.equal(after(1), 'live a1');
      reconnect();
      send('all', others);
      assert.deepEqual([after(9), after(5)], ['stale a1', 'live ']);
    });
  }
}

test('a table waits for the first row after a start without rows', () => {
  const { send, after } = open('snapshotStart');
  send('all');
  assert.equal(after(6), 'loading ');
  send('change', ['a1']);
  assert.equal(after(1), 'live a1');
});

test('the first rows of a command need no start', () => {
  const { send, after } = open('snapshotStart', true);
  send('change', ['a1']);
  assert.equal(after(1), 'live a1');
});

test('a snapshot without a list keeps the rows, with one warning', () => {
  const { send, after, warnings } = open('snapshot');
  for (const keys of [['a1'], undefined, undefined]) send('all', keys);
  assert.deepEqual([after(60), warnings.length], ['live a1', 1]);
  assert.match(warnings[0]!, /no readable list/);
});
