import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SimulatedApi } from './simulated-api.js';
import { TOKEN_URL } from './simulated-clients.js';

const budget = '100/1s';

test('a source can declare that a Retry-After counts although it equals the reset of its quota', async () => {
  const errors = JSON.parse('[{"status":500,"then":"retry"}]');
  for (const [status, options, count] of [
    [403, {}, 1],
    [500, {}, 3],
    [500, { retryAfter: 'always' }, 1],
    [500, { retryAfter: 'always', errors }, 1],
  ] as const) {
    const api = new SimulatedApi({ budget, ...options }, { every: '10s' });
    api.answer = () => ({
      status,
      headers: { 'retry-after': '60', 'x-ratelimit-remaining': '29', 'x-ratelimit-reset': '60' },
    });
    api.subscribe(1);
    await api.run(59);
    assert.equal(api.requests.length, count);
  }
});

test('a token request has the User-Agent of its source', async () => {
  for (const [headers, expected] of [
    [{}, 'trunkline'],
    [{ 'User-Agent': 'mine' }, 'mine'],
  ]) {
    const api = new SimulatedApi({ budget, headers, oauth: { url: TOKEN_URL } }, { every: '10s' });
    api.subscribe(1);
    await api.run(1);
    assert.equal(api.requests[0]!.headers['user-agent'], expected);
  }
});

test('a link that encodes a query parameter differently does not get it twice', async () => {
  const api = new SimulatedApi({ budget, query: { q: 'a b' } }, { every: '10s', each: '/*', key: '/id' });
  api.answer = ({ path }) =>
    path === '/1' ? { body: '[{"id":1}]', headers: { link: '</2?q=a+b>; rel="next"' } } : { body: '[]' };
  api.subscribe(1);
  await api.run(1);
  assert.deepEqual(api.requests[1]!.query.getAll('q'), ['a b']);
});

test('a long pause after a success is logged', async (t) => {
  const api = new SimulatedApi({ budget }, { every: '10s' });
  const info = t.mock.method(api.source.client.context.log, 'info');
  api.answer = () => ({ body: '1', headers: { 'x-ratelimit-remaining': '0', 'x-ratelimit-reset': '3600' } });
  api.subscribe(1);
  await api.run(1);
  assert.deepEqual(info.mock.calls[0]!.arguments[0], { source: 'api', pauseMs: 3_600_000 });
});
