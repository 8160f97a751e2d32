import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:https';
import { type AddressInfo, connect } from 'node:net';
import { join } from 'node:path';
import { test } from 'node:test';
import { WebSocketServer } from 'ws';
import { Agents } from '../../../dispatcher/dist/sources/process/network/agent.js';
import { nodeTransport, readBody } from '../../../dispatcher/dist/sources/process/network/transport.js';
import { repository } from '../support/command.js';
import { until } from '../support/wait.js';
import { observe, startApi, startSources } from './harness.js';
import { PATIENCE } from './servers.js';

const tlsFile = (name: string) => readFileSync(join(repository, 'test/fixtures/tls', name), 'utf8');
const get = (agents: Agents, url: string, signal = new AbortController().signal) =>
  nodeTransport((target) => agents.optionsFor(target))({ method: 'GET', url, headers: {} }, signal);

test('a tunnel checks the certificate of an IP address, and has an idle timeout', async (t) => {
  const cert = tlsFile('address.pem');
  const server = createServer({ cert, key: tlsFile('address.key') }, (_, response) => response.end('1'));
  server.keepAliveTimeout = 0;
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const { port } = server.address() as AddressInfo;
  const proxy = await startApi(t, () => {});
  proxy.server.on('connect', (_, socket) => {
    socket.on('error', () => {}).write('HTTP/1.1 200 OK\r\n\r\n');
    socket.pipe(connect(port, '127.0.0.1').on('error', () => {})).pipe(socket);
  });
  const agents = new Agents({ proxy: proxy.url, tls: { ca: cert } });
  t.after(() => {
    agents.close();
    server.close().closeAllConnections();
  });
  const url = `https://127.0.0.1:${port}`;
  await readBody((await get(agents, url)).chunks, 10);
  const idle = () => Object.values(agents.optionsFor(new URL(url)).agent.freeSockets).flat()[0];
  await until(() => idle()?.timeout === 4000, 'the tunnel is idle');
  // The proxy leads every address to the same server.
  await assert.rejects(get(agents, `https://127.0.0.2:${port}`), { code: 'ERR_TLS_CERT_ALTNAME_INVALID' });
});

test('an unanswered CONNECT is closed when its request is aborted', async (t) => {
  const proxy = await startApi(t, () => {});
  const controller = new AbortController();
  const request = get(new Agents({ proxy: proxy.url }), proxy.url.replace('http', 'https'), controller.signal);
  const [, socket] = await once(proxy.server, 'connect');
  t.after(() => socket.destroy());
  socket.resume();
  controller.abort();
  await assert.rejects(request);
  await until(() => socket.readableEnded, 'the connection is closed');
});

test('each address gets 2 seconds, and an aborted request closes its unfinished connection', async () => {
  const options = new Agents({ proxy: false }).optionsFor(new URL('http://localhost'));
  const controller = new AbortController();
  const request = nodeTransport(() => ({ ...options, lookup() {} }))(
    { method: 'GET', url: 'http://localhost', headers: {} },
    controller.signal,
  );
  const [socket] = Object.values(options.agent.sockets).flat();
  assert.equal(Object(options.agent).options.autoSelectFamilyAttemptTimeout, 2000);
  controller.abort();
  await assert.rejects(request);
  await until(() => socket!.destroyed, 'the connection is closed');
});

test('a host name is connected to, and a refusal keeps its code', async (t) => {
  const api = await startApi(t, (_, response) => response.end('1'));
  const url = api.url.replace('127.0.0.1', 'localhost');
  const agents = new Agents({});
  assert.equal(String(await readBody((await get(agents, url)).chunks, 10)), '1');
  agents.close();
  await once(api.server.close(), 'close');
  await assert.rejects(get(new Agents({}), url), { code: /^E(CONNREFUSED|ADDRNOTAVAIL)$/ });
});

test('the close reason of a WebSocket is shown without secrets', async (t) => {
  const api = await startApi(t, () => {});
  new WebSocketServer({ server: api.server }).on('connection', (socket) => socket.close(1008, 'unknown secret-key'));
  const feed = { websocket: api.url.replace('http', 'ws'), query: { key: 'secret-key' } };
  const { client } = await startSources(t, { feed }, [{ code: 1, source: { name: 'feed' } }]);
  const { reasons } = observe(client, 1);
  await until(() => reasons.join().includes('(1008): unknown (hidden)'), 'the reason is shown', PATIENCE);
});
