import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type TestContext, test } from 'node:test';
import { adminHeaders } from '../../../support/admin-token.js';
import { SSE } from '../../../support/event-reader.js';
import { RawHttp, requestText } from '../../../support/raw-http.js';
import { until } from '../../../support/wait.js';
import { Site } from './site.js';

const raw = (t: TestContext, site: Site, text: string) => new RawHttp(t, Number(new URL(site.url).port), text);
const OLD_REQUEST = requestText('GET /services/1/stream', SSE).replace('HTTP/1.1', 'HTTP/1.0');
/** HTTP/1.0 requests count as proxied, so they need a role. */
const anonymous = { access: { roles: { all: { subscribe: 'all', provide: 'all' } }, anonymous: 'all' } };

test('every block of Server-Sent Events has data, also around keep-alives, positions and refusals', async (t) => {
  const site = await Site.start(t, [{ code: 1 }], { session: { maxSessions: 2 } });
  await site.limit({ keepAliveMs: 20 });
  const reader = await (await site.open('/services/1/stream?filter=body==1')).received('\n:\n');
  const refused = await site.get('/services/1/stream', SSE);
  const source = await site.source();
  source.respond(2);
  await until(() => reader.lastId.split('.')[1] === '1', 'the position moves past the filtered response');
  source.end();
  await reader.closed();
  assert.match(refused.text, /LIMIT_EXCEEDED/);
  for (const block of (reader.text + refused.text).split('\n\n').slice(0, -1)) assert.match(block, /^data: /m);
  assert.deepEqual(reader.named('position'), [{ sequence: 1 }]);
});

test('a stream that ends is a complete response, after which the connection can be reused', async (t) => {
  const site = await Site.start(t, [{ code: 1 }]);
  const client = raw(t, site, requestText('GET /services/1/stream?filter=body!=2') + requestText('GET /healthz'));
  const source = await site.source();
  const filtered = await (await site.open('/services/1/stream?filter=body!=2')).received('snapshot');
  source.respond(2);
  // NDJSON has no line for a position, and an empty chunk would end the response.
  await filtered.received('event: position');
  source.respond(['é']);
  source.end();
  assert.deepEqual(await client.statuses(2), [200, 200]);
  assert.equal(client.received.split('\r\n0\r\n\r\n').length, 2);
  assert.match(client.received, /"event":"end".*\n\r\n0\r\n\r\nHTTP\/1\.1 200 /);
  assert.deepEqual([(await filtered.closed()).response.complete, filtered.messages], [true, ['["é"]']]);
});

test('an HTTP/1.0 client receives the same events without chunks', async (t) => {
  const site = await Site.start(t, [{ code: 1 }], anonymous, '');
  const old = raw(t, site, OLD_REQUEST);
  const current = await (await site.open('/services/1/stream')).received('snapshot');
  await until(() => old.received.includes('snapshot'), 'the stream has started');
  const source = await site.source();
  for (const body of ['é', 'x'.repeat(200_000), 'last']) source.respond(body);
  source.end();
  await Promise.all([current.closed(), once(old.socket, 'end')]);
  const [head, body] = Buffer.from(old.received, 'latin1').toString().split('\r\n\r\n');
  assert.doesNotMatch(head!, /transfer-encoding/i);
  assert.equal(body, current.text);
});

test('a stream that is cut for not reading does not look complete', async (t) => {
  const site = await Site.start(t, [{ code: 1 }]);
  await site.limit({ takeMs: 100 });
  const reader = await (await site.open('/services/1/stream')).received('snapshot');
  reader.response.pause();
  (await site.source()).respond('x'.repeat(15_000_000));
  await until(() => site.sessions.length === 0, 'the reader is disconnected', 30_000);
  reader.response.resume();
  assert.equal((await reader.closed()).response.complete, false);
  assert.equal(site.local.dispatcher.core.memory.outboxes.bytes, 0);
});

test('HEAD gets the status and headers of GET on every path, and opens no stream', async (t) => {
  const params = { properties: { depth: { type: 'integer' } } };
  const site = await Site.start(t, [{ code: 1, keep: 'last', params }]);
  const statuses = {
    '/services/1/stream': 200,
    '/services/1/stream?filter=body==1': 200,
    '/services/1/stream?after=end': 204,
    '/services/1/stream?filter=tag%3E1': 400,
    '/services/1/stream?params.depth=deep': 400,
    '/services/1/stream?return=other': 400,
    '/services/99/stream': 404,
    '/services/1/request': 405,
    '/api/do': 405,
    '/api/sessions?every=1s': 200,
    '/metrics': 200,
    '/openapi.json': 200,
    '/console/': 200,
    '/': 200,
  };
  // The requests share a connection, so each is answered only after the previous response has ended.
  const paths = [...Object.keys(statuses), '/healthz'];
  const client = raw(
    t,
    site,
    paths.map((path) => requestText(`HEAD ${path}`, { ...SSE, ...adminHeaders(site.url) })).join(''),
  );
  assert.deepEqual(await client.statuses(paths.length), [...Object.values(statuses), 200]);
  assert.match(client.received, /^(HTTP\/1\.1 (.+\r\n)+\r\n)+$/);
  assert.match(client.received.split('\r\n\r\n')[0]!, /content-type: text\/event-stream/);
  await until(() => site.sessions.length === 0, 'no session is left');
  assert.deepEqual([site.upstream.length, site.local.dispatcher.core.filters.size], [0, 0]);

  const value = fetch(`${site.url}/services/1/value`, { method: 'HEAD' });
  (await site.source()).respond({ price: 1 });
  const { status, headers } = await value;
  assert.deepEqual([status, headers.get('content-length'), headers.get('trunkline-status')], [200, '11', 'live']);
  assert.equal((await site.post('/services/1/value', '1')).headers.get('allow'), 'GET, HEAD, OPTIONS');
});
