// Responses that are cut short, oddly encoded or lost with their connection, over real sockets.
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { brotliCompressSync, deflateSync, gzipSync } from 'node:zlib';
import { temporaryFolder } from '../support/cli-daemon.js';
import { until } from '../support/wait.js';
import { figuresOf, observe, POLL_INTERVAL, startApi, startSources } from './harness.js';

type Answer = (request: IncomingMessage, response: ServerResponse) => unknown;

const LINES = Array.from({ length: 2000 }, (_, id) => createHash('sha256').update(String(id)).digest('hex')).join('\n');
const COUNTS_LINES = "export default () => ({ decode: (bytes) => String(Buffer.from(bytes)).split('\\n').length });";
const dataRule = Object.fromEntries([
  ['status', 503],
  ['then', 'data'],
]);

async function poll(t: TestContext, answer: Answer, source: object = {}, service: object = { every: POLL_INTERVAL }) {
  const api = await startApi(t, answer);
  const sources = { api: { http: api.url, budget: '100/1s', ...source } };
  const { local, client } = await startSources(t, sources, [
    { code: 1, retry: 'once' in service ? false : undefined, source: { name: 'api', path: '/', ...service } },
    { code: 2, source: { name: 'api', path: '/other', every: '1h' } },
  ]);
  const seen = observe(client, 1);
  const outcome = async () => {
    await until(() => seen.texts.length + seen.reasons.length > 0 || seen.end !== undefined, 'a value or a failure');
    return seen.texts[0] ?? seen.reasons[0] ?? seen.end!;
  };
  return { api, local, client, seen, outcome };
}

function moduleOf(t: TestContext, code: string): string {
  const path = join(temporaryFolder(t), 'module.mjs');
  writeFileSync(path, code);
  return path;
}

const sends =
  (body: Uint8Array | string, headers: Record<string, string> = {}, status = 200): Answer =>
  (_, response) =>
    response.writeHead(status, headers).end(body);

for (const [encoding, compress] of [
  ['gzip', gzipSync],
  ['deflate', deflateSync],
  ['br', brotliCompressSync],
] as const) {
  test(`a body in ${encoding} is read, and is a failure if it is truncated`, async (t) => {
    let body: Uint8Array = compress(LINES);
    const source = { module: moduleOf(t, COUNTS_LINES) };
    const headers = { 'content-encoding': encoding };
    const { api, seen } = await poll(t, (...given) => sends(body, headers)(...given), source);
    await until(() => api.requests.length > 1, 'a second poll');
    assert.equal(api.requests[0]!.socket, api.requests[1]!.socket, 'the connection is reused');
    body = body.subarray(0, body.length >> 1);
    await until(() => seen.reasons.length > 0, 'a failure');
    assert.deepEqual(seen.texts, ['2000']);
    assert.match(seen.reasons[0]!, /^api: the compressed body of the response is truncated/);
  });
}

test('a server that omits the trailer is read once the source sets the header that the reason names', async (t) => {
  const answer: Answer = (request, response) =>
    request.headers['accept-encoding'] === 'identity'
      ? response.end('1')
      : sends(gzipSync('1').subarray(0, -8), { 'content-encoding': 'gzip' })(request, response);
  assert.match(await (await poll(t, answer)).outcome(), /truncated; .* "accept-encoding" to "identity" in "headers"$/);
  assert.equal(await (await poll(t, answer, { headers: { 'Accept-Encoding': 'identity' } })).outcome(), '1');
});

test('a response without content may name an encoding', async (t) => {
  const gzip = { 'content-encoding': 'gzip' };
  assert.equal(await (await poll(t, sends('', gzip, 204))).outcome(), 'null');
  assert.match(await (await poll(t, sends('', { ...gzip, 'content-length': '0' }))).outcome(), /200 without a body$/);
});

test('the error for "truncatedBody" says to delete it', async (t) => {
  await assert.rejects(poll(t, sends('1'), { truncatedBody: 'stale' }), /has been removed: .* delete this line/);
});

test('a module decodes the body of an error that is data', async (t) => {
  const { outcome } = await poll(t, sends('a\nb', {}, 503), { module: moduleOf(t, COUNTS_LINES), errors: [dataRule] });
  assert.equal(await outcome(), '2');
});

test('failures name an interrupted error body, a wrong encoding and oversized headers', async (t) => {
  const interrupted: Answer = (_, response) =>
    response.writeHead(503, { 'content-length': '10' }).write('12', () => response.destroy());
  for (const [answer, expected] of [
    [interrupted, /answered 503, but its body was interrupted/],
    [sends('plain', { 'content-encoding': 'gzip' }), /not in the content encoding that it states$/],
    [sends('<html>plain</html>', { 'content-encoding': 'br' }), /not in the content encoding that it states$/],
    [sends('1', { 'x-large': 'x'.repeat(300_000) }), /headers of the response exceed 262144 bytes$/],
    [sends('1', { 'x-large': 'x'.repeat(200_000) }), /^1$/],
  ] as const) {
    assert.match(await (await poll(t, answer, { errors: [dataRule] })).outcome(), expected);
  }
});

test('a redirect to a path in UTF-8 is followed', async (t) => {
  const location = Buffer.from('/café').toString('latin1');
  const { outcome } = await poll(t, ({ url }, response) =>
    url === '/' ? response.writeHead(302, { location }).end() : response.end(JSON.stringify(url)),
  );
  assert.equal(await outcome(), '"/caf%C3%A9"');
});

/** Answers the first request of each connection, and closes the connection at the second. */
function closesAtReuse(reply = ''): Answer {
  const used = new WeakSet<Socket>();
  let count = 0;
  return ({ socket }, response) => {
    if (used.has(socket)) socket.end(reply);
    else response.end(String(++count));
    used.add(socket);
  };
}

test('a GET whose reused connection closes is repeated, and both requests count', async (t) => {
  const { api, client, seen } = await poll(t, closesAtReuse(), { budget: '100/1d', burst: 100 }, { every: '1h' });
  await until(() => seen.texts.length === 1, 'the first value');
  const other = observe(client, 2);
  await until(() => other.texts.length === 1, 'the second value');
  assert.deepEqual([other.reasons, api.requests.length], [[], 3]);
  await until(async () => (await figuresOf(client))[0]!.budgetLeft === 97, 'the budget has paid for each');
});

for (const [what, answer, service] of [
  ['a POST', closesAtReuse(), { post: {} }],
  ['a request with a partial response', closesAtReuse('HTTP/1.1 2'), {}],
] as const) {
  test(`${what} is not repeated when its reused connection closes`, async (t) => {
    const { seen } = await poll(t, answer, {}, { every: POLL_INTERVAL, ...service });
    await until(() => seen.reasons.length > 0, 'a failure');
    assert.deepEqual([seen.texts, seen.reasons[0]], [['1'], 'api: no response (ECONNRESET)']);
  });
}

test('a request with once is not repeated when its reused connection closes', async (t) => {
  const { api, client, outcome, seen } = await poll(t, closesAtReuse(), {}, { once: true });
  assert.equal(await outcome(), '1');
  await until(() => seen.end !== undefined, 'the end');
  await assert.rejects(client.request(1), /ECONNRESET/);
  assert.equal(api.requests.length, 2);
});

test('a GET is repeated only once, and not on a new connection', async (t) => {
  const { api, seen } = await poll(
    t,
    ({ socket }, response) => (api.requests.length === 1 ? response.end('1') : socket.end()),
    {},
    { every: '1s' },
  );
  await until(() => seen.reasons.length > 0, 'a failure');
  assert.equal(api.requests.length, 3);
});

test('"empty" does not take an interrupted response that an earlier rule may be meant for', async (t) => {
  const ruleOf = (conditions: object, action: string) =>
    Object.fromEntries([...Object.entries(conditions), ['then', action]]);
  const [moving, gone] = [
    ruleOf({ status: 404, when: { '/code': 'MOVING' } }, 'retry'),
    ruleOf({ status: 404 }, 'empty'),
  ];
  const interrupts: Answer = (_, response) =>
    response.writeHead(404, { 'content-length': '100' }).write('{"code":', () => response.destroy());
  assert.match(await (await poll(t, interrupts, { errors: [moving, gone] })).outcome(), /its body was interrupted/);
  assert.equal(await (await poll(t, interrupts, { errors: [gone, moving] })).outcome(), 'null');
});
