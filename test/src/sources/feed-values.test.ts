// A feed's value is not live after messages have been lost, until the feed has sent one again.
import assert from 'node:assert/strict';
import type { ServerResponse } from 'node:http';
import { test } from 'node:test';
import { CENTRE, CODE, EDGE, observe } from '../support/topologies.js';
import { until } from '../support/wait.js';
import { FEEDS, FeedSystem } from './feed-system.js';
import { startApi, startSources } from './harness.js';
import { moduleProject } from './module-project.js';

/** Starts a feed that has sent the value 1. `lines` has what its subscriber sees from then on. */
async function withValue(options: object, address = CENTRE, id?: string) {
  const feed = await FeedSystem.start(options);
  const first = feed.client(address).subscribe(CODE, { params: { id: 1 } });
  const lines = observe(first);
  await feed.advance(5000);
  await feed.send('1', id);
  assert.equal(lines.splice(0).at(-1), '1');
  return { feed, first, lines };
}

for (const [name, source] of Object.entries(FEEDS)) {
  test(`the value of ${name} is stale after a reconnection, until the next one`, async () => {
    for (const [options, address] of [
      [{ keep: 'last' }, CENTRE],
      [{ keep: 'last' }, EDGE],
    ] as const) {
      const { feed, first, lines } = await withValue({ ...options, source }, address);
      await feed.reconnect();
      const late = feed.client(address).subscribe(CODE, { params: { id: 1 } }, () => {});
      await feed.advance(100);
      assert.deepEqual([lines.includes('live'), first.state, late.state], [false, 'stale', 'stale'], `${lines}`);
      await feed.send('2');
      assert.deepEqual([lines.slice(-2), late.state], [['2', 'live'], 'live']);
    }
  });

  test(`the value of ${name} that sends only changes is live after a reconnection`, async () => {
    const { feed, first, lines } = await withValue({ keep: 'last', loadWait: '0s', source });
    await feed.reconnect();
    assert.deepEqual([first.state, lines.includes('gap 0 source')], ['live', true], `${lines}`);
  });
}

test('the value of an event stream that resumes is live after a reconnection', async () => {
  const source = { ...FEEDS['an event stream'], resumes: true };
  const { feed, first, lines } = await withValue({ keep: 'last', source }, CENTRE, '7');
  await feed.reconnect();
  assert.deepEqual([first.state, lines.includes('gap 0 source')], ['live', false], `${lines}`);
});

test('a new stream of a topic is stale with the value from before a reconnection', async () => {
  const { feed } = await withValue({ keep: 'last', source: FEEDS['a WebSocket'] });
  await feed.reconnect();
  const other = feed.client().subscribe(CODE, { params: { id: 2 } });
  const lines = observe(other);
  await feed.advance(15_000);
  assert.deepEqual([lines.includes('1'), lines.includes('live'), other.state], [true, false, 'stale'], `${lines}`);
  await feed.send('2');
  assert.equal(other.state, 'live');
});

test('the value is stale after a module has reported a gap, until the next one', async (t) => {
  const project = await moduleProject(t);
  const code = 'export default ({ gap }) => ({ message: (body) => (body === 0 ? void gap() : { body }) });';
  let stream: ServerResponse | undefined;
  const api = await startApi(t, (_, response) => {
    stream = response.writeHead(200, { 'content-type': 'text/event-stream' });
    stream.write('data: 1\n\n');
  });
  const sources = { api: { http: api.url, budget: '100/1s', module: project.write('gaps.mjs', code) } };
  const { client } = await startSources(t, sources, [{ code: CODE, keep: 'last', source: FEEDS['an event stream'] }]);
  const lines = observe(client.subscribe(CODE));
  await until(() => lines.includes('1'), 'the value has arrived');
  lines.length = 0;
  stream!.write('data: 0\n\ndata: 2\n\n');
  await until(() => lines.at(-1) === 'live', 'the stream is live again');
  const withoutReasons = new Set(lines.map((line) => line.split(':')[0]));
  assert.deepEqual([...withoutReasons], ['stale', 'gap 0 source', '2', 'live']);
});
