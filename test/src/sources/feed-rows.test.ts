// A keyed feed without a declared snapshot confirms a row only by sending it again.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CENTRE, CODE, EDGE } from '../support/topologies.js';
import { FEEDS, FeedSystem } from './feed-system.js';

const selection = { key: '/id', body: '/at' };
const SOURCES = {
  'an event stream': { ...FEEDS['an event stream'], messages: selection },
  'a WebSocket': { ...FEEDS['a WebSocket'], messages: selection },
  'a command': { ...FEEDS['a command'], ...selection },
};
const INTERRUPTIONS = ['reconnect', 'restartRunner', 'restartDispatcher'] as const;

/** Starts a table with two rows. `shown` has each status and contents that it has from then on. */
async function withRows(options: object, address = CENTRE, id?: string) {
  const feed = await FeedSystem.start(options);
  const move = (van: string, at: string) => feed.send(JSON.stringify({ id: van, at }), id);
  const table = feed.client(address).table(CODE, { id: 1 });
  await feed.advance(5000);
  await move('a', 'road');
  await move('b', 'depot');
  await feed.advance(5000);
  const view = () => `${table.status} ${[...table].sort().join(' ')}`;
  assert.equal(view(), 'live a,road b,depot');
  const shown: string[] = [];
  for (const event of ['status', 'change'] as const) table.on(event, () => shown.push(view()));
  return { feed, table, move, view, shown };
}

for (const [name, source] of Object.entries(SOURCES)) {
  for (const address of [CENTRE, EDGE]) {
    test(`a table from ${name} is stale after a gap until each row has returned, at ${address}`, async () => {
      for (const interrupt of INTERRUPTIONS) {
        const { feed, table, move, view, shown } = await withRows({ source }, address);
        await feed[interrupt]();
        await move('a', 'bridge');
        await feed.advance(70_000);
        assert.equal(view(), 'stale a,bridge b,depot', interrupt);
        assert.match(table.reason, /not sent every row again.*"loadWait" to "0s"/);
        assert.ok(!shown.some((each) => each.startsWith('live')), `${interrupt}: ${shown}`);
        await move('b', 'harbour');
        assert.equal(view(), 'live a,bridge b,harbour', interrupt);
      }
    });
  }

  test(`a table from ${name} that sends only changes keeps its rows live`, async () => {
    const { feed, view } = await withRows({ source, loadWait: '0s' });
    await feed.reconnect();
    assert.equal(view(), 'live a,road b,depot');
    await feed.restartDispatcher();
    assert.equal(view(), 'live ');
  });

  test(`an edge keeps the rows from ${name} that sends only changes, with a gap for an outage of its link`, async () => {
    const { feed, move, view, shown } = await withRows({ source, loadWait: '0s' }, EDGE);
    let gaps = 0;
    feed
      .client(EDGE)
      .subscribe(CODE, { params: { id: 1 } }, () => {})
      .on('gap', () => gaps++);
    await feed.advance(100);
    feed.system.network.cut(CENTRE);
    await feed.advance(2000);
    feed.system.network.restore(CENTRE);
    await feed.advance(30_000);
    assert.deepEqual([view(), gaps > 0], ['live a,road b,depot', true]);
    await move('a', 'bridge');
    assert.equal(view(), 'live a,bridge b,depot');
    assert.ok(
      shown.every((each) => each.endsWith('b,depot')),
      String(shown),
    );
  });
}

test('the rows of an event stream that resumes stay live', async () => {
  const { feed, view } = await withRows({ source: { ...SOURCES['an event stream'], resumes: true } }, CENTRE, '7');
  await feed.reconnect();
  assert.equal(view(), 'live a,road b,depot');
});

test('a subscriber is stale with unconfirmed rows, and a new stream of the topic does not get them', async () => {
  const { feed, move } = await withRows({ source: SOURCES['a WebSocket'] });
  const states: string[] = [];
  const subscription = feed.client().subscribe(CODE, { params: { id: 1 } }, () => {});
  await feed.advance(100);
  subscription.on('status', ({ state }) => states.push(state));
  await feed.reconnect();
  await move('a', 'bridge');
  const other = feed.client().table(CODE, { id: 2 });
  await feed.advance(15_000);
  assert.deepEqual([new Set(states), other.status, [...other.keys()]], [new Set(['stale']), 'live', ['a']]);
});

test('a table with removals keeps its rows while its feed is silent after a restart, until a snapshot', async () => {
  for (const address of [CENTRE, EDGE]) {
    const source = { ...FEEDS['a WebSocket'], messages: { ...selection, removed: { '/at': 'scrapyard' } } };
    const { feed, move, view } = await withRows({ source }, address);
    await feed.restartDispatcher();
    await feed.advance(70_000);
    assert.equal(view(), 'stale a,road b,depot');
    await move('a', 'bridge');
    await feed.advance(10_000);
    assert.equal(view(), 'live a,bridge');
  }
});
