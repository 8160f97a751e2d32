import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { adminHeaders } from '../../../support/admin-token.js';
import { SSE } from '../../../support/event-reader.js';
import { RawHttp, requestText } from '../../../support/raw-http.js';
import { NEXT_MONTH } from '../../../support/shared-secret.js';
import { namedToken, SigningKey, trusting } from '../../access/secured-daemon.js';
import { failure, Site } from './site.js';

const PAGE = 'https://app.example.com';
const params = { properties: { account: { type: 'string' }, depth: { type: 'integer' } }, required: ['account'] };
const services = [
  { code: 1, name: 'trades', keep: { ring: 10 } },
  { code: 2, name: 'hidden' },
  { code: 3, name: 'my account', params },
  { code: 21, name: 'orders', kind: 'queue', storage: 'memory' },
];
const roles = {
  feed: { provide: 'all', subscribe: 'all', publish: 'all' },
  viewer: { subscribe: [1, 3], filter: 'tag == "open"', restrict: { 3: 'params.account == claims.sub' } },
};
const key = new SigningKey();
const bearer = (token: string) => ({ authorization: `Bearer ${token}` });
const viewer = bearer('viewer');

function startSecured(t: TestContext): Promise<Site> {
  const access = {
    roles,
    tokens: [namedToken('feed'), namedToken('viewer')],
    jwt: { ...trusting(t, key), roles: Object.keys(roles) },
  };
  return Site.start(t, services, { access });
}

test('roles apply, refusals are audited, and a forbidden name looks like an unknown one', async (t) => {
  const site = await startSecured(t);
  assert.equal(failure(await site.get('/services/1/stream', SSE)), '401 UNAUTHENTICATED');
  assert.equal(failure(await site.get('/services/1/value', { cookie: 'token=viewer' })), '401 UNAUTHENTICATED');
  assert.equal(failure(await site.post('/queues/orders', '1', undefined, viewer)), '403 FORBIDDEN');
  assert.equal(failure(await site.get('/services/3/value?params.account=ada', viewer)), '403 FORBIDDEN');
  await (await site.open('/services/my%20account/stream?params.account=viewer', viewer)).received('live');
  const [known, unknown] = [
    await site.get('/services/hidden/value', viewer),
    await site.get('/services/absent/value', viewer),
  ];
  assert.deepEqual([known.status, known.text.replace('hidden', 'absent')], [403, unknown.text]);
  const audited = site.local.dispatcher.core.audit
    .newest()
    .map(({ name, action, target }) => `${name} ${action} ${target}`);
  for (const entry of ['viewer publish 21', 'viewer subscribe 2']) assert.ok(audited.includes(entry), entry);
});

test('the filter of a role applies to stream, value and request', async (t) => {
  const site = await startSecured(t);
  const reader = await site.open('/services/trades/stream?filter=true', { ...SSE, ...viewer });
  const source = await site.source();
  source.respond('shown', { tag: 'open' });
  source.respond('secret');
  await site.arrived(1, 2);
  assert.equal((await site.get('/services/trades/value', viewer)).text, 'shown');
  const request = site.post('/services/trades/request', '1', undefined, viewer);
  (await site.source(1)).respond('secret', { final: true });
  assert.equal((await request).status, 204);
  source.end();
  assert.deepEqual((await reader.closed()).messages, ['shown']);
});

test('a stream ends with its token, and resumes with a new one', async (t) => {
  const site = await startSecured(t);
  const token = (exp: number) => ({ ...SSE, ...bearer(key.sign({ sub: 'ada', role: 'feed', exp })) });
  const reader = await (await site.open('/services/1/stream', token(Date.now() / 1000 + 2))).closed();
  assert.deepEqual(reader.named('status').at(-1), {
    state: 'disconnected',
    reason: 'the token has expired',
    code: 'UNAUTHENTICATED',
  });
  (await site.source()).respond('meanwhile');
  await (await site.open(`/services/1/stream?after=${reader.lastId}`, token(NEXT_MONTH))).received('meanwhile');
});

test('other sites can neither navigate nor post to the paths, and listed origins get CORS headers', async (t) => {
  const site = await Site.start(t, services, { http: { address: '127.0.0.1:0', origins: [PAGE] } });
  const link = { 'sec-fetch-site': 'cross-site', 'sec-fetch-mode': 'navigate' };
  assert.equal((await site.get('/api/status', link)).status, 200);
  for (const headers of [link, { origin: 'https://other.example' }, { 'x-forwarded-for': '198.51.100.1' }]) {
    const refused = await site.get('/services/1/value', headers);
    assert.deepEqual([refused.status, refused.headers['access-control-allow-origin']], [403, undefined]);
  }
  assert.equal(site.upstream.length, 0);
  const page = { origin: PAGE, 'sec-fetch-site': 'cross-site', 'sec-fetch-mode': 'cors' };
  const asking = { ...page, 'access-control-request-headers': 'content-type,hx-request' };
  const requests = [requestText('OPTIONS /queues/orders', asking), requestText('POST /queues/orders', page, '1')];
  const raw = new RawHttp(t, Number(new URL(site.url).port), requests.join(''));
  assert.deepEqual(await raw.statuses(2), [204, 201]);
  assert.match(raw.received, /allow-headers: content-type,hx-request/);
  assert.equal(raw.received.split(`access-control-allow-origin: ${PAGE}`).length, 3);
  for (const path of ['/services/1/stream', '/services/99/stream']) {
    assert.equal((await site.open(path, page)).response.headers['access-control-allow-origin'], PAGE);
  }
});

test('only a listed origin may send credentials and headers of its own choice', async (t) => {
  const http = { address: '127.0.0.1:0', origins: [PAGE], hosts: ['bus.example'] };
  const site = await Site.start(t, services, { http });
  const ask = async (origin: string, method: string, path = '/services/99/value') => {
    const asked = { origin, 'access-control-request-headers': 'x-trace' };
    const { status, headers } = await fetch(site.url + path, { method, headers: asked });
    const allowed = ['origin', 'credentials', 'headers'].map((name) => headers.get(`access-control-allow-${name}`));
    return [status, ...allowed.map((value) => value?.split(', ')[0]), headers.get('vary')];
  };
  const [vary, preflightVary] = ['origin, accept', 'origin, access-control-request-headers'];
  assert.deepEqual(await ask(PAGE, 'OPTIONS'), [204, PAGE, 'true', 'x-trace', preflightVary]);
  assert.deepEqual(await ask(PAGE, 'GET'), [404, PAGE, 'true', undefined, vary]);
  const neighbour = 'https://bus.example:8443';
  assert.deepEqual(await ask(neighbour, 'OPTIONS'), [204, neighbour, undefined, 'authorization', preflightVary]);
  assert.deepEqual(await ask(neighbour, 'GET'), [404, neighbour, undefined, undefined, vary]);
  for (const origin of ['https://other.example', 'null', '*']) {
    assert.deepEqual(await ask(origin, 'GET'), [403, undefined, undefined, undefined, vary]);
  }
  assert.equal((await ask(PAGE, 'GET', '/trunkline.js'))[2], undefined);
  const page = { origin: PAGE, 'sec-fetch-site': 'cross-site' };
  const head = new RawHttp(
    t,
    Number(new URL(site.url).port),
    requestText('HEAD /api/status', { ...page, ...adminHeaders(site.url) }),
  );
  assert.deepEqual(await head.statuses(), [200]);
});

test('the OpenAPI document has the params of the services that the caller may use', async (t) => {
  const site = await startSecured(t);
  const pathsFor = async (headers: Record<string, string>) => {
    const { text } = await site.get('/openapi.json', headers);
    const { paths, components } = JSON.parse(text);
    for (const [, kind, name] of text.matchAll(/"#\/components\/(\w+)\/(\w+)"/g))
      assert.ok(components[kind!][name!], name);
    return paths;
  };
  const targets = (paths: object) => [
    ...new Set(Object.keys(paths).map((path) => /^\/(?:services|queues)\/([^/]+)/.exec(path)?.[1])),
  ];
  assert.deepEqual(targets(await pathsFor({})), ['{service}', '{queue}', undefined]);
  assert.ok('/queues/orders' in (await pathsFor(bearer('feed'))));
  const paths = await pathsFor(viewer);
  assert.deepEqual(targets(paths), ['{service}', '{queue}', 'trades', 'my%20account', undefined]);
  assert.deepEqual(paths['/services/my%20account/value'].get.parameters.slice(0, 2), [
    { name: 'params.account', in: 'query', required: true, schema: { type: 'string' } },
    { name: 'params.depth', in: 'query', required: false, schema: { type: 'integer' } },
  ]);
  assert.deepEqual(paths['/services/my%20account/request'].post.requestBody.content['application/json'].schema, params);
});
