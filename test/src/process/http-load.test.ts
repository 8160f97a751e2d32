import assert from 'node:assert/strict';
import { test } from 'node:test';
import { adminHeaders } from '../support/admin-token.js';
import { RawHttp, requestText, statusOf, WEB_SOCKET_HEADERS } from '../support/raw-http.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { servePages, startWithFileLimit } from './http-load.js';

test('the HTTP port serves 300 pages over WebSocket', requires('sh'), (t) => servePages(t, 300));

test('the dispatcher starts with a limit of 120 open files', requires('sh', 'linux'), async (t) => {
  const { http } = await startWithFileLimit(t, 120);
  assert.equal((await fetch(new URL('/healthz', http))).status, 200);
});

test('health checks and metrics answer at the limit of open files', requires('sh', 'linux'), async (t) => {
  const fixtures = new URL('../../fixtures/tls/', import.meta.url).pathname;
  const tls = { address: 'localhost:0', certificateFile: `${fixtures}one.pem`, keyFile: `${fixtures}one.key` };
  const more = { amqp: { address: '127.0.0.1:0', tls }, dataDirectory: 'data' };
  const { daemon, logged, http } = await startWithFileLimit(t, 128, more);
  const portOf = (address: unknown) => Number(new URL(String(address)).port);
  const port = portOf(http);
  const page = requestText('GET /trunkline', WEB_SOCKET_HEADERS);
  const status = (path: string) =>
    statusOf(t, port, requestText(`GET ${path}`, { connection: 'close', ...adminHeaders(http) }));
  for (const address of [...(logged('amqp') as string[]), logged('address'), http]) {
    const silent = Array.from({ length: 150 }, () => new RawHttp(t, portOf(address), ''));
    await until(() => silent.filter(({ socket }) => socket.closed).length >= 70, `${address} is at the limit`);
    for (const path of ['/healthz', '/readyz', '/metrics', '/api/status', '/console/']) {
      assert.equal(await status(path), 200, `${path} with ${address} at the limit`);
    }
    assert.deepEqual([await statusOf(t, port, page), await status('/api/status?every=1s')], [503, 503]);
    for (const { socket } of silent) socket.destroy();
    await until(async () => (await statusOf(t, port, page)) === 101, 'a page can connect again');
  }
  assert.ok(daemon.err.split('AMQP client rejected').length < 40, 'rejections are summarized in the log');
});
