// What subscribers learn when a runner stalls, or when a feed is interrupted by something other than a lost connection.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog, Timers } from '@trunkline/proto/internal';
import { Feed } from '../../../dispatcher/dist/sources/process/feed/feed.js';
import { InitialKeys } from '../../../dispatcher/dist/sources/process/feed/initial-keys.js';
import { Topics } from '../../../dispatcher/dist/sources/process/feed/topics.js';
import { EventPosition } from '../../../dispatcher/dist/sources/process/http/event-position.js';
import { SourceStatistics } from '../../../dispatcher/dist/sources/process/source.js';
import { StoredState } from '../../../dispatcher/dist/sources/process/stored-state.js';
import type { Scenario } from './contract/scenario.js';
import { simulateSource } from './contract/simulation.js';
import { RecordingSubscription, SimulatedApi } from './simulated-api.js';

test('a value is stale as soon as a frozen runner wakes', async () => {
  const api = new SimulatedApi({ budget: '100/1s' }, { every: '10s' });
  const { events } = api.subscribe(1);
  await api.run(1);
  api.now += 60_000;
  await api.run(1);
  assert.match(events.join(), /^1,stale: api: polling is late.*,live$/);
});

test('a stalled process reads the rest of a snapshot before it completes the table', () => {
  let now = 0;
  const clock = { now: () => now };
  const timers = new Timers(clock);
  const ends: number[] = [];
  const keys = new InitialKeys(
    { clock, timers, log: silentLog, redact: String },
    () => false,
    () => ends.push(now),
  );
  keys.add('a');
  now = 5000;
  timers.advance();
  keys.add('b');
  for (; ends.length === 0; timers.advance()) now += 100;
  assert.equal(ends[0], 5500);
});

test('an expired event ID is dropped although other failures come between its rejections', () => {
  const position = new EventPosition(undefined, 'request');
  position.advance('7');
  for (const status of [410, 401, 410, 401]) position.failed(position.next, { action: 'retry', problem: '', status });
  assert.equal(position.next, '');
});

test('a saved event ID is not used after a reload has changed the selection', () => {
  const saved = new StoredState();
  new EventPosition(saved, 'request', 'wide').advance('7');
  const restores = ['wide', 'narrow'].map((each) => new EventPosition(saved, 'request', each).restore(false));
  assert.deepEqual(restores, [true, false]);
});

test('a saved event ID is used for an hour', (t) => {
  let now = 0;
  t.mock.method(Date, 'now', () => now);
  const saved = new StoredState();
  new EventPosition(saved, 'request').advance('7');
  const idAfter = (minutes: number) => {
    now = minutes * 60_000;
    const position = new EventPosition(saved, 'request');
    position.restore(false);
    return position.next;
  };
  assert.deepEqual([59, 61].map(idAfter), ['7', '']);
});

test('a topic that a shared event stream has rejected is stale for a later subscriber', () => {
  const clock = { now: () => 0 };
  const context = { clock, timers: new Timers(clock), log: silentLog, redact: String };
  const service = { topic: '{id}', retention: { keep: 'last', maxKept: undefined } };
  const statistics = new SourceStatistics('api', context);
  const topics = new Topics(service, { context, statistics, retained: { bytes: 0 } });
  topics.setProblem(undefined);
  topics.receivedError({ action: 'refuse', topic: 'a', problem: 'not entitled' });
  const stream = new RecordingSubscription();
  topics.add('a', stream.outlet(service));
  assert.deepEqual(stream.events, ['stale: api: not entitled']);
});

test('a silent feed is stale before its connection has ended', () => {
  let now = 0;
  const clock = { now: () => now };
  const context = { clock, timers: new Timers(clock), log: silentLog, redact: String };
  const parts = { context, statistics: new SourceStatistics('api', context), retained: { bytes: 0 } };
  const topics = new Topics({ retention: { keep: 'last', maxKept: undefined } }, parts);
  const reader = { read: () => new Promise<undefined>(() => {}), delayAfter: () => 1000 };
  new Feed(reader, topics, { ...parts, service: {}, silence: 5000 }).expectData();
  now = 5000;
  context.timers.advance();
  assert.equal(topics.problem, 'api: no data for 5 s');
});

const situations: Record<string, Partial<Scenario> & Pick<Scenario, 'kind' | 'troubles'>> = {
  'an event stream without IDs reports a gap after a takeover': { kind: 'sse', troubles: ['kill runner'] },
  'a WebSocket topic reports a gap after a takeover': { kind: 'websocket', troubles: ['kill runner'] },
  'a topic of an event stream reports a gap after an error': { kind: 'sse-topics', troubles: ['bad topic'] },
  'a new stream is not refused because a saved event ID has expired': {
    kind: 'sse-ids',
    troubles: ['restart', 'stop runner'],
    hasIds: true,
  },
  'a reload does not make a late poll live': { kind: 'value', troubles: ['freeze runner', 'reload'] },
  'a reload that is undone does not bring back older rows': { kind: 'batch', troubles: ['reload'], isTable: true },
  'a feed is stale while its new runner waits to connect': {
    kind: 'lines',
    troubles: ['rate limit', 'kill runner'],
    isTight: true,
  },
};

for (const [title, situation] of Object.entries(situations)) {
  test(title, async () => {
    const plain = { routes: [true], isTable: false, hasIds: false, hasOAuth: false, ending: 'none' as const };
    for (const seed of [1, 2, 3]) {
      const { failure } = await simulateSource(situation.kind, seed, { fixed: { ...plain, ...situation } });
      assert.ifError(failure);
    }
  });
}
