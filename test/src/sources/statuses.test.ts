// Responses whose meaning depends on their status, their headers or an error rule.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startApi, startSources } from './harness.js';
import { SimulatedApi } from './simulated-api.js';

const budget = '100/1s';
const TABLE = { every: '10s', each: '/*', key: '/id' };

test('rate limit headers pause the source whatever rule matches', async () => {
  for (const action of ['retry', 'refuse', 'accept']) {
    for (const status of action === 'accept' ? [429] : [200, 429, 503]) {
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
  const api = new SimulatedApi({ budget, errors: JSON.parse('[{"status":202,"then":"retry"}]') }, { every: '1h' });
  api.answer = ({ path }) => (path === '/1' ? { status: 202, headers: { 'retry-after': '600' } } : { body: '1' });
  for (const id of [1, 2]) {
    api.subscribe(id);
    await api.run(5);
  }
  assert.equal(api.timesOf(2).length, 1);
});

test('a Retry-After that repeats the reset of a quota with room pauses only with status 429', async () => {
  for (const action of [undefined, 'retry', 'refuse', 'accept']) {
    for (const [status, after, isPaused] of [
      [404, 600, false],
      [403, 599, false],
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

test('202 and a partial 206 are data, and are logged once with their rule', async () => {
  for (const [status, range, count] of [
    [202, '', 1],
    [206, 'items 0-0/9', 1],
    [206, '0-0/1', 0],
  ] as const) {
    const api = new SimulatedApi({ budget }, TABLE);
    api.answer = () => ({ status, headers: { 'content-range': range }, body: '[{"id":1}]' });
    const { events } = api.subscribe(1);
    await api.run(200);
    assert.deepEqual([events, api.warnings.length], [['1={"id":1}', 'loaded'], count]);
    for (const warning of api.warnings)
      assert.ok(Object(warning).advice.includes(`{"status": ${status}, "then": "retry"}`));
  }
});

test('a polled 202 is not remembered for a later stream', async () => {
  const api = new SimulatedApi({ budget }, { every: '1h' });
  api.answer = ({ at }) => (at === 0 ? { status: 202, body: '{}' } : { body: '7' });
  const first = api.subscribe(1);
  await api.run(5);
  first.leave();
  const second = api.subscribe(1);
  await api.run(5);
  assert.deepEqual([first.events, second.events], [['{}'], ['7']]);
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
