import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import type { Subscription } from '@trunkline/publisher';
import { NEXT_MONTH } from '../../../support/shared-secret.js';
import { Dice } from '../../../support/simulated-runtime.js';
import { until } from '../../../support/wait.js';
import { namedToken, SigningKey, trusting } from '../../access/secured-daemon.js';
import { failure, Site } from './site.js';

const services = [
  { code: 1, name: 'last', keep: 'last' },
  { code: 2, name: 'table', keep: 'lastPerKey' },
  { code: 3, name: 'ring', keep: { ring: 5 } },
  { code: 4, name: 'lookup', cache: '1m', deadline: '1h' },
];
const roles = {
  feed: { provide: 'all', subscribe: 'all' },
  tagged: { subscribe: 'all', filter: 'tag == claims.sub' },
  own: { subscribe: [1, 4], restrict: { 1: 'params.id == claims.sub', 4: 'params.id == claims.sub' } },
  small: { subscribe: 'all', limits: { maxSessions: 1, maxStreams: 2 } },
};
const key = new SigningKey();
const bearer = (token: string) => ({ authorization: `Bearer ${token}` });
const as = (sub: string, role: string, exp = NEXT_MONTH) => bearer(key.sign({ sub, role, exp }));
const feed = bearer('feed');

function start(t: TestContext, more: object = {}): Promise<Site> {
  return Site.start(t, services, {
    access: { roles, tokens: [namedToken('feed')], jwt: { ...trusting(t, key), roles: Object.keys(roles) } },
    ...more,
  });
}

async function reload({ local }: Site, changed: object[], more: object): Promise<void> {
  local.write({ listen: ['tcp://127.0.0.1:0'], http: '127.0.0.1:0', drain: '1s', services: changed, ...more });
  await local.dispatcher.reloadFile();
}

/** Number of sessions that have been opened, including those that have ended. */
function sessionCount({ local: { dispatcher } }: Site): number {
  return [...dispatcher.core.endedSessions.values()].reduce((sum, count) => sum + count, dispatcher.peers.size);
}

/** Opens the stream of a URL with one call, which its provider answers with `body`. */
async function warm(site: Site, path: string, body: string, headers: Record<string, string> = feed) {
  const index = site.upstream.length;
  const first = site.get(path, headers);
  const source = await site.source(index);
  source.respond(body);
  assert.equal((await first).text, body);
  await until(() => site.sessions.length === 0, 'the session has closed');
  return source;
}

test('a retained value and a cached answer need no session, and no call counts as a new session', async (t) => {
  const site = await start(t, { limits: { sessionsPerSecond: 1 } });
  await warm(site, '/services/last/value', 'one');
  const first = site.post('/services/lookup/request', '{"id":"a"}', undefined, feed);
  (await site.source(1)).respond('found', { final: true });
  assert.equal((await first).text, 'found');
  const before = sessionCount(site);
  for (let count = 0; count < 15; count++) {
    assert.equal((await site.get('/services/last/value', feed)).text, 'one');
    assert.equal((await site.post('/services/lookup/request', '{ "id": "a" }', undefined, feed)).text, 'found');
  }
  assert.equal(sessionCount(site), before);
  assert.equal(site.local.dispatcher.registry.service(1)!.totals.shared, 15);
  for (let count = 0; count < 15; count++) {
    assert.equal(failure(await site.get('/services/99/value', feed)), '404 UNKNOWN_SERVICE');
  }
});

test('every call counts as one request, and failed logins are limited', async (t) => {
  const site = await start(t, { limits: { requestsPerSecond: 1, sessionsPerSecond: 1 } });
  await warm(site, '/services/last/value', 'one');
  const statuses = [];
  while (statuses.at(-1) !== 429) statuses.push((await site.get('/services/last/value', feed)).status);
  assert.deepEqual(statuses.slice(0, 8), Array(8).fill(200));
  const other = await start(t, { limits: { sessionsPerSecond: 1 } });
  let failed = 0;
  while ((await other.get('/services/last/value', failed % 2 ? {} : bearer('wrong'))).status === 401) failed++;
  assert.ok(failed >= 10, `${failed}`);
});

test('a direct read gives what a subscription gives, for random histories, filters and roles', async (t) => {
  const site = await start(t);
  const client = await site.client();
  const dice = new Dice(44);
  const before = sessionCount(site);
  const users = { feed: feed, a: as('a', 'tagged'), b: as('b', 'tagged') };
  let direct = 0;
  for (const code of [1, 2, 3]) {
    client.subscribe(code, {}, () => {});
    const source = await site.source(code - 1);
    source.loaded();
    for (let count = 1; count <= 40; count++) {
      const meta = { key: dice.pick(['x', 'y', 'z']), tag: dice.pick(['a', 'b']) };
      source.respond({ count }, { ...meta, removed: dice.chance(0.25) });
      await site.arrived(code, count);
      const filter = dice.pick(['', 'key == "x"', 'key != "x"', 'body.count % 2 == 0']);
      const headers = dice.pick(Object.values(users));
      const path = `/services/${code}/value?output=json&filter=${encodeURIComponent(filter)}`;
      const opened = sessionCount(site);
      const result = await site.get(`${path}&timeout=1ms`, headers);
      if (sessionCount(site) > opened) continue;
      direct++;
      // While bulk work is pending, every call takes a session.
      const behind = t.mock.getter(site.local.dispatcher.core.bulkTasks, 'behind', () => true);
      const subscribed = await site.get(path, headers);
      behind.mock.restore();
      assert.equal(sessionCount(site), opened + 1);
      assert.deepEqual({ ...result.headers, date: '' }, { ...subscribed.headers, date: '' });
      assert.equal(result.text, subscribed.text);
    }
  }
  assert.ok(direct > 40 && sessionCount(site) > before + direct, `${direct} direct reads`);
});

test('a direct read obeys restrictions, expiry and reloads', async (t) => {
  const site = await start(t);
  const path = '/services/last/value?params.id=ada';
  const ada = as('ada', 'own');
  await warm(site, path, 'private', ada);
  const answer = site.post('/services/lookup/request', '{"id":"ada"}', undefined, ada);
  (await site.source(1)).respond('private', { final: true });
  await answer;
  assert.equal((await site.get(path, ada)).text, 'private');
  const bob = as('bob', 'own');
  assert.equal(failure(await site.get(path, bob)), '403 FORBIDDEN');
  assert.equal(failure(await site.post('/services/lookup/request', '{"id":"ada"}', undefined, bob)), '403 FORBIDDEN');
  assert.equal(site.local.dispatcher.core.audit.newest().filter(({ name }) => name === 'bob').length, 2);
  assert.equal(failure(await site.get(path)), '401 UNAUTHENTICATED');

  const exp = Date.now() / 1000 + 1000;
  const expiring = as('ada', 'own', exp);
  assert.equal((await site.get(path, expiring)).status, 200);
  const now = t.mock.method(Date, 'now', () => (exp + 6) * 1000);
  assert.equal(failure(await site.get(path, expiring)), '401 UNAUTHENTICATED');
  now.mock.restore();

  const access = {
    roles: { ...roles, own: { subscribe: [4] } },
    tokens: [namedToken('feed')],
    jwt: { ...trusting(t, key), roles: Object.keys(roles) },
  };
  await reload(site, services, { access });
  assert.equal(failure(await site.get(path, ada)), '403 FORBIDDEN');
  await reload(site, services, {
    access: { ...access, roles, jwt: { ...trusting(t, new SigningKey()), roles: Object.keys(roles) } },
  });
  assert.equal(failure(await site.get(path, ada)), '401 UNAUTHENTICATED');
  const renamed = [
    { ...services[0], name: 'first' },
    { ...services[1], name: 'last' },
  ];
  await reload(site, renamed, { access });
  assert.equal(failure(await site.get(`${path}&timeout=1ms`, feed)), '504 TIMEOUT');
});

test('direct reads keep a stream open, within the limits of their user', async (t) => {
  const site = await start(t);
  const ada = as('ada', 'small');
  const path = (id: number) => `/services/last/value?params.id=${id}`;
  const sources: Subscription[] = [];
  for (const id of [0, 1, 2]) sources.push(await warm(site, path(id), `${id}`));
  const { linger } = site.local.dispatcher.registry.find(1, '{"id":"0"}')!;
  await until(() => linger!.heldFor < 9950, 'time has passed');
  const before = sessionCount(site);
  for (const id of [0, 1, 2]) assert.equal((await site.get(path(id), ada)).text, `${id}`);
  assert.equal(sessionCount(site), before);
  await until(() => sources[0]!.signal.aborted, 'the oldest stream of the user has closed');
  assert.equal(site.local.dispatcher.registry.streamCount, 2);
  await site.open('/services/last/stream?params.id=2', ada);
  assert.equal(failure(await site.get(path(2), ada)), '429 LIMIT_EXCEEDED');
});

test('a stream closes one linger time after its last direct read', async (t) => {
  const site = await start(t, { http: { address: '127.0.0.1:0', linger: '1s' } });
  const source = await warm(site, '/services/last/value', 'one');
  for (const end = Date.now() + 1500; Date.now() < end;) await site.get('/services/last/value', feed);
  assert.equal(site.upstream.length, 1);
  await until(() => source.signal.aborted, 'the stream has closed');
});

test('a value has an ETag, and an unchanged value gets status 304', async (t) => {
  const site = await Site.start(t, services);
  const path = '/services/last/value';
  const first = fetch(site.url + path);
  const source = await site.source();
  source.respond('one');
  const { etag = '', 'cache-control': control } = Object.fromEntries((await first).headers);
  assert.equal(control, 'no-cache');
  assert.equal((await site.get(path, feed)).headers['cache-control'], 'private, no-cache');
  const ask = async (tags: string) => {
    const { status, text, headers } = await site.get(path, { 'if-none-match': tags });
    return [status, text, headers['trunkline-status'], headers.etag === etag];
  };
  for (const tags of [etag, `"other", W/${etag}`, '*']) assert.deepEqual(await ask(tags), [304, '', 'live', true]);
  assert.deepEqual(await ask('"other"'), [200, 'one', 'live', true]);
  source.respond('two');
  await site.arrived(1, 2);
  assert.deepEqual(await ask(etag), [200, 'two', 'live', false]);
  source.respond('one');
  await site.arrived(1, 3);
  await site.provider.close();
  await until(() => site.local.dispatcher.registry.service(1)!.totals.streams.stale === 1, 'the stream is stale');
  assert.deepEqual(await ask(etag), [304, '', 'stale', true]);
});

test('an ETag that a compressing proxy has changed gets status 304, for a value and a static file', async (t) => {
  const site = await Site.start(t, services);
  const first = site.get('/services/last/value');
  (await site.source()).respond('one');
  await first;
  for (const path of ['/services/last/value', '/trunkline.js']) {
    const tag = (await site.get(path)).headers.etag!.slice(1, -1);
    const statusFor = async (tags: string) => (await site.get(path, { 'if-none-match': tags })).status;
    for (const tags of [`"${tag}-gzip"`, `"other", W/"${tag}-br"`, `W/"${tag}"`]) {
      assert.equal(await statusFor(tags), 304, `${path} ${tags}`);
    }
    for (const tags of ['"other-gzip"', `"${tag}x"`]) assert.equal(await statusFor(tags), 200, `${path} ${tags}`);
  }
});
