import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, createServer, type Socket } from 'node:net';
import { type TestContext, test } from 'node:test';
import { silentLog } from '@trunkline/proto/internal';
import { actions, views } from '../../../../dispatcher/dist/admin/index.js';
import { HttpServer } from '../../../../dispatcher/dist/http/index.js';
import { ADMIN_TOKEN } from '../../support/memory-dispatcher.js';
import { MemoryHttpDispatcher } from '../../support/memory-http-dispatcher.js';
import { until } from '../../support/wait.js';
import { ask } from '../admin/operator.js';

const CODE = 100;

test('views return the same data over HTTP as through service code 0', async (context) => {
  const port = await MemoryHttpDispatcher.open(context, [{ code: CODE, name: '<b>"things"</b>' }]);
  const { core: made } = port;
  const [peer] = [await made.peer(), await made.peer()];
  for (let id = 1; id <= 30; id++) peer.request(CODE, id, { params: { id, text: 'é\n"<script>' } });
  await made.settle();
  const questions: [string, object][] = [
    ['/api/streams?sort=-params&limit=7', { show: 'streams', sort: '-params', limit: 7 }],
    ['/api/streams?where=params.contains(%2212%22)', { show: 'streams', where: 'params.contains("12")' }],
    ['/api/sessions', { show: 'sessions' }],
    ['/api/services', { show: 'services' }],
    ['/api/session?id=1&limit=2', { show: 'session', id: 1, limit: 2 }],
    [
      `/api/stream?code=${CODE}&params=${encodeURIComponent(JSON.stringify({ text: 'é\n"<script>', id: 3 }))}`,
      { show: 'stream', code: CODE, params: { id: 3, text: 'é\n"<script>' } },
    ],
    [`/api/sharing?code=${CODE}`, { show: 'sharing', code: CODE }],
  ];
  for (const [path, question] of questions) {
    const reply = await port.request(path);
    assert.equal(reply.status, 200, reply.text);
    const [report, known] = [reply.json<{ next?: string }>(), await ask<{ next?: string }>(made, question)];
    // Each query gets its own cursor, so `next` differs.
    assert.deepEqual({ ...report, next: undefined }, { ...known, next: undefined }, path);
  }
  const first = (await port.request('/api/streams?limit=20')).json<{ items: object[]; next: string }>();
  const second = (await port.request(`/api/streams?after=${first.next}`)).json<{ items: object[] }>();
  assert.deepEqual([first.items.length, second.items.length], [20, 10]);
});

test('rejects invalid requests with a status code and an explanation', async (context) => {
  const port = await MemoryHttpDispatcher.open(context, [{ code: CODE }]);
  const cases: [string, number, RegExp][] = [
    [
      '/api/streams?sotr=code',
      400,
      /unknown parameter sotr; streams accepts sort, where, find, rates, limit, after, every, node/,
    ],
    ['/api/streams?limit=5&limit=6', 400, /limit is given twice/],
    ['/api/streams?limit=many', 400, /limit must be an integer from 1 to 10000, not \\"many\\"/],
    ['/api/streams?where=code%20%3D%3D', 400, /FILTER_INVALID/],
    ['/api/stream?code=1&params={', 400, /params is not valid JSON/],
    ['/api/constructor', 404, /not found/],
    ['/api/toString', 404, /not found/],
    ['/constructor', 404, /not found/],
    ['//evil.example.com/%zz', 404, /not found/],
  ];
  for (const [path, status, text] of cases) {
    const reply = await port.request(path);
    assert.equal(reply.status, status, `${path}: ${reply.text}`);
    assert.match(reply.text, text);
  }
  assert.match((await port.do({ do: 'nonsense' })).text, /PARAMS_INVALID.*one of kick, reload/);
  assert.match((await port.do({ show: 'status' })).text, /PARAMS_INVALID/);
  const headers = { 'content-type': 'application/json' };
  assert.equal((await port.request('/api/do', { method: 'POST', headers, body: '{' })).status, 400);
  const long = await port.request('/api/do', { method: 'POST', headers, body: `"${'x'.repeat(100_000)}"` });
  assert.equal(long.status, 413);
  assert.equal((await port.request('/api/status', { method: 'DELETE' })).status, 405);
});

test('/readyz fails during shutdown while /healthz still succeeds', async (context) => {
  const port = await MemoryHttpDispatcher.open(context, [{ code: CODE }], { drain: '1s' });
  assert.equal((await port.request('/readyz')).text, 'ready\n');
  const stopping = port.core.dispatcher.stop();
  assert.deepEqual([(await port.request('/readyz')).status, (await port.request('/healthz')).status], [503, 200]);
  assert.equal((await port.request('/api/status')).status, 503);
  await port.core.advance(1000);
  await stopping;
});

test('a live view streams one JSON line per update until the client disconnects', async (context) => {
  const port = await MemoryHttpDispatcher.open(context, [{ code: CODE }]);
  const socket = connect(port.port, '127.0.0.1');
  context.after(() => socket.destroy());
  let text = '';
  socket.setEncoding('utf8').on('data', (part: string) => {
    text += part;
  });
  socket.write(
    `GET /api/services?every=1s HTTP/1.1\r\nHost: localhost:${port.port}\r\nAuthorization: Bearer ${ADMIN_TOKEN}\r\n\r\n`,
  );
  const lines = () => text.split('\n').filter((line) => line.startsWith('{"items"'));
  for (let count = 1; count <= 3; count++) {
    await until(() => lines().length >= count, `update ${count} arrives`);
    await port.core.advance(1000);
  }
  assert.equal((JSON.parse(lines()[0]!) as { total: number }).total, 1);
  const { timers } = port.core.dispatcher.core.context;
  assert.equal(timers.size, 1);
  socket.destroy();
  await until(() => timers.size === 0, 'the live view has stopped');
});

test('the OpenAPI document lists every view with its inputs, and every action', async (context) => {
  const port = await MemoryHttpDispatcher.open(context, [{ code: CODE }]);
  interface Document {
    openapi: string;
    paths: Record<string, { get?: { parameters: { name: string }[] }; post?: never }>;
  }
  const document = (await port.request('/openapi.json')).json<Document>();
  assert.equal(document.openapi, '3.1.0');
  for (const [name, { inputs }] of Object.entries(views)) {
    const names = document.paths[`/api/${name}`]?.get?.parameters.map((each) => each.name);
    assert.deepEqual(names, [...Object.keys(inputs), 'every', 'node'], name);
  }
  const text = JSON.stringify(document.paths['/api/do']);
  for (const name of Object.keys(actions)) assert.ok(text.includes(`{"const":"${name}"}`), name);
});

/** Opens a raw connection that sends `text` and does not read until it is resumed. */
function slowClient(context: TestContext, port: MemoryHttpDispatcher, text: string): Socket {
  const socket = connect(port.port, '127.0.0.1').on('error', () => {});
  context.after(() => socket.destroy());
  socket.pause().write(text.replace('HOST', `localhost:${port.port}\r\nAuthorization: Bearer ${ADMIN_TOKEN}`));
  return socket;
}

test('clients that do not read their responses hold limited memory and time out', async (context) => {
  const limits = { unsentBytes: 8 * 1024 * 1024, takeMs: 2000 };
  const port = await MemoryHttpDispatcher.open(context, [{ code: CODE }], {}, {}, limits);
  const peer = await port.core.peer();
  for (let id = 1; id <= 80; id++) peer.request(CODE, id, { params: { id, text: 'x'.repeat(60_000) } });
  await port.core.settle();
  // Several clients are needed, because the kernel buffers part of each response.
  for (let count = 0; count < 8; count++) slowClient(context, port, 'GET /api/streams HTTP/1.1\r\nHost: HOST\r\n\r\n');
  const status = async () => (await port.request('/api/streams')).status;
  await until(async () => (await status()) === 503, 'large responses are rejected');
  assert.equal((await port.request('/healthz')).status, 200, 'small responses still succeed');
  await until(async () => (await status()) === 200, 'the slow clients have timed out');
});

test('an incomplete request times out', async (context) => {
  const port = await MemoryHttpDispatcher.open(context, [{ code: CODE }], {}, {}, { requestMs: 300 });
  const json = 'Content-Type: application/json\r\nContent-Length: 100\r\n\r\n{';
  for (const text of [
    '',
    'GET /healthz HT',
    'GET /healthz HTTP/1.1\r\nHost: HOST\r\n',
    `POST /api/do HTTP/1.1\r\nHost: HOST\r\n${json}`,
  ]) {
    const socket = slowClient(context, port, text);
    await once(socket.resume(), 'close');
  }
  assert.equal((await port.request('/healthz')).status, 200);
});

test('idle keep-alive connections do not keep a new connection out', async (context) => {
  const port = await MemoryHttpDispatcher.open(context, [{ code: CODE }], {}, {}, { connections: 5 });
  for (let count = 0; count < 5; count++) {
    const socket = slowClient(context, port, 'GET /healthz HTTP/1.1\r\nHost: HOST\r\n\r\n');
    await once(socket.resume(), 'data');
  }
  const answered = () =>
    port.request('/healthz').then(
      ({ status }) => status === 200,
      () => false,
    );
  await until(answered, 'a new connection is served');
});

test('a port in use fails with its address, or falls back to a free port with ifTaken "anyPort"', async (context) => {
  const port = await MemoryHttpDispatcher.open(context, [{ code: CODE }]);
  const other = createServer().listen(0, '127.0.0.1');
  await once(other, 'listening');
  context.after(() => other.close());
  const address = `127.0.0.1:${(other.address() as { port: number }).port}`;
  const listen = (ifTaken: 'fail' | 'anyPort') =>
    HttpServer.listen({ address, hosts: [], origins: [], linger: 10_000, ifTaken }, port.core.dispatcher, silentLog);
  await assert.rejects(listen('fail'), {
    code: 'ADDRESS_IN_USE',
    message: `http://${address} is already in use`,
  });
  const second = await listen('anyPort');
  assert.match(second.address, /^http:\/\/127\.0\.0\.1:\d+$/);
  assert.notEqual(second.address, `http://${address}`);
  await second.close();
});

test('rate-limits requests per address, except health checks', async (t) => {
  const port = await MemoryHttpDispatcher.open(t, [{ code: 1 }], { limits: { requestsPerSecond: 1 } });
  const replies = [];
  for (let count = 0; count < 12; count++) replies.push(await port.request('/api/status'));
  assert.deepEqual(
    replies.map(({ status }) => status),
    [...Array(10).fill(200), 429, 429],
  );
  const { error } = replies[11]!.json<{ error: { code: string; retryable: boolean } }>();
  assert.deepEqual([error.code, error.retryable], ['LIMIT_EXCEEDED', true]);
  assert.equal((await port.request('/healthz')).status, 200);
  await port.core.advance(2000);
  assert.match((await port.request('/metrics')).text, /^trunkline_limited_total\{limit="requests"\} 2$/m);
});
