// Responses whose meaning depends on their status, their headers or an error rule.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startApi, startSources } from './harness.js';
import { SimulatedApi } from './simulated-api.js';

const budget = '100/1s';

test('rate limit headers pause the source whatever rule matches', async () => {
  for (const action of ['retry', 'refuse', 'data']) {
    for (const status of action === 'data' ? [429] : [200, 429, 503]) {
      const api = new SimulatedApi(
        { budget, errors: JSON.parse(`[{"has":"/error","then":"${action}"}]`) },
        { every: '1s' },
      );
      api.answer = () => ({ status, headers: { 'retry-after': '60' }, body: '{"error":1}' });
      api.subscribe(1);
      await api.run(1);
      api.subscribe(2);
      await api.run(58);
      assert.equal(api.requests.length, 1, `${action} for ${status}`);
    }
  }
});

test('the Retry-After of a 202 that is retried does not pause other requests', async () => {
  const api = new SimulatedApi({ budget }, { every: '1h' });
  api.answer = ({ path }) => (path === '/1' ? { status: 202, headers: { 'retry-after': '600' } } : { body: '1' });
  for (const id of [1, 2]) {
    api.subscribe(id);
    await api.run(5);
  }
  assert.equal(api.timesOf(2).length, 1);
});

test('a Retry-After that repeats the reset of a quota with room pauses only with status 403 or 429', async () => {
  for (const action of [undefined, 'retry', 'refuse', 'data']) {
    for (const [status, after, isPaused] of [
      [404, 600, false],
      [403, 599, true],
      [503, 600, false],
      [403, 60, true],
      [429, 600, true],
    ] as const) {
      const rules = action && { errors: JSON.parse(`[{"status":${status},"then":"${action}"}]`) };
      const api = new SimulatedApi({ budget, ...rules }, { every: '1h' });
      const headers = { 'retry-after': `${after}`, 'x-ratelimit-remaining': '90', 'x-ratelimit-reset': '600' };
      api.answer = ({ path }) => ({ status: path === '/1' ? status : 200, headers, body: '1' });
      for (const id of [1, 2]) {
        api.subscribe(id);
        await api.run(5);
      }
      assert.equal(api.timesOf(2).length === 0, isPaused, `${action} for ${status}`);
    }
  }
});

test('a redirect is followed only after its Retry-After', async () => {
  const api = new SimulatedApi({ budget }, { every: '1h' });
  api.answer = ({ path }) =>
    path === '/1' ? { status: 303, headers: { location: '/2', 'retry-after': '30' } } : { body: '1' };
  api.subscribe(1);
  await api.run(60);
  assert.deepEqual(api.timesOf(2), [30]);
});

test('a 202 answers a call, but is not cached', async (t) => {
  let count = 0;
  const api = await startApi(t, (_, response) => response.writeHead(++count < 3 ? 202 : 200).end(`${count}`));
  const services = [{ code: 1, cache: '1h', source: { name: 'api', path: '/', once: true } }];
  const { client } = await startSources(t, { api: { http: api.url, budget } }, services);
  for (const expected of [1, 2, 3, 3]) assert.equal((await client.request(1)).json(), expected);
});

test('rows that report errors are data, and an error beside an empty list names the remedy', async () => {
  const api = new SimulatedApi({ budget }, { every: '10s', each: '/checks/*', key: '#', body: '/status' });
  api.answer = ({ at }) => ({
    body: JSON.stringify({ status: 'error', checks: at === 0 ? { db: { status: 'error', message: 'down' } } : {} }),
  });
  const { events } = api.subscribe(1);
  await api.run(15);
  assert.match(events.join(), /^db="error",loaded,stale: .*"then": "data"$/);
});

test('a list whose cursors expire names "burst", and completes from an empty bucket if it fits', async () => {
  for (const burst of [2, 4]) {
    const service = { every: '1h', path: '/?at={$cursor}', next: { cursor: '/next' }, each: '/rows/*', key: '/id' };
    const api = new SimulatedApi({ budget: '20/1d', burst }, service);
    api.source.client.budget.lowerTo(0, 0);
    api.answer = ({ query, at }) => {
      const [page = 1, issuedAt = at] = query.get('at')?.split('-').map(Number) ?? [];
      const body = JSON.stringify({ rows: [{ id: page }], next: page < 4 ? `${page + 1}-${at}` : null });
      return at - issuedAt > 60_000 ? { status: 422 } : { body };
    };
    const { events } = api.subscribe(1);
    await api.run(86_400);
    assert.match(events.join(), /422 for page \d; .*"burst"/);
    assert.equal(events.includes('loaded'), burst === 4);
  }
});
