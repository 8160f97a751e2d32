import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { type TestContext, test } from 'node:test';
import { read } from '../../../docs/repository.js';
import { temporaryFolder } from '../../../support/cli-daemon.js';
import { SSE } from '../../../support/event-reader.js';
import { startNginx } from '../../../support/nginx.js';
import { freePort } from '../../../support/process-system.js';
import { requires } from '../../../support/requirements.js';
import { SECRET, signWithSecret } from '../../../support/shared-secret.js';
import { namedToken } from '../../access/secured-daemon.js';
import { failure, Site } from './site.js';

const LISTED = 'https://shop.example.com';
const STREAM = '/services/inbox/stream?params.user=ada';
const VALUE = '/services/inbox/value?params.user=ada';
const token = signWithSecret({ sub: 'ada' });
const cookie = `trunkline=${token}`;

/** Starts the example's configuration, with a provider that has sent Ada one message. */
async function start(t: TestContext): Promise<Site> {
  const { services, http, access, trustedProxies } = JSON.parse(read('examples/login/trunkline.json'));
  const site = await Site.start(t, services, {
    trustedProxies,
    http: { ...http, address: '127.0.0.1:0', origins: [LISTED] },
    access: {
      roles: {
        ...access.roles,
        feed: { provide: 'all', subscribe: 'all', publish: 'all', admin: ['view', 'metrics'] },
      },
      tokens: [namedToken('feed')],
      jwt: { ...access.jwt, secret: SECRET, clockTolerance: '0s' },
    },
  });
  const reader = await site.open(STREAM, { ...SSE, cookie });
  (await site.source()).respond('hello');
  await reader.received('hello');
  return site;
}

test('the configured cookie carries a token', async (t) => {
  const site = await start(t);
  const status = async (headers: Record<string, string>, path = VALUE) => (await site.get(path, headers)).status;

  await t.test('among other cookies, quoted or percent-encoded, and the value is private', async () => {
    for (const text of [`a=b=c; my-trunkline=1; ${cookie}; z`, `trunkline="${token}"`, 'a=1;trunkline=f%65ed']) {
      const answer = await site.get(VALUE, { cookie: text });
      assert.deepEqual([answer.text, answer.headers['cache-control']], ['hello', 'private, no-cache']);
    }
    for (const text of [`my-${cookie}`, 'trunkline=', 'trunkline=%']) assert.equal(await status({ cookie: text }), 401);
  });

  await t.test('with its role, unless the request has a bearer token', async () => {
    assert.equal(await status({ cookie }, STREAM.replace('ada', 'bob')), 403);
    assert.equal(await status({ cookie, authorization: 'Bearer wrong' }), 401);
    assert.equal(await status({ cookie, authorization: 'Basic YTpi' }), 200);
  });

  await t.test('only from its own or a listed origin', async () => {
    for (const origin of [site.url, LISTED]) assert.equal(await status({ cookie, origin }), 200);
    assert.equal(await status({ cookie, origin: 'https://other.example' }), 403);
    assert.equal(await status({ cookie, 'sec-fetch-site': 'same-site' }), 403);
    assert.equal(await status({ cookie, host: 'app.example.com', origin: 'https://app.example.com:8443' }), 401);
  });

  await t.test('on no other path', async () => {
    const feed = { cookie: 'trunkline=feed' };
    for (const path of ['/api/status', '/metrics']) assert.equal(await status(feed, path), 401);
    for (const path of ['/services/inbox/request', '/services/inbox/publish', '/queues/2', '/api/do']) {
      assert.equal(failure(await site.post(path, '{}', undefined, feed)), '401 UNAUTHENTICATED');
    }
  });
});

test('nginx exchanges an opaque session for a token with auth_request', requires('linux', 'nginx'), async (t) => {
  const site = await start(t);
  const sessions = new Map([['session=4711', 'ada']]);
  let lifetime = 2;
  const application = createServer(({ headers }, response) => {
    const sub = sessions.get(headers.cookie ?? '');
    if (sub === undefined) response.writeHead(401).end();
    else
      response.writeHead(204, { 'trunkline-token': signWithSecret({ sub, exp: Date.now() / 1000 + lifetime }) }).end();
  }).listen(0, '127.0.0.1');
  t.after(() => application.close());
  await once(application, 'listening');
  const port = await freePort();
  const server = read('examples/login/nginx.conf')
    .replaceAll(':3000', `:${(application.address() as AddressInfo).port}`)
    .replace('http://127.0.0.1:7480', site.url);
  await startNginx(t, temporaryFolder(t), port, server);
  site.url = `http://127.0.0.1:${port}`;
  const session = { ...SSE, cookie: 'session=4711' };

  const expired = await (await site.open(STREAM, session)).closed();
  assert.deepEqual([expired.messages, expired.named('status').at(-1)?.reason], [['hello'], 'the token has expired']);
  lifetime = 300;
  (await site.source()).respond('meanwhile');
  const resumed = await site.open(STREAM, { ...session, 'last-event-id': expired.lastId });
  assert.deepEqual((await resumed.received('meanwhile')).messages, ['meanwhile']);

  assert.equal(failure(await site.get(STREAM.replace('ada', 'bob'), session)), '403 FORBIDDEN');
  assert.equal(failure(await site.get(STREAM, { ...session, origin: 'https://other.example' })), '403 FORBIDDEN');
  assert.equal((await site.post('/services/inbox/request', '{"user":"ada"}', undefined, session)).status, 403);
  for (const path of ['/trunkline-token', '/trunkline-token/']) {
    assert.equal((await site.get(path, session)).headers['trunkline-token'], undefined);
  }
  sessions.clear();
  assert.equal((await site.get(STREAM, session)).status, 401);
});
