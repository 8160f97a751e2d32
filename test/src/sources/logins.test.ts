import assert from 'node:assert/strict';
import { test } from 'node:test';
import { WebSocketServer } from 'ws';
import { until } from '../support/wait.js';
import { definitionOf, observe, startApi, startSources } from './harness.js';
import { PATIENCE } from './servers.js';
import { type SimulatedAnswer, SimulatedApi } from './simulated-api.js';
import { sourceWith, TOKEN_URL } from './simulated-clients.js';

async function run(oauth: object, login: SimulatedAnswer, seconds: number, status = 200) {
  const api = new SimulatedApi({ budget: '100/1s', oauth: { url: TOKEN_URL, ...oauth } }, { every: '10s' });
  api.answer = ({ path }) => (path === '/token' ? login : { status, body: '1' });
  const { events } = api.subscribe(1);
  await api.run(seconds);
  return {
    api,
    events,
    logins: api.requests.filter(({ path }) => path === '/token').length,
    headers: api.requests[1]?.headers,
  };
}

test('a token from a body or a header is sent as declared, and renewed before it expires', async () => {
  const answer = { body: '{"id":"a $& b","ttl":100}', headers: { 'x-id': 'a $& b', 'x-ttl': '100' } };
  for (const places of [
    { token: '/id', expiresIn: '/ttl' },
    { token: 'X-Id', expiresIn: 'X-Ttl' },
  ]) {
    const { logins, headers } = await run({ ...places, send: { 'X-Session': 'id={$token}' } }, answer, 95);
    assert.deepEqual([logins, headers!['x-session'], headers!.authorization], [2, 'id=a $& b', undefined]);
  }
  assert.throws(() => sourceWith({ oauth: { url: TOKEN_URL, send: { a: '{token}' } } }), /must contain/);
});

test('a wrong password is not repeated for five minutes, unlike a login during an outage', async () => {
  const loginsOf = async (answer: SimulatedAnswer) => (await run({ token: '/id' }, answer, 299, 401)).logins;
  assert.equal(await loginsOf({ status: 401 }), 1);
  assert.equal(await loginsOf({ body: '{"success":false}' }), 1);
  assert.equal(await loginsOf({ body: '{"id":"anonymous"}' }), 2);
  for (const status of [404, 409, 429, 503]) assert.ok((await loginsOf({ status })) > 3);
});

test('the cookies of a redirect are sent, and replaced after a 401', async (t) => {
  let logins = 0;
  const api = await startApi(t, ({ url, headers: { cookie } }, response) => {
    if (url !== '/login') return response.writeHead(logins < 2 ? 401 : 200).end(JSON.stringify(cookie));
    const cookies = [
      `id=${++logins}; Expires=Fri, 01 Jan 2100 00:00:00 GMT`,
      'old=deleted; Max-Age=0',
      'user=a=; Path=/',
    ];
    return response.writeHead(302, { location: '/', 'set-cookie': cookies }).end();
  });
  const source = { http: api.url, budget: '100/1s', oauth: { url: `${api.url}/login`, token: 'set-cookie' } };
  const { client } = await startSources(t, { source }, [
    { code: 1, source: { name: 'source', path: '/', every: '1h' } },
  ]);
  const { texts } = observe(client, 1);
  await until(() => texts.length > 0, 'the session works', PATIENCE);
  assert.deepEqual(texts, ['"id=2; user=a="']);
});

test('a WebSocket logs in again at once whenever a session that has worked expires', async (t) => {
  let logins = 0;
  const expired = new Set<unknown>();
  const api = await startApi(t, (_, response) => response.end(`{"id":${++logins}}`));
  const feeds = new WebSocketServer({
    server: api.server,
    verifyClient: ({ req }, done) => done(!expired.has(req.headers.authorization), 401),
  });
  feeds.on('connection', (socket, { headers }) => {
    expired.add(headers.authorization);
    socket.on('error', () => {}).send('{"n":1}');
    socket.close();
  });
  const feed = { websocket: api.url.replace('http', 'ws'), dialEvery: '10ms', oauth: { url: api.url, token: '/id' } };
  const { client } = await startSources(t, { feed }, [{ code: 1, source: { name: 'feed' } }]);
  observe(client, 1);
  await until(() => logins >= 3, 'the second session is replaced', PATIENCE);
});

test('a cookie is renewed before it expires', async (t) => {
  let logins = 0;
  const api = await startApi(t, ({ url }, response) =>
    response.writeHead(200, url === '/login' ? { 'set-cookie': `id=${++logins}; Max-Age=1` } : {}).end('1'),
  );
  const source = { http: api.url, budget: '100/1s', oauth: { url: `${api.url}/login`, token: 'set-cookie' } };
  const { client } = await startSources(t, { source }, [
    { code: 1, source: { name: 'source', path: '/', every: '500ms' } },
  ]);
  observe(client, 1);
  await until(() => logins > 1, 'the source logs in again', PATIENCE);
});

test('a URL that rejects every session does not delay the login for the others', async () => {
  const api = new SimulatedApi({ budget: '100/1s', oauth: { url: TOKEN_URL, token: '/id' } }, { every: '2s' });
  let [session, served] = ['first', ''];
  api.answer = ({ path, headers }) => {
    if (path === '/token') return { body: JSON.stringify({ id: session }) };
    if (path.includes('2') || headers.authorization !== `Bearer ${session}`) return { status: 401 };
    served = session;
    return { body: '1' };
  };
  api.subscribe(1);
  await api.run(1);
  api.subscribe(2);
  await api.run(10);
  session = 'second';
  await api.run(30);
  assert.equal(served, 'second');
});

test('every refused login waits, unless refusalWait is 0', async () => {
  const loginsOf = async (oauth: object) => (await run(oauth, { status: 401 }, 100)).logins;
  for (const oauth of [{}, { form: { grant_type: 'password' } }]) assert.equal(await loginsOf(oauth), 1);
  assert.equal(await loginsOf({ refusalWait: '0s' }), 4);
  assert.equal(await loginsOf({ refusalWait: '1m' }), 2);
});

for (const [what, answer] of [
  ['a refused login', { status: 401 }],
  ['rejected sessions', { body: '{"id":"anonymous"}' }],
] as const) {
  test(`the wait after ${what} is shown, ends on time and doubles`, async () => {
    const { api, events } = await run({ token: '/id' }, answer, 905, 401);
    const times = api.requests.filter(({ path }) => path === '/token').map(({ at }) => Math.round(at / 1000));
    assert.deepEqual([...new Set(times)], [0, 300, 900]);
    assert.match(events[0]!, /logins are paused for 300 s/);
  });
}

test('resume-source ends the wait after a refused login', async (t) => {
  let status = 401;
  const api = await startApi(t, (_, response) => response.writeHead(status).end('{"id":1}'));
  const source = { http: api.url, budget: '100/1s', oauth: { url: api.url, token: '/id' } };
  const { client } = await startSources(t, { source }, [
    { code: 1, source: { name: 'source', path: '/', every: '1h' } },
  ]);
  const { texts, reasons } = observe(client, 1);
  await until(() => /logins are paused/.test(reasons.join()), 'the login is refused', PATIENCE);
  status = 200;
  await client.request(0, { params: { do: 'resumeSource', code: 1 } });
  await until(() => texts.length > 0, 'the source logs in', PATIENCE);
});

test('a session lasts as long as expiresIn says, or else as its shortest cookie', async () => {
  const answer = { headers: { 'set-cookie': 'lang=en; Max-Age=31536000\nroute=1\nid=1; Max-Age=100' } };
  for (const [expiresIn, expected, advice] of [
    [undefined, 2, /different lifetimes/],
    ['45s', 3, /^\[\]$/],
    ['3600', 2, /no number of seconds/],
  ] as const) {
    const { api, logins } = await run({ token: 'set-cookie', expiresIn }, answer, 95);
    assert.equal(logins, expected);
    assert.match(JSON.stringify(api.warnings), advice);
  }
});

test('a JSON login takes any values, and hides nested passwords', async () => {
  const form = { id: 1, method: 'login', params: { password: 'nested-secret', remember: true } };
  const oauth = { url: TOKEN_URL, form, headers: { 'Content-Type': 'application/json' } };
  assert.equal((await run(oauth, {}, 1)).api.requests[0]!.body, JSON.stringify(form));
  const { secrets } = definitionOf({
    sources: { api: { http: 'http://127.0.0.1', budget: '100/1s', oauth } },
    services: [{ code: 1, source: { name: 'api', path: '/', every: '1h' } }],
  });
  assert.ok(secrets.includes('nested-secret'));
  assert.throws(() => sourceWith({ oauth: { url: TOKEN_URL, form } }), /must be a string, unless/);
});
