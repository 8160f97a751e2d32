import assert from 'node:assert/strict';
import type { IncomingMessage } from 'node:http';
import { test } from 'node:test';
import { TrustedProxies } from '@trunkline/proto/internal/node';
import { adminHeaders } from '../../support/admin-token.js';
import { InProcessDaemon } from '../../support/in-process-daemon.js';
import { MemoryHttpDispatcher } from '../../support/memory-http-dispatcher.js';
import { requestText, statusOf, WEB_SOCKET_HEADERS } from '../../support/raw-http.js';

const listeners = { listen: ['tcp://127.0.0.1:0', 'ws://127.0.0.1:0'], http: '127.0.0.1:0' };
const portsOf = ({ dispatcher }: InProcessDaemon) =>
  [dispatcher.httpAddress!, dispatcher.addresses[1]!].map((address) => Number(new URL(address).port));

test('the client address is the last hop that is not a trusted proxy', () => {
  const proxies = new TrustedProxies(['10.0.0.0/8', '192.0.2.1', 'fd00::/8']);
  const list = (text: string) => ({ 'x-forwarded-for': text });
  const cases: [peer: string, headers: object, client: string][] = [
    ['198.51.100.1', list('203.0.113.7'), '198.51.100.1'],
    ['10.0.0.1', {}, '10.0.0.1'],
    ['::ffff:10.0.0.1', list('203.0.113.7'), '203.0.113.7'],
    ['fd00::1', list('127.0.0.1, 203.0.113.7, 192.0.2.1,10.9.9.9'), '203.0.113.7'],
    ['10.0.0.1', list('10.0.0.3, 10.0.0.2'), '10.0.0.3'],
    ['10.0.0.1', list('203.0.113.7:50123'), '203.0.113.7'],
    ['10.0.0.1', list('2001:DB8:0::7'), '2001:db8::7'],
    ['10.0.0.1', list('::ffff:203.0.113.7'), '203.0.113.7'],
    ['10.0.0.1', list('203.0.113.7, <b>, 10.0.0.2'), '10.0.0.2'],
    ['10.0.0.1', list(''), '10.0.0.1'],
    ['10.0.0.1', { forwarded: 'for=1.1.1.1, proto=https;For="[2001:db8::7]:4711", for=10.0.0.2' }, '2001:db8::7'],
    ['10.0.0.1', { forwarded: 'for=203.0.113.7;host="a, for=1.1.1.1;b="' }, '203.0.113.7'],
    ['10.0.0.1', { forwarded: 'for=1.1.1.1;a=", for=203.0.113.7' }, '10.0.0.1'],
    ['10.0.0.1', { forwarded: 'for=1.1.1.1, for=unknown' }, '10.0.0.1'],
    ['10.0.0.1', { forwarded: 'for=1.1.1.1, proto=https' }, '10.0.0.1'],
    ['10.0.0.1', { forwarded: 'for=203.0.113.7', ...list('203.0.113.7') }, '203.0.113.7'],
    ['10.0.0.1', { forwarded: 'for=1.1.1.1', ...list('203.0.113.7') }, '10.0.0.1'],
  ];
  for (const [remoteAddress, headers, client] of cases) {
    const request = { socket: { remoteAddress }, headers } as IncomingMessage;
    assert.equal(proxies.clientOf(request), client, JSON.stringify([remoteAddress, headers]));
  }
});

test('rejects a trusted proxy that is not an IP address or a CIDR range', async (t) => {
  for (const entry of ['proxy.example.com', '10.0.0.0/33', '::/129', '10.0.0.0/', '10.0.0', '']) {
    await assert.rejects(InProcessDaemon.start(t, [], { trustedProxies: [entry] }), /trustedProxies\[0\]/, entry);
  }
});

test('clients behind a trusted proxy have separate rate limits', async (t) => {
  const more = { tokens: ['right'], trustedProxies: ['127.0.0.0/8'], limits: { requestsPerSecond: 1 } };
  const http = await MemoryHttpDispatcher.open(t, [], more);
  const status = async (client: string) =>
    (await http.request('/api/status', { headers: { 'x-forwarded-for': client } })).status;
  for (let count = 0; count < 10; count++) assert.equal(await status('203.0.113.7'), 401);
  assert.deepEqual([await status('203.0.113.7'), await status('203.0.113.8')], [429, 401]);
});

test('requests from nginx or HAProxy without forwarding headers, or from a trusted proxy, are not local', async (t) => {
  const http = { address: '127.0.0.1:0', hosts: ['bus.example.com'] };
  const local = await InProcessDaemon.start(t, [], { ...listeners, http });
  const [httpPort, wsPort] = portsOf(local) as [number, number];
  const statuses = async (change: (text: string) => string) => [
    await statusOf(t, httpPort, change(requestText('GET /api/status', adminHeaders(local.daemon.httpAddress!)))),
    await statusOf(t, httpPort, change(requestText('GET /trunkline', WEB_SOCKET_HEADERS))),
    await statusOf(t, wsPort, change(requestText('GET /trunkline', WEB_SOCKET_HEADERS))),
  ];
  assert.deepEqual(await statuses(String), [200, 101, 101]);
  assert.deepEqual(await statuses((text) => text.replace('HTTP/1.1', 'HTTP/1.0')), [401, 403, 403]);
  assert.deepEqual(await statuses((text) => text.replace('localhost', 'bus.example.com')), [401, 403, 403]);
  local.write({ ...listeners, http, services: [], trustedProxies: ['127.0.0.1'] });
  assert.deepEqual((await local.daemon.reloadOrThrow()).diff.live, ['trustedProxies']);
  assert.deepEqual(await statuses(String), [401, 403, 403]);
});

test('refused origins reach the log and the audit log with the client address, until a reload allows them', async (t) => {
  const more = { ...listeners, tokens: ['right'], trustedProxies: ['127.0.0.1'] };
  const local = await InProcessDaemon.start(t, [], more);
  const [httpPort, wsPort] = portsOf(local) as [number, number];
  const connect = (port: number, origin: string) =>
    statusOf(t, port, requestText('GET /trunkline', { ...WEB_SOCKET_HEADERS, origin, forwarded: 'for=203.0.113.7' }));
  for (let retry = 0; retry < 3; retry++) assert.equal(await connect(httpPort, 'http://localhost:5173'), 403);
  assert.equal(await connect(wsPort, 'http://localhost:3000'), 403);
  const logged = local.logged.filter(({ origin }) => origin !== undefined);
  assert.deepEqual(
    logged.map(({ origin, address, msg }) => [origin, address, /"(.*)"/.exec(String(msg))?.[1]]),
    [
      ['http://localhost:5173', '203.0.113.7', 'http.origins'],
      ['http://localhost:3000', '203.0.113.7', 'listen.origins'],
    ],
  );
  const audited = local.dispatcher.core.audit
    .newest()
    .map((entry) => `${entry.address} ${entry.action} ${entry.target}`);
  assert.deepEqual(
    [...new Set(audited)],
    ['203.0.113.7 origin http://localhost:3000', '203.0.113.7 origin http://localhost:5173'],
  );
  local.write({ ...more, services: [], http: { address: listeners.http, origins: ['http://localhost:5173'] } });
  await local.daemon.reloadOrThrow();
  assert.equal(await connect(httpPort, 'http://localhost:5173'), 101);
});
