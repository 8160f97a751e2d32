import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import { ADMIN_TOKEN } from '../../support/memory-dispatcher.js';
import { MemoryHttpDispatcher } from '../../support/memory-http-dispatcher.js';
import { RawHttp, requestText, statusOf, WEB_SOCKET_HEADERS } from '../../support/raw-http.js';
import { until } from '../../support/wait.js';

const services = [{ code: 100 }];
const ADMIN = { authorization: `Bearer ${ADMIN_TOKEN}` };
const liveView = requestText('GET /api/status?every=1s', ADMIN);
const healthCheck = requestText('GET /healthz');

test('health checks accept any Host header, no Host header and OPTIONS', async (t) => {
  const { port } = await MemoryHttpDispatcher.open(t, services);
  for (const path of ['/healthz', '/readyz']) {
    for (const text of [
      `GET ${path} HTTP/1.0\r\n\r\n`,
      `OPTIONS ${path} HTTP/1.0\r\n\r\n`,
      `GET ${path} HTTP/1.1\r\n\r\n`,
      requestText(`HEAD ${path}?probe=1`, { host: 'trunkline:7480' }),
    ]) {
      assert.equal(await statusOf(t, port, text), 200, text);
    }
  }
  assert.equal(await statusOf(t, port, 'GET /api/status HTTP/1.1\r\n\r\n'), 421);
  assert.equal(await statusOf(t, port, requestText('DELETE /healthz')), 405);
});

test('WebSocket connections do not count against the limits for HTTP connections', async (t) => {
  const { port } = await MemoryHttpDispatcher.open(t, services, {}, {}, { connections: 2, sockets: 3 });
  const pages: RawHttp[] = [];
  for (let count = 0; count < 8; count++) {
    pages.push(new RawHttp(t, port, requestText('GET /trunkline', WEB_SOCKET_HEADERS)));
    assert.deepEqual(await pages[count]!.statuses(), [101]);
  }
  assert.equal(await statusOf(t, port, requestText('GET /api/status', ADMIN)), 200);
  assert.ok(pages.every(({ socket }) => !socket.closed));
});

test('health checks and metrics answer while live views and silent connections fill the port', async (t) => {
  const { port } = await MemoryHttpDispatcher.open(t, services, {}, {}, { connections: 3, sockets: 8 });
  const views = Array.from({ length: 3 }, () => new RawHttp(t, port, liveView));
  for (const view of views) assert.deepEqual(await view.statuses(), [200]);
  const silent = Array.from({ length: 20 }, () => new RawHttp(t, port, 'GET /'));
  await until(() => silent.filter(({ socket }) => socket.closed).length >= 15, 'the oldest connections are closed');
  assert.equal(await statusOf(t, port, liveView), 503);
  for (const path of ['/healthz', '/readyz', '/metrics']) {
    assert.equal(await statusOf(t, port, requestText(`GET ${path}`, ADMIN)), 200, path);
  }
  assert.ok(views.every(({ socket }) => !socket.closed));
  views[0]!.socket.destroy();
  await until(
    async () => (await statusOf(t, port, requestText('GET /api/status', ADMIN))) === 200,
    'a request fits again',
  );
});

test('idle keep-alive connections stay open beyond the limits on requests and sockets', async (t) => {
  const { port } = await MemoryHttpDispatcher.open(t, services, {}, {}, { connections: 2, sockets: 3 });
  const clients: RawHttp[] = [];
  for (let count = 0; count < 8; count++) {
    clients.push(new RawHttp(t, port, healthCheck));
    await clients[count]!.statuses();
  }
  for (const client of clients) {
    client.socket.write(healthCheck);
    assert.deepEqual(await client.statuses(2), [200, 200]);
  }
});

test('at the limit on keep-alive connections, a response announces that it closes its connection', async (t) => {
  const { port } = await MemoryHttpDispatcher.open(t, services, {}, {}, { keepAliveConnections: 1 });
  const ask = async (text: string) => {
    const client = new RawHttp(t, port, text);
    assert.deepEqual(await client.statuses(), [200]);
    return { client, connection: /^connection: (.*)\r$/im.exec(client.received)![1] };
  };
  const [view, kept, further] = [await ask(liveView), await ask(healthCheck), await ask(healthCheck)];
  assert.deepEqual([view.connection, kept.connection, further.connection], ['keep-alive', 'keep-alive', 'close']);
  await until(() => further.client.socket.closed, 'the further connection is closed');
  assert.equal((await ask(liveView)).connection, 'keep-alive');
  kept.client.socket.end(healthCheck);
  assert.deepEqual(await kept.client.statuses(2), [200, 200]);
  await until(async () => (await ask(healthCheck)).connection === 'keep-alive', 'the place is free again');
});

test('metrics answer when other requests have used up the rate limit of the address', async (t) => {
  const http = await MemoryHttpDispatcher.open(t, services, { limits: { requestsPerSecond: 1 } });
  await until(async () => (await http.request('/api/status')).status === 429, 'the rate limit is reached');
  assert.equal((await http.request('/metrics')).status, 200);
});

test('an offer to upgrade to HTTP/2 is ignored, also with a body and on a reused connection', async (t) => {
  const { port } = await MemoryHttpDispatcher.open(t, services);
  const offer = { connection: 'Upgrade, HTTP2-Settings', upgrade: 'h2c', 'http2-settings': 'AAMAAABkAAQCAAAAAAIAAAAA' };
  const action = requestText('POST /api/do', { ...ADMIN, ...offer }, '{"do":"kick","session":9}');
  const client = new RawHttp(t, port, requestText('GET /metrics', { ...ADMIN, ...offer }));
  await client.statuses(1);
  client.socket.write(action);
  await client.statuses(2);
  client.socket.write(
    requestText('POST /api/do', { ...ADMIN, ...offer, expect: '100-continue' }, 'x'.repeat(25)).slice(0, -25),
  );
  await client.statuses(3);
  client.socket.write(action.slice(-25));
  assert.deepEqual(await client.statuses(4), [200, 200, 100, 200]);
});

test('pipelined requests are answered in order', async (t) => {
  const { port } = await MemoryHttpDispatcher.open(t, services);
  const round = [
    requestText('GET /metrics', ADMIN),
    requestText('GET /nowhere'),
    requestText('POST /api/do', ADMIN, '{"do":"kick","session":9}'),
    requestText('GET /healthz', { expect: 'nothing' }),
    requestText('GET /healthz'),
  ];
  const client = new RawHttp(t, port, round.join('').repeat(40));
  assert.deepEqual(await client.statuses(200), Array(40).fill([200, 404, 200, 417, 200]).flat());
});

test('a long pipeline does not block the event loop until its end', async (t) => {
  const { port } = await MemoryHttpDispatcher.open(t, services);
  const client = new RawHttp(t, port, `${requestText('HEAD /healthz').repeat(79)}${requestText('HEAD /nowhere')}`);
  await once(client.socket, 'data');
  assert.doesNotMatch(client.received, / 404 /);
  assert.equal((await client.statuses(80)).at(-1), 404);
});

test('requests that are pipelined behind a live view hold no memory after the client disconnects', async (t) => {
  const limits = { unsentBytes: 1024 * 1024, pipelinedBytes: 1024 * 1024 };
  const http = await MemoryHttpDispatcher.open(t, services, {}, {}, limits);
  await http.request('/trunkline.js');
  for (let round = 0; round < 4; round++) {
    const client = new RawHttp(t, http.port, liveView + requestText('GET /trunkline.js').repeat(150) + liveView);
    assert.deepEqual(await client.statuses(), [200]);
    client.socket.destroy();
    assert.equal((await http.request('/trunkline.js')).status, 200);
  }
  const endless = new RawHttp(t, http.port, liveView + requestText('GET /healthz').repeat(1000));
  await until(() => endless.socket.closed, 'the connection with too many pipelined requests is closed');
});

test('a live view tells nginx not to buffer the response', async (t) => {
  const client = new RawHttp(t, (await MemoryHttpDispatcher.open(t, services)).port, liveView);
  await client.statuses();
  assert.match(client.received, /^x-accel-buffering: no\r$/m);
});

test('accepts request headers that hold a token of 16 KB as an HTTP Basic password', async (t) => {
  const http = await MemoryHttpDispatcher.open(t, services);
  const headers = { authorization: `Basic ${btoa(`user:${'t'.repeat(16 * 1024)}`)}`, cookie: 'c'.repeat(8000) };
  assert.equal((await http.request('/openapi.json', { headers })).status, 200);
});
