import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connect } from '@trunkline/subscriber';
import { adminFetch, guestLogin } from '../../support/admin-token.js';
import { InProcessDaemon, quiet } from '../../support/in-process-daemon.js';

const http = { address: '127.0.0.1:0', basePath: '/ops/bus/' };

test('every part of the HTTP port works under a base path', async (t) => {
  const local = await InProcessDaemon.start(t, [], { http, amqp: { address: '127.0.0.1:0' } });
  const base = local.dispatcher.httpAddress!;
  assert.match(base, /^http:\/\/127\.0\.0\.1:\d+\/ops\/bus$/);
  for (const path of ['/healthz', '/readyz', '/metrics', '/api/status', '/api/status?every=1s', '/example/']) {
    const response = await adminFetch(base + path);
    await response.body?.cancel();
    assert.equal(response.status, 200, path);
  }
  const post = { method: 'POST', headers: { 'content-type': 'application/json' }, body: '{"do":"kick","session":9}' };
  assert.equal((await adminFetch(`${base}/api/do`, post)).status, 200);
  const headers = { authorization: guestLogin(base) };
  assert.equal((await fetch(`${base}/api/queues/%2F`, { headers })).status, 200);
  const document = (await (await fetch(`${base}/openapi.json`)).json()) as { servers: unknown };
  assert.deepEqual(document.servers, [{ url: '/ops/bus' }]);
  await using client = await connect(`${base.replace('http', 'ws')}/trunkline`, quiet);
  assert.equal(client.state, 'connected');

  for (const page of [`${base}/`, `${base}/console/`]) {
    const html = await (await fetch(page, { headers: { accept: 'text/html' } })).text();
    const links = [...html.matchAll(/(?:href|src)="([^"]+)"/g)].map(([, link]) => new URL(link!, page));
    assert.equal(links.length, 5);
    for (const link of links) assert.equal((await fetch(link, { method: 'HEAD' })).status, 200, link.href);
  }
});

test('outside the base path only the health checks answer, and the root redirects', async (t) => {
  const local = await InProcessDaemon.start(t, [], { http });
  const get = (path: string) => fetch(new URL(path, local.dispatcher.httpAddress), { redirect: 'manual' });
  for (const path of ['/healthz', '/readyz']) assert.equal((await get(path)).status, 200, path);
  for (const path of ['/api/status', '/ops/busy/api/status']) assert.equal((await get(path)).status, 404, path);
  for (const path of ['/', '/ops/bus']) assert.equal((await get(path)).headers.get('location'), '/ops/bus/', path);
});
