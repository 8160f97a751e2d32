// What `where`, `when` and `keepalives` do to the table of each kind of feed.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CODE } from '../support/topologies.js';
import { FEEDS, FeedSystem } from './feed-system.js';

const KINDS = ['an event stream', 'a WebSocket', 'a command'] as const;
const OPEN = { key: '/id', where: { '/state': 'open' } };
const removed = { '/deleted': true };

const row = (id: string, state = 'open') => JSON.stringify({ id, state });

/** Starts a table whose feed begins with the open rows a and b. */
async function start(kind: (typeof KINDS)[number], selection: object, options = {}, shared = {}) {
  const isCommand = kind === 'a command';
  const source = { ...FEEDS[kind], ...(isCommand ? { ...selection, ...shared } : { messages: selection }) };
  const feed = await FeedSystem.start({ source, ...options }, shared);
  feed.initial = [row('a'), row('b')];
  const table = feed.client().table(CODE);
  const seen = { tombstones: [] as string[], gaps: 0 };
  feed
    .client()
    .subscribe(CODE, {}, ({ key, removed }) => void (removed && seen.tombstones.push(key)))
    .on('gap', () => seen.gaps++);
  await feed.advance(5000);
  const view = () => `${table.status} ${[...table.keys()].sort()}`;
  assert.equal(view(), 'live a,b');
  return { feed, view, seen };
}

for (const kind of KINDS) {
  test(`a row of ${kind} that fails "where" leaves the table, and an unknown key gets no tombstone`, async () => {
    for (const selection of [OPEN, { ...OPEN, removed }]) {
      const { feed, view, seen } = await start(kind, selection);
      for (const text of [row('a', 'closed'), row('a', 'closed'), row('c', 'closed'), '{"beat":1}'])
        await feed.send(text);
      assert.equal(view(), 'live b');
      await feed.send('{"id":"b","deleted":true}');
      await feed.send(row('a'));
      assert.deepEqual([view(), seen], ['live a', { tombstones: ['a', 'b'], gaps: 0 }]);
    }
  });

  test(`rows of ${kind} that have left "where" during an outage are removed`, async () => {
    for (const [selection, interrupt] of [
      [OPEN, 'reconnect'],
      [{ ...OPEN, removed }, 'reconnect'],
      [{ ...OPEN, removed }, 'restartRunner'],
      [{ ...OPEN, removed }, 'restartDispatcher'],
    ] as const) {
      const { feed, view } = await start(kind, selection);
      feed.initial = [row('a', 'closed'), row('b', 'closed')];
      await feed[interrupt]();
      assert.equal(view(), 'live ', `${interrupt} with ${Object.keys(selection)}`);
    }
  });

  test(`"where" does not make the changes of ${kind} a snapshot, and removes a row of an earlier runner`, async () => {
    const { feed, view } = await start(kind, OPEN, { loadWait: '0s' });
    await feed.send(row('c'));
    await feed.send(row('c', 'closed'));
    feed.initial = [row('d')];
    await feed.reconnect();
    await feed.restartRunner();
    assert.equal(view(), 'live a,b,d');
    await feed.send(row('a', 'closed'));
    assert.equal(view(), 'live b,d');
  });

  test(`a message of ${kind} that fails "when" leaves the row with its key alone`, async () => {
    const { feed, view } = await start(kind, { ...OPEN, when: { '/comment': { exists: false } } });
    await feed.send('{"id":"a","comment":"on it"}');
    assert.equal(view(), 'live a,b');
  });

  test(`only the declared keepalives of ${kind} are no loss, however short a text is`, async () => {
    for (const [shared, ignored, lost] of [
      [{}, ['PONG', 'keep-alive\r', '{}', ' '], 'denied'],
      [{ keepalives: ['OK'] }, ['ok', ' '], 'pong'],
    ] as const) {
      const { feed, seen } = await start(kind, { key: '/id' }, {}, shared);
      for (const text of ignored) await feed.send(text);
      assert.equal(seen.gaps, 0);
      await feed.send(lost);
      assert.equal(seen.gaps, 1);
    }
  });
}

test('a condition of "when" inside the items ignores an item, whereas "where" removes it', async () => {
  const messages = { ...OPEN, each: '/*', when: { '/*/comment': { exists: false } } };
  const feed = await FeedSystem.start({ source: { ...FEEDS['a WebSocket'], messages } });
  feed.initial = [`[${row('a')},${row('b')}]`];
  const table = feed.client().table(CODE);
  await feed.advance(5000);
  await feed.send(`[{"id":"a","comment":"on it"},${row('b', 'closed')}]`);
  assert.deepEqual([table.status, [...table.keys()]], ['live', ['a']]);
});

test('events that fail "where" cause no tombstone', async () => {
  const feed = await FeedSystem.start({ keep: 'none', source: { ...FEEDS['a WebSocket'], messages: OPEN } });
  const keys: string[] = [];
  feed.client().subscribe(CODE, {}, ({ key }) => void keys.push(key));
  await feed.advance(5000);
  for (const text of [row('a'), row('a', 'closed'), row('b')]) await feed.send(text);
  assert.deepEqual(keys, ['a', 'b']);
});
