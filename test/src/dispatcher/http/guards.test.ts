import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import { MemoryHttpDispatcher } from '../../support/memory-http-dispatcher.js';

const services = [{ code: 100 }];

test('rejects an unknown Host header on every path except the health checks', async (context) => {
  const port = await MemoryHttpDispatcher.open(
    context,
    services,
    {},
    { hosts: ['trunkline.example.com', 'other.example.com:8443'] },
  );
  const status = async (host: string, path = '/api/status') => (await port.request(path, { headers: { host } })).status;
  for (const path of ['/api/status', '/metrics', '/trunkline.js', '/openapi.json', '/nowhere']) {
    assert.equal(await status('rebound.example.com', path), 421, path);
    assert.equal(await status(`rebound.example.com:${port.port}`, path), 421, path);
  }
  for (const host of ['127.0.0.1', 'localhost', '[::1]', 'LOCALHOST']) {
    assert.equal(await status(`${host}:${port.port}`), 200, host);
    assert.equal(await status(`${host}:1`), 200, `${host} through a forwarded port`);
  }
  const own = ['trunkline.example.com', 'trunkline.example.com:443', 'other.example.com:8443'];
  for (const host of own) assert.equal(await status(host, '/openapi.json'), 200, host);
  assert.equal(await status('other.example.com'), 421);
});

test('a page that was loaded through a forwarded port may send requests, but pages on other ports may not', async (t) => {
  const port = await MemoryHttpDispatcher.open(t, services, { tokens: ['right'] });
  const status = async (host: string, origin: string) =>
    (await port.request('/api/status', { headers: { host, origin, authorization: 'Bearer right' } })).status;
  for (const host of ['localhost:8080', 'localhost', '[::1]:8080', '192.0.2.1:8080']) {
    assert.equal(await status(host, `http://${host}`), 200, host);
    assert.equal(await status(host, 'http://localhost:5173'), 403, host);
  }
});

test('rejects foreign origins, and accepts allowed origins and non-browser clients', async (context) => {
  const origins = ['https://console.example.com'];
  const port = await MemoryHttpDispatcher.open(context, services, {}, { origins });
  const status = async (headers: Record<string, string>, path = '/api/streams') =>
    (await port.request(path, { headers })).status;
  assert.equal(await status({}), 200);
  for (const origin of [`http://127.0.0.1:${port.port}`, `http://localhost:${port.port}`, ...origins]) {
    assert.equal(await status({ origin }), 200, origin);
  }
  for (const origin of [
    'null',
    'http://127.0.0.1:1',
    'https://evil.example.com',
    `http://127.0.0.1.evil.com:${port.port}`,
  ]) {
    for (const path of ['/api/streams', '/metrics', '/healthz'])
      assert.equal(await status({ origin }, path), 403, origin);
  }
  const image = { 'sec-fetch-site': 'cross-site', 'sec-fetch-mode': 'no-cors' };
  assert.equal(await status(image), 403);
  assert.equal(
    await status({ 'sec-fetch-site': 'cross-site', 'sec-fetch-mode': 'navigate' }),
    200,
    'navigation by a link is allowed',
  );
  const shared = await port.request('/trunkline.js', { headers: { origin: 'https://app.example.com' } });
  assert.deepEqual([shared.status, shared.headers['access-control-allow-origin']], [200, '*']);
  assert.match(String(shared.headers['content-type']), /^text\/javascript/);
});

test('an action requires POST with JSON and is rejected from other sites', async (context) => {
  const port = await MemoryHttpDispatcher.open(context, services);
  const peer = await port.core.peer();
  const [session] = port.core.dispatcher.peers.keys();
  const body = JSON.stringify({ do: 'kick', session });
  const types = ['text/plain', 'application/x-www-form-urlencoded', 'multipart/form-data; boundary=x', ''];
  for (const type of types) {
    const reply = await port.request('/api/do', { method: 'POST', headers: { 'content-type': type }, body });
    assert.equal(reply.status, 415, type);
  }
  assert.equal((await port.request(`/api/do?do=kick&session=${session}`)).status, 405);
  assert.equal((await port.do({ do: 'kick', session }, { 'sec-fetch-site': 'cross-site' })).status, 403);
  assert.equal((await port.do({ do: 'kick', session }, { origin: 'http://evil.example.com' })).status, 403);
  assert.equal(peer.closed, undefined);
  assert.deepEqual((await port.do({ do: 'kick', session })).json(), { kicked: true });
  await port.core.settle();
  assert.equal(peer.closed, 'KICKED');
});

test('a proxied request is not treated as local and requires a token', async (context) => {
  const open = await MemoryHttpDispatcher.open(context, services);
  const forwarded = [
    { 'x-forwarded-for': '127.0.0.1' },
    { forwarded: 'for=127.0.0.1' },
    { via: '1.1 proxy' },
    { 'x-forwarded-host': 'a' },
    { 'cf-connecting-ip': '192.0.2.1' },
    { host: '192.0.2.1' },
  ];
  for (const headers of forwarded) {
    for (const path of ['/api/status', '/metrics']) {
      const reply = await open.request(path, { headers });
      assert.deepEqual([reply.status, reply.headers['www-authenticate']], [401, 'Bearer realm="trunkline"'], path);
    }
    assert.equal((await open.do({ do: 'kick', session: 1 }, headers)).status, 401);
    assert.equal((await open.request('/healthz', { headers })).status, 200);
  }
  const closed = await MemoryHttpDispatcher.open(context, services, { tokens: ['right'] });
  const status = async (token: string | undefined, path = '/api/status') =>
    (await closed.request(path, { headers: { via: 'x', ...(token && { authorization: token }) } })).status;
  assert.deepEqual(
    await Promise.all([undefined, 'Bearer wrong', 'Basic right', 'Bearer right'].map((each) => status(each))),
    [401, 401, 401, 200],
  );
  assert.equal((await closed.request('/api/status')).status, 401, 'a token is also required on loopback');
  assert.equal((await closed.request('/metrics')).status, 401);
  assert.deepEqual([await status(undefined, '/healthz'), await status(undefined, '/readyz')], [200, 200]);
});

test('responses have restrictive security headers and set no cookies', async (context) => {
  const port = await MemoryHttpDispatcher.open(context, services);
  for (const path of ['/', '/api/status', '/metrics', '/healthz', '/nowhere']) {
    const { headers } = await port.request(path);
    assert.equal(headers['x-content-type-options'], 'nosniff');
    assert.match(String(headers['content-security-policy']), /default-src 'none'/);
    assert.match(String(headers['content-type']), /^(text\/plain|application\/json)/);
    assert.deepEqual([headers['set-cookie'], headers['access-control-allow-origin']], [undefined, undefined]);
  }
});

test('enforces roles over HTTP and records the caller in the audit log', async (context) => {
  const sha256 = (text: string) => createHash('sha256').update(text).digest('hex');
  const access = {
    roles: {
      guest: { admin: ['metrics'] },
      scraper: { admin: ['metrics'] },
      viewer: { admin: ['view'] },
      operator: { admin: ['view', 'kick', 'audit'] },
    },
    tokens: [
      { name: 'prometheus', sha256: sha256('scrapes'), role: 'scraper' },
      { name: 'wall screen', sha256: sha256('looks'), role: 'viewer' },
      { name: 'night shift', sha256: sha256('acts'), role: 'operator' },
    ],
    anonymous: 'guest',
  };
  const port = await MemoryHttpDispatcher.open(context, services, { access });
  const as = (token: string) => ({ ...(token !== '' && { authorization: `Bearer ${token}` }) });
  const table: [token: string, view: number, metrics: number, kick: number, audit: number][] = [
    ['', 401, 401, 401, 401],
    ['scrapes', 403, 200, 403, 403],
    ['looks', 200, 403, 403, 403],
    ['acts', 200, 403, 200, 200],
    ['wrong', 401, 401, 401, 401],
  ];
  for (const [token, ...expected] of table) {
    const headers = as(token);
    const replies = [
      await port.request('/api/streams', { headers }),
      await port.request('/metrics', { headers }),
      await port.do({ do: 'kick', session: 99 }, headers),
      await port.request('/api/audit', { headers }),
    ];
    assert.deepEqual(
      replies.map(({ status }) => status),
      expected,
      token,
    );
  }
  const log = (
    await port.request('/api/audit?where=action == "kick"'.replaceAll(' ', '%20'), { headers: as('acts') })
  ).json<{
    items: { name: string; result: string }[];
  }>();
  assert.deepEqual(
    log.items.map(({ name, result }) => [name, result]),
    [
      ['night shift', 'ok'],
      ['wall screen', 'FORBIDDEN'],
      ['prometheus', 'FORBIDDEN'],
      ['127.0.0.1', 'UNAUTHENTICATED'],
    ],
  );
  assert.match(
    (await port.request('/metrics', { headers: as('scrapes') })).text,
    /^trunkline_audited_total\{result="FORBIDDEN"\} \d/m,
  );
});
