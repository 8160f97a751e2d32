import assert from 'node:assert/strict';
import { test } from 'node:test';
import { TrunklineError } from '@trunkline/proto';
import { RawHttp, requestText } from '../../../support/raw-http.js';
import { until } from '../../../support/wait.js';
import { failure, Site } from './site.js';

test('value returns the newest response, asks the provider once, and marks a stale value', async (t) => {
  const site = await Site.start(t, [{ code: 1, keep: { ring: 10 } }]);
  const first = site.get('/services/1/value');
  const source = await site.source();
  source.respond({ price: 1 }, { key: 'a' });
  const { text, headers } = await first;
  assert.deepEqual(
    [text, headers['content-type'], headers['trunkline-status']],
    ['{"price":1}', 'application/json', 'live'],
  );
  source.stale('rate limited');
  source.respond({ price: 2 }, { key: 'b' });
  source.stale('rate limited again');
  await until(async () => (await site.get('/api/streams')).text.includes('again'), 'the stream is stale');
  const stale = await site.get('/services/1/value');
  assert.deepEqual([stale.text, stale.headers['trunkline-status']], ['{"price":2}', 'stale']);
  const filtered = await site.get('/services/1/value?output=json&filter=key==%22a%22');
  assert.deepEqual([JSON.parse(filtered.text).key, site.upstream.length], ['a', 1]);
});

test('value of a service that retains nothing asks the provider each time', async (t) => {
  const site = await Site.start(t, [{ code: 20 }]);
  let asked = 0;
  site.provider.provide(20, (subscription) => void subscription.respond(++asked));
  for (const expected of ['1', '2']) {
    assert.equal((await site.get('/services/20/value')).text, expected);
    await until(() => site.sessions.length === 0, 'the session has closed');
  }
});

test('the content type of a provider is passed on only if it is valid, and never as active content', async (t) => {
  const site = await Site.start(t, [{ code: 20 }]);
  site.provider.provide(20, (subscription) => {
    const contentType = String(subscription.params);
    subscription.respond(contentType === 'bytes' ? Uint8Array.of(0xff) : '<p>', { contentType, final: true });
  });
  const types = {
    'text/html': 'text/html',
    'text/html\r\nset-cookie: a=b': 'text/plain; charset=utf-8',
    bytes: 'application/octet-stream',
  };
  for (const [given, expected] of Object.entries(types)) {
    const { headers } = await site.post('/services/20/request', JSON.stringify(given));
    assert.equal(headers.get('content-type'), expected);
    assert.match(headers.get('content-security-policy')!, /default-src 'none'/);
    assert.equal(headers.get('x-content-type-options'), 'nosniff');
  }
});

test('request returns the final response, and equal params share a cached call', async (t) => {
  const site = await Site.start(t, [{ code: 1, cache: '1m', deadline: '1m' }]);
  const answers = [
    site.post('/services/1/request', '\uFEFF{ "b": 1.0, "a": "x" }'),
    site.post('/services/1/request', '{"a":"x","b":1}', 'application/octet-stream'),
    site.post(`/services/1/request?params=${encodeURIComponent('{"a":"x","b":1}')}`, ''),
  ];
  await until(() => site.local.dispatcher.registry.service(1)!.subscribers === 3, 'all requests have joined');
  const source = await site.source();
  source.respond('progress');
  source.respond('done', { final: true });
  for (const answer of answers) assert.equal((await answer).text, 'done');
  assert.equal(site.upstream.length, 1);
});

test('each way in which a call ends has its status', async (t) => {
  const site = await Site.start(t, [{ code: 1 }, { code: '20-21' }]);
  site.provider.provide(20, (subscription) => {
    const { params } = subscription;
    if (params === 'throw') throw new Error('broken');
    if (params === 'full') throw new TrunklineError('LIMIT_EXCEEDED', 'already running 4 commands');
    if (params === 'refuse') subscription.refuse();
    if (params === 'last') subscription.respond('last');
    subscription.end();
  });
  const ask = (body: string, type?: string) => site.post('/services/20/request', body, type);
  assert.deepEqual([(await ask('"last"')).text, (await ask('"none"')).status], ['last', 204]);
  assert.equal(failure(await ask('"refuse"')), '422 REFUSED');
  assert.equal(failure(await ask('"full"')), '429 LIMIT_EXCEEDED');
  assert.equal(failure(await ask('"throw"')), '502 HANDLER_FAILED');
  assert.equal(failure(await ask('{')), '400 PARAMS_INVALID');
  assert.equal(failure(await ask(JSON.stringify('x'.repeat(70_000)))), '413 LIMIT_EXCEEDED');
  assert.equal(failure(await ask('a=1', 'application/x-www-form-urlencoded')), '415 OPTION_INVALID');
  assert.equal(failure(await site.post('/services/1/request?timeout=50ms', '1')), '504 TIMEOUT');
  await until(async () => (await site.source()).over, 'the provider is told to stop');
  const waiting = await site.open('/services/21/stream');
  await waiting.received('no provider');
  await until(
    async () => /no value .* no provider/.test((await site.get('/services/21/value?timeout=50ms')).text),
    '504',
  );
});

test('a connection serves further requests after a call, in order', async (t) => {
  const site = await Site.start(t, [{ code: 20 }]);
  site.provider.provide(20, (subscription) => void subscription.respond(subscription.params, { final: true }));
  const requests = ['"first"', '"second"'].map((body) => requestText('POST /services/20/request', {}, body));
  const raw = new RawHttp(t, Number(new URL(site.url).port), requests.join('') + requestText('GET /healthz'));
  assert.deepEqual(await raw.statuses(3), [200, 200, 200]);
  assert.match(raw.received, /first.*second/s);
});

test('request does not answer with an empty tombstone that follows a response', async (t) => {
  const site = await Site.start(t, [{ code: 1 }]);
  const answer = site.post('/services/1/request', '{}');
  const source = await site.source();
  source.respond('result', { key: 'a' });
  source.respond(undefined, { key: 'b', removed: true });
  source.end();
  assert.equal((await answer).text, 'result');
});

test('requests share an execution only if their Idempotency-Key is equal, or the service has a cache', async (t) => {
  const site = await Site.start(t, [{ code: 1 }, { code: 21, cache: '1m', deadline: '1h' }]);
  const ask = async (code: number, key: string) =>
    (await site.post(`/services/${code}/request`, '{}', 'application/json', { 'idempotency-key': key })).text;
  const answers = Promise.all(['a', '"a"', 'b'.repeat(1000), ''].map((key) => ask(1, key)));
  await until(() => site.local.dispatcher.registry.service(1)!.subscribers === 4, 'all callers wait');
  await site.source(2);
  for (const [index, call] of site.upstream.entries()) call.respond(index, { final: true });
  const [first, ...others] = await answers;
  assert.deepEqual([first, new Set(others).size, site.upstream.length], [others[0], 3, 3]);

  let calls = 0;
  const cached = Promise.all([ask(21, 'a'), ask(21, 'b')]);
  await until(() => site.local.dispatcher.registry.service(21)!.subscribers === 2, 'both callers wait');
  site.provider.provide(21, async () => ++calls);
  assert.deepEqual([...(await cached), await ask(21, 'c')], ['1', '1', '1']);
});

test('the outcome of a declared call is not kept for an HTTP caller, which cannot resend it', async (t) => {
  const site = await Site.start(t, [{ code: 20, serves: 'calls', deadline: '1m' }]);
  const kept = t.mock.method(site.local.dispatcher.registry.commands.outcomes, 'add');
  site.provider.provide(20, () => 'answer');
  const { status } = await site.post('/services/20/request', '{}', 'application/json', { 'idempotency-key': 'a' });
  assert.deepEqual([status, kept.mock.callCount()], [200, 0]);
});

test('a response that the provider cannot encode is status 502', async (t) => {
  const site = await Site.start(t, [{ code: 20 }, { code: 21 }]);
  site.provider.on('error', () => {});
  site.provider.provide(20, () => ({ averages: new Map([['a', 1]]) }));
  site.provider.provide(21, (subscription) => subscription.respond(1, { key: 'k'.repeat(100_000) }));
  assert.equal(failure(await site.post('/services/20/request', '')), '502 BODY_INVALID');
  assert.equal(failure(await site.get('/services/20/value')), '502 BODY_INVALID');
  assert.equal(failure(await site.post('/services/21/request', '')), '502 META_INVALID');
});

test('a timeout says so if the request was still queued for a busy provider', async (t) => {
  const site = await Site.start(t, [{ code: 20, requestWindow: 1 }]);
  let calls = 0;
  site.provider.provide(20, () => new Promise(() => calls++));
  (await site.client()).request(20, { params: 'first' }).catch(() => {});
  await until(() => calls === 1, 'the window is full');
  const { status, text } = await site.post('/services/20/request?timeout=200ms', '');
  assert.equal(status, 504);
  assert.match(text, /the request is queued, because the provider of service 20 has too many unanswered requests/);
});
