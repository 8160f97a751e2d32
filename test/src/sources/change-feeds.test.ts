// Tables of a feed that sends only changes, and so cannot send its rows again.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CENTRE, CODE, EDGE } from '../support/topologies.js';
import { until } from '../support/wait.js';
import { FEEDS, FeedSystem } from './feed-system.js';
import { startSources } from './harness.js';
import { PATIENCE } from './servers.js';

const OPEN = { key: '/id', where: { '/state': 'open' } };
const row = (id: string, state = 'open') => JSON.stringify({ id, state });

for (const kind of ['an event stream', 'a WebSocket', 'a command'] as const) {
  const sourceOf = (selection: object) => ({
    ...FEEDS[kind],
    ...(kind === 'a command' ? selection : { messages: selection }),
  });

  /** Starts a table with the rows a and b, which is read at the central dispatcher and at an edge. */
  const start = async () => {
    const feed = await FeedSystem.start({ loadWait: '0s', source: sourceOf(OPEN) });
    const tables = [CENTRE, EDGE].map((address) => feed.client(address).table(CODE));
    const seen = { tombstones: [] as string[], gaps: 0 };
    feed
      .client(EDGE)
      .subscribe(CODE, {}, ({ key, removed }) => void (removed && seen.tombstones.push(key)))
      .on('gap', () => seen.gaps++);
    await feed.advance(15_000);
    for (const id of ['a', 'b']) await feed.send(row(id));
    await feed.advance(5000);
    const views = () => [...new Set(tables.map((table) => `${table.status} ${[...table.keys()].sort()}`))];
    assert.deepEqual(views(), ['live a,b']);
    return { feed, views, seen };
  };

  test(`the changes of ${kind} are live as soon as it has reconnected`, async () => {
    const { feed, views, seen } = await start();
    await feed.reconnect(7000);
    assert.deepEqual([views(), feed.starts, seen.gaps > 0], [['live a,b'], 2, true]);
  });

  test(`after a takeover, the changes of ${kind} reveal no key that "where" has always excluded`, async () => {
    const { feed, views, seen } = await start();
    await feed.restartRunner();
    for (const text of [row('x', 'closed'), row('a', 'closed'), row('a', 'closed'), row('c'), row('c', 'closed')])
      await feed.send(text);
    await feed.advance(1000);
    assert.deepEqual([views(), seen.tombstones], [['live b'], ['a', 'c']]);
  });

  test(`the changes of ${kind} outlast an added "retry" and "keepalives", but have a gap for another selection`, async () => {
    const { feed, views, seen } = await start();
    const keepalives = ['ok'];
    await feed.reloadRunner(
      { retry: true, source: { ...sourceOf(OPEN), ...(kind === 'a command' && { keepalives }) } },
      { keepalives },
    );
    await feed.send(row('c'));
    await feed.advance(15_000);
    assert.deepEqual(views(), ['live a,b,c']);
    const { gaps } = seen;
    await feed.reloadRunner({ source: sourceOf({ ...OPEN, body: '/id' }) }, {});
    await feed.send(row('d'));
    await feed.advance(15_000);
    assert.deepEqual([views(), seen.gaps > gaps], [['live d'], true]);
  });
}

test('a reload warns that another selection deletes the rows of a feed of changes', async (t) => {
  const command = [process.execPath, '-e', `console.log(atob("${btoa(row('a'))}")); setInterval(Date, 1e6)`];
  const servicesOf = (more: object) => [{ code: 1, loadWait: '0s', source: { command, ...OPEN, ...more } }];
  const { client, reload } = await startSources(t, {}, servicesOf({}));
  const table = client.table(1);
  await until(() => table.has('a'), 'the row', PATIENCE);
  assert.match(JSON.stringify(await reload({}, servicesOf({ body: '/id' }))), /the rows of 1 table are deleted/);
});
