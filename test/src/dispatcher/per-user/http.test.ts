import assert from 'node:assert/strict';
import { test } from 'node:test';
import { EventReader, SSE } from '../../support/event-reader.js';
import { pushed } from '../../support/pushed.js';
import { ADA, BOB, jwtOf, Shop, USERS, userIn } from './shop.js';

const bearer = (token: string) => ({ authorization: `Bearer ${token}` });

test('one URL gives each user their own value, cached answer and outcome', async (t) => {
  const shop = await Shop.start(t, [
    { code: 1, perUser: true, keep: 'last' },
    { code: 2, perUser: true, serves: 'calls', deadline: '1m', cache: '1m' },
    { code: 3, perUser: true, serves: 'commands', deadline: '1m' },
  ]);
  const provider = await shop.provider();
  let runs = 0;
  provider.provide(1, (stream) => void stream.respond(userIn(stream)));
  provider.provideCall({ from: 2, to: 3 }, (call) => runs++ >= 0 && userIn(call));
  const routes = [['1/value'], ['2/value?final=true'], ['2/request', ''], ['2/request', '{}'], ['3/request', '{}']];
  // The second round is answered from what the first has left.
  for (const [token, user] of [...USERS, ...USERS]) {
    for (const [path, body] of routes)
      assert.equal(await shop.fetch(token, `/services/${path}`, body, { 'idempotency-key': 'same' }), user, path);
  }
  assert.deepEqual([provider.subscriptionsOf(1), runs], [USERS.length, 2 * USERS.length]);
  for (const [path = '', body] of routes) {
    const forged = `/services/${path}${path.includes('?') ? '&' : '?'}params.user=ada`;
    const key = { 'idempotency-key': 'forged' };
    const reply = body ? shop.fetch(BOB, `/services/${path}`, '{"user":"ada"}', key) : shop.fetch(BOB, forged, body);
    assert.equal(await reply, '403 FORBIDDEN', path);
    for (const token of ['', jwtOf('token:backend')])
      assert.equal(await shop.fetch(token, `/services/${path}`, body, key), '403 FORBIDDEN', path);
  }
});

test("an event stream has only its user's events, even with another user's event ID", async (t) => {
  const shop = await Shop.start(t, [{ code: 1, perUser: true, ...pushed }]);
  const open = (token: string, more = {}) =>
    EventReader.open(t, shop.url('/services/1/stream'), { ...SSE, ...bearer(token), ...more });
  const readers = await Promise.all(USERS.map(([token]) => open(token)));
  const lines = [1, 2].flatMap((n) =>
    USERS.map(([, user]) => JSON.stringify({ params: { user }, body: `${user} ${n}` })),
  );
  const post = (part: string[]) =>
    shop.fetch('backend', '/services/1/publish', part.join('\n'), { 'content-type': 'application/x-ndjson' });
  await post(lines.slice(0, USERS.length));
  const { lastId } = await readers[0]!.received('ada 1');
  await post(lines.slice(USERS.length));
  for (const [index, [, user]] of USERS.entries())
    assert.deepEqual((await readers[index]!.received(`${user} 2`)).messages, [`${user} 1`, `${user} 2`]);
  const resumed = await open(BOB, { 'last-event-id': lastId });
  assert.doesNotMatch((await resumed.received('bob 2')).text, /ada \d/);
  for (const method of ['GET', 'HEAD']) {
    const response = await fetch(shop.url('/services/1/stream?params.user=ada'), { method, headers: bearer(BOB) });
    assert.equal(response.status, 403);
  }
});

test('a push needs "provide", and names its user as a string', async (t) => {
  const params = { type: 'object', properties: { box: { type: 'integer', default: 1 } }, additionalProperties: false };
  const shop = await Shop.start(t, [{ code: 1, perUser: true, push: true, keep: 'last', params }]);
  const push = (token: string, query: string) => shop.fetch(token, `/services/1/publish${query}`, '"hello"');
  assert.equal(await push(BOB, '?params.user=bob'), '403 FORBIDDEN');
  for (const query of ['', '?params.box=1', '?params.user=', '?params={"user":42}', '?params.user=42&params.x=1'])
    assert.equal(await push('backend', query), '400 PARAMS_INVALID', query);
  assert.equal(JSON.parse(await push('backend', '?params.user=42')).accepted, 1);
  assert.equal(await shop.fetch(jwtOf('42'), '/services/1/value?params.box=1'), '"hello"');
});

test('an invalidation with params names the user whose answer it removes', async (t) => {
  const params = { type: 'object', properties: { page: { type: 'integer', default: 1 } }, additionalProperties: false };
  const shop = await Shop.start(t, [{ code: 1, perUser: true, cache: '1m', deadline: '1h', params }]);
  let runs = 0;
  (await shop.provider()).provideCall(1, () => ++runs);
  const answers = async () => [
    await shop.fetch(ADA, '/services/1/request', ''),
    await shop.fetch(BOB, '/services/1/request', ''),
  ];
  const invalidate = (params: object) =>
    shop.fetch('backend', '/api/do', JSON.stringify({ do: 'invalidate', code: 1, params }));
  assert.deepEqual(await answers(), ['1', '2']);
  assert.equal(await invalidate({ user: 7 }), '400 PARAMS_INVALID');
  assert.equal(JSON.parse(await invalidate({ user: 'bob' })).invalidated, 1);
  assert.deepEqual(await answers(), ['1', '3']);
  assert.equal(JSON.parse(await invalidate({ page: 1 })).invalidated, 2);
});
