import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type SimulatedAnswer, SimulatedApi, type SimulatedRequest } from './simulated-api.js';

const NEXT = { link: '<?page=2>; rel="next"' };

/** Subscribes to the list and to the summary of one response. */
function board(every: { list: string; summary: string }, more: object = {}) {
  const api = new SimulatedApi(
    { budget: '1000/1s' },
    { every: every.list, each: '/orders/*', key: '/id', body: '/id', ...more },
    { every: every.summary, body: '/at', next: 'none' },
  );
  api.answer = firstPage;
  const timesOf = (page: string | null) =>
    api.requests.filter(({ query }) => query.get('page') === page).map(({ at }) => Math.round(at / 1000));
  return { api, list: api.subscribe(1, 0), summary: api.subscribe(1, 1), timesOf };
}

function firstPage({ at }: SimulatedRequest): SimulatedAnswer {
  return { body: JSON.stringify({ at: Math.round(at / 1000), orders: [{ id: 1 }] }) };
}

for (const every of [
  { list: '2s', summary: '2s' },
  { list: '2s', summary: '1m' },
  { list: '1m', summary: '2s' },
]) {
  test(`a list every ${every.list} and its summary every ${every.summary} share a request`, async () => {
    const { api, list, summary } = board(every);
    await api.run(7);
    assert.deepEqual(api.timesOf(1), [0, 0, 2, 4, 6]);
    assert.deepEqual(
      [list.events, summary.events],
      [
        ['1=1', 'loaded'],
        ['0', '2', '4', '6'],
      ],
    );
  });
}

test('a list that gains a page returns to its own interval', async () => {
  const { api, list, summary, timesOf } = board({ list: '10s', summary: '2s' });
  await api.run(3);
  api.answer = (request) =>
    request.query.has('page') ? { body: '{"at":-1,"orders":[{"id":2}]}' } : { ...firstPage(request), headers: NEXT };
  await api.run(12);
  assert.deepEqual(timesOf('2'), [4, 14]);
  assert.deepEqual(list.events, ['1=1', 'loaded', '2=2']);
  assert.deepEqual(summary.events, ['0', '2', '4', '6', '8', '10', '12', '14']);
});

test('a page that fails does not affect the summary', async () => {
  const { api, list, summary } = board({ list: '2s', summary: '2s' });
  await api.run(3);
  api.answer = (request) => (request.query.has('page') ? { status: 500 } : { ...firstPage(request), headers: NEXT });
  await api.run(8);
  assert.match(list.events.at(-1)!, /^stale/);
  assert.deepEqual(summary.events, ['0', '2', '4', '6', '8', '10']);
});
