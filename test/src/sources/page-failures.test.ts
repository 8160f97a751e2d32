import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type SimulatedAnswer, SimulatedApi } from './simulated-api.js';

const LIST = { every: '1m', each: '/items/*', key: '/id' };
const CURSOR = { ...LIST, path: '/?at={$cursor}', next: { cursor: '/next' } };
const json = (value: unknown, headers = {}) => ({ body: JSON.stringify(value), headers });
const pageOf = (at: number, last: number) => json({ items: [{ id: at }], next: at < last ? at + 1 : null });

async function poll(
  service: object,
  seconds: number,
  answer: (at: number, count: number) => SimulatedAnswer,
  source = {},
) {
  const api = new SimulatedApi({ budget: '1000/1s', ...source }, service);
  api.answer = ({ query }) => answer(Number(query.get('at') ?? 0), api.requests.length);
  const { events } = api.subscribe(1);
  await api.run(seconds);
  return {
    events,
    pages: api.requests.map(({ query }) => Number(query.get('at'))),
    warnings: JSON.stringify(api.warnings),
  };
}

test('a page that fails is requested again, and its list continues', async () => {
  for (const failure of [{ status: 502 }, { status: 404 }, { body: '{"items":[{"id"' }]) {
    const { events, pages } = await poll(CURSOR, 30, (at, count) => (count === 2 ? failure : pageOf(at, 2)));
    assert.deepEqual([pages, events.length], [[0, 1, 1, 2], 4]);
  }
});

test('a list starts over when one page keeps failing, also under a rule that pauses', async () => {
  const errors = JSON.parse('[{"status":400,"then":"pause"}]');
  for (const source of [{}, { errors }]) {
    const { events, pages } = await poll(
      CURSOR,
      100,
      (at, count) => (at === 1 && count < 6 ? { status: 400 } : pageOf(at, 1)),
      source,
    );
    assert.deepEqual(pages.slice(0, 7), [0, 1, 1, 1, 1, 0, 1]);
    assert.ok(events.includes('loaded'));
  }
});

test('an error after the last page names the page, and does not end the stream', async () => {
  const { events } = await poll({ ...CURSOR, next: { page: 0 } }, 30, (at) =>
    at < 2 ? pageOf(at, 0) : { status: 404 },
  );
  assert.match(events.join(), /^stale: api: the source answered 404 for page 3; .*"next.total"/);
});

test('cursors that lead to each other are recognized at once', async () => {
  const { events, pages } = await poll(CURSOR, 30, (at, count) =>
    json({ items: [{ id: count }], next: at === 1 ? 2 : 1 }),
  );
  assert.deepEqual(pages, [0, 1, 2]);
  assert.match(events.join(), /^stale: .*check "next"/);
});

test('a Link header that always announces a page is followed to the limit only once', async () => {
  const answer = (more: string) => (at: number) =>
    json({ items: at === 0 ? [{ id: 1 }] : [] }, { link: `<?at=${at + 1}>; rel="next"${more}` });
  const { events, pages, warnings } = await poll(LIST, 90, answer(''));
  assert.deepEqual([events, pages.length], [['1={"id":1}', 'loaded'], 104]);
  assert.match(warnings, /99 empty pages/);
  assert.equal((await poll(LIST, 30, answer('; results="false"'))).pages.length, 1);
});

test('a cursor that leads only to empty pages is an error that does not advise a higher limit', async () => {
  const { events } = await poll(CURSOR, 30, (at) => json({ items: [], next: at + 1 }));
  assert.match(events.join(), /^stale: .*the last 100 were empty, so check "next"$/);
});

test('a wrong pointer in "next" is reported, and a cursor beside a true end is not', async () => {
  const body = json({ items: [{ id: 1 }], nextPageToken: 'a', isLast: false, hasMore: false });
  const warningsOf = async (next: object) => (await poll({ ...CURSOR, next }, 30, () => body)).warnings;
  assert.match(await warningsOf({ cursor: '/next_page_token' }), /seems to continue.*nextPageToken/);
  assert.match(await warningsOf({ cursor: '/nextPageToken', more: '/isLast' }), /seems to continue.*isLast/);
  assert.equal(await warningsOf({ cursor: '/nextPageToken', more: '/hasMore' }), '[]');
  assert.match((await poll(LIST, 30, () => json({ items: [{ id: 1 }], more: true }))).warnings, /seems to continue/);
});

test('a list that lacks its declared flag, or contradicts its total, is stale', async () => {
  const eventsOf = async (next: object, rest: object) => {
    const answer = (at: number) => json({ items: at === 0 ? [{ id: 1 }, { id: 2 }] : [], ...rest });
    return (await poll({ ...CURSOR, next }, 30, answer)).events.join();
  };
  const counted = { offset: 0, total: '/total' };
  assert.match(await eventsOf({ offset: 0, more: '/hasMore' }, { has_more: true }), /^stale: .*"next.more"[^=]*$/);
  assert.match(await eventsOf(counted, { total: 4 }), /^stale: .*ended after 2 of 4 items; remove "next.total"[^=]*$/);
  assert.match(await eventsOf(counted, { total: 1 }), /^stale: .*2 items, but \/total is 1/);
  assert.match(await eventsOf({ offset: 0, more: '/more' }, { more: null }), /loaded$/);
});
