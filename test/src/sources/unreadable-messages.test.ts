// After a message that it cannot read, a source fetches the state that the message may have changed.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CENTRE, CODE, EDGE } from '../support/topologies.js';
import { FEEDS, FeedSystem } from './feed-system.js';

const SUBSCRIBED = { ...FEEDS['a WebSocket'], subscribe: { op: 'add' }, unsubscribe: { op: 'drop' } };
const SOURCES = {
  'an event stream': FEEDS['an event stream'],
  'a WebSocket': FEEDS['a WebSocket'],
  'a WebSocket with subscribe messages': SUBSCRIBED,
};
const ROWS = { key: '/id', removed: { '/done': true } };
const row = (id: string) => JSON.stringify({ id });

for (const [name, source] of Object.entries(SOURCES)) {
  test(`the value of ${name} is live again after an unreadable message`, async () => {
    const feed = await FeedSystem.start({ keep: 'last', source: { ...source, messages: { body: '/id' } } });
    feed.initial = [row('a')];
    const values: unknown[] = [];
    const subscription = feed.client().subscribe(CODE, {}, (message) => void values.push(message.json()));
    await feed.advance(5000);
    feed.initial = [row('b')];
    await feed.send('Notice: maintenance tonight');
    assert.equal(subscription.state, 'stale');
    await feed.advance(10_000);
    assert.deepEqual([subscription.state, values, feed.starts], ['live', ['a', 'b'], 2]);
  });
}

const TABLES = Object.entries(SOURCES).map(([name, source]): [string, object] => [name, { ...source, messages: ROWS }]);

for (const [name, source] of TABLES) {
  async function withRows() {
    const feed = await FeedSystem.start({ source });
    feed.initial = [row('a'), row('b')];
    const table = feed.client().table(CODE);
    await feed.advance(5000);
    assert.deepEqual([table.status, table.size], ['live', 2]);
    return { feed, table };
  }

  test(`the table of ${name} is not live with a row whose deletion was unreadable`, async () => {
    const { feed, table } = await withRows();
    const live: string[] = [];
    table.on('status', (status) => status === 'live' && live.push([...table.keys()].join()));
    feed.initial = [row('a')];
    await feed.send('{"id":"b","done":true,"eta":NaN}');
    assert.match(table.reason, /has lost a message, and waits/);
    await feed.advance(20_000);
    assert.deepEqual([live, feed.system.warnings], [['a'], []]);
  });

  test(`the table of ${name} is stale for every reader after each unreadable message`, async () => {
    const { feed } = await withRows();
    const subscribe = (address: string) => feed.client(address).subscribe(CODE, {}, () => {});
    const [table, ...readers] = [feed.client(EDGE).table(CODE), subscribe(CENTRE), subscribe(EDGE)] as const;
    const states = () => [table.status, ...readers.map(({ state }) => state)];
    for (let round = 0; round < 3; round++) {
      await feed.advance(20_000);
      assert.deepEqual(new Set(states()), new Set(['live']), `round ${round}`);
      await feed.send('{"id":"a","eta":NaN}');
      readers.push(subscribe(CENTRE), subscribe(EDGE));
      await feed.advance(900 * 2 ** round);
      assert.deepEqual(new Set(states()), new Set(['stale']), `round ${round}: ${states()}`);
    }
  });

  test(`the table of ${name} backs off from regular unreadable messages, and follows its changes`, async () => {
    const { feed, table } = await withRows();
    for (let step = 0; step < 100; step++) {
      await feed.send('Notice: maintenance tonight');
      await feed.advance(2000);
    }
    await feed.send(row('c'));
    assert.deepEqual([table.status, table.has('c')], ['stale', true]);
    assert.ok(feed.starts <= 8, `${feed.starts} starts`);
  });
}

test('neither a greeting nor a value that follows an unreadable message causes another subscription', async () => {
  const feed = await FeedSystem.start({ keep: 'last', source: { ...SUBSCRIBED, messages: { body: '/id' } } });
  feed.initial = ['Welcome to the feed, version 3', row('a')];
  const subscription = feed.client().subscribe(CODE, {}, () => {});
  await feed.advance(5000);
  await feed.send('Notice: maintenance tonight');
  await feed.send(row('b'));
  await feed.advance(30_000);
  assert.deepEqual([subscription.state, feed.starts], ['live', 1]);
});

for (const [name, selection] of Object.entries({ 'with removals': ROWS, 'without removals': { key: '/id' } })) {
  test(`a status line of a command ${name} is a gap that leaves its table live`, async () => {
    const feed = await FeedSystem.start({ source: { ...FEEDS['a command'], ...selection } });
    feed.initial = [row('a'), row('b')];
    const tables = [CENTRE, EDGE].map((address) => feed.client(address).table(CODE));
    let gaps = 0;
    feed
      .client()
      .subscribe(CODE, {}, () => {})
      .on('gap', () => gaps++);
    await feed.advance(5000);
    for (let cycle = 1; cycle <= 5; cycle++) {
      await feed.send('# cycle ok');
      await feed.send(row('a'));
      await feed.advance(3000);
      for (const table of tables) assert.deepEqual([table.status, table.size], ['live', 2]);
      assert.deepEqual([gaps, feed.starts], [cycle, 1]);
    }
  });
}
