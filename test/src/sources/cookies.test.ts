// The cookies of a login, as curl and browsers read them.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog } from '@trunkline/proto/internal';
import { type ServerOptions, WebSocketServer } from 'ws';
import { createContext } from '../../../dispatcher/dist/sources/process/context.js';
import { CookieJar } from '../../../dispatcher/dist/sources/process/network/cookies.js';
import { until } from '../support/wait.js';
import { observe, POLL_INTERVAL, startApi, startSources } from './harness.js';
import { PATIENCE } from './servers.js';
import { SimulatedApi } from './simulated-api.js';
import { TOKEN_URL } from './simulated-clients.js';

const bytesOf = (text: string) => Buffer.from(text).toString('latin1');
const DATE = 'Mon, 04 Jan 2027 00:00:00 GMT';
const DAY = 86_400_000;

for (const [attributes, lifetime] of [
  ['Expires=Tue, 05 Jan 2027 00:00:00 GMT', DAY],
  ['expires=Tuesday, 05-Jan-27 00:00:00 GMT', DAY],
  ['Expires=Tue Jan  5 00:00:00 2027', DAY],
  ['Expires=Tue Jan 05 2027 00:00:00 GMT+0000 (Coordinated Universal Time)', DAY],
  ['Expires=Fri, 01-Jan-55 00:00:00 GMT', Date.UTC(2055, 0) - Date.parse(DATE)],
  ['Expires=2027-01-05T00:00:00Z', Infinity],
  ['Expires=0', Infinity],
  ['Expires=-1', Infinity],
  ['Expires=3600', Infinity],
  ['Expires=Thu, 31 Jan 1600 00:00:00 GMT', Infinity],
  ['Expires=Mon, 00 Jan 0001 00:00:00 GMT', Infinity],
  ['Expires=Session; Max-Age=; SameSite; Comment=é', Infinity],
  ['Max-Age = 5; Expires=Thu, 01 Jan 1970 00:00:00 GMT', 5000],
  ['Max-Age=0; Max-Age=5', 5000],
  ['Expires=Thu, 01-Jan-70 00:00:01 GMT', undefined],
  ['Max-Age=-1', undefined],
] as const) {
  test(`a cookie with ${attributes} has the lifetime ${lifetime}`, () => {
    const answer = { cookies: [`sid=1; ${attributes}`], header: () => DATE };
    assert.equal(new CookieJar(answer, 'http://127.0.0.1/login').lifetimes[0], lifetime);
  });
}

for (const post of [undefined, { text: 'é' }]) {
  test(`cookies return byte for byte in a ${post ? 'POST' : 'GET'}, without the unusable ones`, async (t) => {
    const usable = [bytesOf('name=Zoë voilà'), 'sid=a=b', 'json={"a": [1, 2]}'];
    const lines = ['nameless', ...usable, 'empty='].map((cookie) => `Set-Cookie: ${cookie}\r\n`);
    const api = await startApi(t, ({ url, socket }, response) => {
      if (url === '/login') socket.end(`HTTP/1.1 200 OK\r\n${lines.join('')}Content-Length: 0\r\n\r\n`, 'latin1');
      else response.end('1');
    });
    const source = { http: api.url, budget: '100/1s', oauth: { url: `${api.url}/login`, token: 'set-cookie' } };
    const service = { code: 1, source: { name: 'api', path: '/', every: POLL_INTERVAL, post } };
    const seen = observe((await startSources(t, { api: source }, [service])).client, 1);
    await until(() => seen.texts.length + seen.reasons.length > 0, 'a value or a failure');
    assert.deepEqual([seen.reasons, api.requests.at(-1)!.headers.cookie], [[], usable.join('; ')]);
  });
}

const setting = (...cookies: string[]) => ({ status: 200, cookies, header: () => null });

test('later responses replace, add and delete cookies, whatever their path', () => {
  const jar = new CookieJar(setting('sid=1; Max-Age=1', 'a=1; Path=/', 'b=1; Path=/'), 'http://127.0.0.1/auth/login');
  const later = setting('a=; Path=/; Max-Age=0', 'b=; Path=/other; Max-Age=0', 'flash=1; Max-Age=5');
  jar.update(later, 'http://127.0.0.1/api', 0);
  assert.equal(jar.headerAt(4000), 'sid=1; b=1; flash=1');
  jar.update(setting('sid=2'), 'http://127.0.0.1/api', 4000);
  assert.equal(jar.headerAt(5000), 'sid=2; b=1');
});

test('a full session takes no further names, but new values', () => {
  const jar = new CookieJar(setting('sid=1'), TOKEN_URL);
  jar.update(setting(...Array.from({ length: 200 }, (_, index) => `c${index}=1`), 'sid=2'), TOKEN_URL, 0);
  const pairs = jar.headerAt(0).split('; ');
  assert.deepEqual([pairs.length, pairs[0]], [100, 'sid=2']);
});

test('a server that replaces its cookie in every response needs one login', async () => {
  const api = new SimulatedApi({ budget: '100/1s', oauth: { url: TOKEN_URL, token: 'set-cookie' } }, { every: '10s' });
  let session = 0;
  api.answer = ({ path, headers }) =>
    path === '/token' || headers.cookie === `sid=${session}`
      ? { body: '1', headers: { 'set-cookie': `sid=${++session}` } }
      : { status: 401 };
  const { events } = api.subscribe(1);
  await api.run(35);
  assert.deepEqual([events, api.requests.map(({ path }) => path)], [['1'], ['/token', '/1', '/1', '/1', '/1']]);
});

test('the cookie of a WebSocket handshake is sent with the next one, and is hidden', async (t) => {
  const api = await startApi(t, (_, response) => response.writeHead(200, { 'set-cookie': 'sid=from-login' }).end());
  const received: unknown[] = [];
  new WebSocketServer({ server: api.server })
    .on('headers', (headers) => headers.push('Set-Cookie: sid=from-handshake'))
    .on('connection', (socket, { headers }) => {
      received.push(headers.cookie);
      socket.close(1008, 'bad from-handshake');
    });
  const oauth = { url: api.url, token: 'set-cookie' };
  const feed = { websocket: api.url.replace('http', 'ws'), dialEvery: '10ms', oauth };
  const { reasons } = observe((await startSources(t, { feed }, [{ code: 1, source: { name: 'feed' } }])).client, 1);
  await until(() => received.length > 1 && /bad/.test(reasons.join()), 'a second connection');
  assert.deepEqual(received.slice(0, 2), ['sid=from-login', 'sid=from-handshake']);
  assert.match(reasons.join(), /bad \(hidden\)/);
});

test('a cookie that changes all the time displaces no other secret', (t) => {
  const context = createContext(silentLog, () => []);
  t.after(() => context.timers.close());
  context.hide!('access-token');
  for (let serial = 0; serial <= 2000; serial++) context.hide!(`cookie-${serial}`, 'api 0');
  assert.equal(context.redact('access-token cookie-2000'), '(hidden) (hidden)');
});

const DELETION = { 'set-cookie': 'sid=; Max-Age=0' };

/** A site that shows its public data to a request without a valid session, and answers an expired one with `status`. */
function siteOf(status: number, service: object, extra = '', sessionCookie?: string) {
  const oauth = { url: TOKEN_URL, token: 'set-cookie', sessionCookie };
  const api = new SimulatedApi({ budget: '100/1s', oauth }, service);
  const site = { api, logins: 0, valid: '', anonymous: 0 };
  api.answer = ({ path, headers: { cookie = '' } }) => {
    if (path === '/token') {
      site.valid = `sid=${++site.logins}`;
      return { headers: { 'set-cookie': site.valid + extra } };
    }
    if (!cookie.includes('sid=')) site.anonymous++;
    if (cookie.split('; ').includes(site.valid)) return { body: '"private"', headers: { 'set-cookie': 'flash=' } };
    return { status, body: '"public"', headers: DELETION };
  };
  return site;
}

for (const status of [200, 302, 403, 404]) {
  test(`a poll logs in again at once when status ${status} deletes the cookie`, async () => {
    const site = siteOf(status, { every: '10s' }, '\ncsrf=1');
    const { events } = site.api.subscribe(1);
    await site.api.run(5);
    site.valid = 'none';
    await site.api.run(10);
    assert.deepEqual([events, site.logins, site.anonymous], [['"private"'], 2, 0]);
  });
}

test('a cookie that every first page deletes makes the stream stale, unless "sessionCookie" names another', async () => {
  const [plain, declared] = [undefined, 'sid'].map((name) => siteOf(403, { every: '10s' }, '\nflash=welcome', name));
  const [refused, served] = [plain!, declared!].map(({ api }) => api.subscribe(1).events);
  for (const { api } of [plain!, declared!]) await api.run(35);
  assert.match(refused!.at(-1)!, /^stale: .*"oauth.sessionCookie"/);
  assert.deepEqual([served, declared!.logins], [['"private"'], 1]);
});

for (const sessionCookie of [undefined, 'sid']) {
  test(`a first response that deletes the session is no data, with "sessionCookie" ${sessionCookie}`, async () => {
    const site = siteOf(200, { every: '10s' }, '\ncsrf=1', sessionCookie);
    const { answer } = site.api;
    site.api.answer = (request) => {
      if (site.logins === 1) site.valid = 'none';
      return answer(request);
    };
    const { events } = site.api.subscribe(1);
    await site.api.run(35);
    assert.deepEqual([events, site.logins, site.anonymous], [['"private"'], 2, 0]);
  });

  test(`a posted call that consumes a one-time cookie has its answer, with "sessionCookie" ${sessionCookie}`, async () => {
    const oauth = { url: TOKEN_URL, token: 'set-cookie', sessionCookie };
    const api = new SimulatedApi({ budget: '100/1s', oauth }, { every: '10s' }, { post: {}, once: true });
    api.answer = ({ path, body }) => {
      if (path === '/token') return { headers: { 'set-cookie': 'sid=1\ncsrf=1\nmessages=welcome' } };
      return body === undefined ? { body: '1' } : { body: '"saved"', headers: { 'set-cookie': 'messages=' } };
    };
    const polled = api.subscribe(1);
    for (const id of [2, 3, 4]) {
      await api.run(5);
      const { events } = api.subscribe(id, 1);
      await api.run(5);
      assert.deepEqual([events, api.timesOf(id).length], [['"saved"', 'end: completed'], 1]);
    }
    assert.deepEqual(polled.events, ['1']);
  });
}

test('a login that lacks the declared cookie is refused, and the option needs cookies', async () => {
  const { api } = siteOf(200, { every: '10s' }, '', 'sessionid');
  const { events } = api.subscribe(1);
  await api.run(5);
  assert.match(events.join(), /answered 200 without "sessionid"/);
  const oauth = { url: TOKEN_URL, sessionCookie: 'sid' };
  assert.throws(() => new SimulatedApi({ budget: '1/1s', oauth }, { every: '1s' }), /requires "token": "set-cookie"/);
});

test('no request is sent without a session while logins are paused', async () => {
  const { api } = siteOf(200, { every: '10s' });
  api.answer = ({ path }) =>
    path === '/token' ? { headers: { 'set-cookie': 'sid=1' } } : { body: '"public"', headers: DELETION };
  const { events } = api.subscribe(1);
  await api.run(200);
  assert.match(events.at(-1)!, /deleted a cookie of the session.*; logins are paused/);
  assert.ok(events.every((event) => event.startsWith('stale: ')));
  assert.deepEqual(
    api.requests.map(({ path }) => path),
    ['/token', '/1', '/token', '/1'],
  );
});

test('a posted call whose answer deletes the cookie is repeated only after a rejection', async () => {
  for (const [status, posts] of [
    [200, 1],
    [500, 1],
    [403, 2],
  ] as const) {
    const { api } = siteOf(status, { post: {}, once: true });
    const answers = [{ status, body: '1', headers: DELETION }];
    api.answer = ({ path }) =>
      path === '/token' ? { headers: { 'set-cookie': 'sid=1' } } : (answers.shift() ?? { body: '2' });
    api.subscribe(1);
    await api.run(60);
    assert.equal(api.timesOf(1).length, posts, `status ${status}`);
  }
});

for (const status of [101, 403]) {
  test(`a WebSocket logs in again when a handshake with status ${status} deletes the cookie`, async (t) => {
    const api = await startApi(t, (_, response) =>
      response.writeHead(200, { 'set-cookie': `sid=${api.requests.length}` }).end(),
    );
    const cookies: unknown[] = [];
    const verifyClient: ServerOptions['verifyClient'] = ({ req }, done) =>
      done(cookies.push(req.headers.cookie) > 1 || status === 101, 403, '', DELETION);
    new WebSocketServer({ server: api.server, verifyClient })
      .on('headers', (headers) => cookies.length === 1 && headers.push(`Set-Cookie: ${DELETION['set-cookie']}`))
      .on('connection', (socket, { headers }) => {
        t.after(() => socket.terminate());
        socket.send(headers.cookie === 'sid=2' ? '"private"' : '"public"');
      });
    const oauth = { url: api.url, token: 'set-cookie' };
    const feed = { websocket: api.url.replace('http', 'ws'), dialEvery: '10ms', oauth };
    const { texts } = observe((await startSources(t, { feed }, [{ code: 1, source: { name: 'feed' } }])).client, 1);
    await until(() => texts.length > 0, 'a message', PATIENCE);
    assert.deepEqual([texts, cookies], [['"private"'], ['sid=1', 'sid=2']]);
  });
}
