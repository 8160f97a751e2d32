import assert from 'node:assert/strict';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer, type IncomingMessage } from 'node:http';
import { request } from 'node:https';
import type { AddressInfo, Socket } from 'node:net';
import { text } from 'node:stream/consumers';
import { type TestContext, test } from 'node:test';
import { connect as connectTls } from 'node:tls';
import { WebSocket } from 'ws';
import { trunkline } from '../support/command.js';
import { InProcessDaemon } from '../support/in-process-daemon.js';
import { helloBatch } from '../support/raw-http.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { CERTIFICATE, type ProxyName, shippedFile, startProxy } from './proxy-process.js';

const TOKEN = 'a-token-0123456789';
const SITE = 'trunkline.example.com';
/** A loopback address that differs from the address of the proxy. */
const CLIENT = '127.0.0.7';
const forged = { 'x-forwarded-for': '198.51.100.1', forwarded: 'for=198.51.100.2' };
const connection = { ca: readFileSync(CERTIFICATE), servername: 'localhost', localAddress: CLIENT, agent: false };

/**
 * Starts a dispatcher with the settings in the comment of a shipped file, and the proxy in front of it.
 * @param others HOST:PORT of further nodes.
 */
async function start(t: TestContext, name: ProxyName, more: object, others: readonly string[] = []) {
  const lines = [...shippedFile(name).matchAll(/^# {3}(".*)$/gm)].map(([, line]) => line);
  const settings = JSON.parse(`{${lines.join('').replace(':7480', ':0')}}`) as object;
  const local = await InProcessDaemon.start(t, [{ code: 1001 }], { ...settings, ...more });
  const proxy = await startProxy(t, name, new URL(local.dispatcher.httpAddress!).host, ...others);
  const send = async (path: string, given: object = {}, method = 'GET', body = '') => {
    const headers = { host: `${SITE}:${proxy.port}`, authorization: `Bearer ${TOKEN}`, ...given };
    const sent = request({ ...connection, host: '127.0.0.1', port: proxy.port, path, method, headers }).end(body);
    t.after(() => sent.on('error', () => {}).destroy());
    const [response] = (await once(sent, 'response')) as [IncomingMessage];
    return response.on('error', () => {});
  };
  return { local, proxy, send, status: async (...args: Parameters<typeof send>) => (await send(...args)).statusCode };
}

for (const name of ['nginx', 'haproxy'] as const) {
  test(`the shipped ${name} configuration serves the HTTP port over TLS`, requires('linux', name), async (t) => {
    const { local, proxy, send, status } = await start(t, name, { tokens: [TOKEN], amqp: { address: '127.0.0.1:0' } });
    const json = { 'content-type': 'application/json' };

    await t.test('health checks, metrics and the console are under the sub-path', async () => {
      for (const path of ['healthz', 'readyz', 'metrics', 'console/main.js', 'trunkline.js']) {
        assert.equal(await status(`/bus/${path}`), 200, path);
      }
      assert.match(await text(await send('/bus/', { accept: 'text/html' })), /src="\.\/console\/main\.js"/);
      assert.equal((await send('/bus')).headers.location, '/bus/');
      assert.equal(await status('/api/status'), 404);
    });

    await t.test('the management API receives encoded names, large bodies and large headers', async () => {
      const basic = { authorization: `Basic ${btoa(`deploy:${TOKEN}`)}`, ...json };
      assert.equal(await status('/bus/api/queues/%2F/orders', basic, 'PUT', '{}'), 201);
      assert.equal(await status('/bus/api/definitions', basic, 'POST', `{${' '.repeat(2_000_000)}}`), 200);
      const large = await send('/bus/api/queues', { authorization: `Basic ${btoa(`a:${'t'.repeat(16 * 1024)}`)}` });
      assert.match(await text(large), /not_authorised/);
    });

    await t.test('browsers get HTTP/2, so that their streams share a connection', async () => {
      const socket = connectTls({
        ...connection,
        host: '127.0.0.1',
        port: proxy.port,
        ALPNProtocols: ['h2', 'http/1.1'],
      });
      await once(socket, 'secureConnect');
      const { alpnProtocol } = socket;
      socket.destroy();
      assert.equal(alpnProtocol, 'h2');
    });

    await t.test('a live view is not buffered', async () => {
      let lines = '';
      (await send('/bus/api/sessions?every=1s')).on('data', (part) => {
        lines += part;
      });
      await until(() => lines.split('\n').length > 2, 'two updates have arrived');
    });

    await t.test('a stream that the dispatcher cuts does not look complete, unlike one that it ends', async () => {
      const { dispatcher } = local;
      const isComplete = async (stop: () => void) => {
        const response = await send('/bus/services/1001/stream', { accept: 'text/event-stream' });
        await once(response, 'data');
        stop();
        await until(() => response.destroyed, 'the response is over');
        return response.complete;
      };
      const sockets: Socket[] = [];
      const record = (message: unknown) => {
        const { url, socket } = (message as { request: IncomingMessage }).request;
        if (url?.endsWith('/stream')) sockets.push(socket);
      };
      const kick = () => dispatcher.kick([...dispatcher.peers.values()].findLast(({ name }) => name === 'http')!.id);
      assert.equal(await isComplete(kick), true);
      subscribe('http.server.request.start', record);
      t.after(() => unsubscribe('http.server.request.start', record));
      assert.equal(await isComplete(() => sockets.map((socket) => socket.destroy())), false);
    });

    await t.test('a client subscribes over WebSocket', async () => {
      const address = `wss://127.0.0.1:${proxy.port}/bus/trunkline`;
      const env = { NODE_EXTRA_CA_CERTS: CERTIFICATE, TRUNKLINE_TOKEN: TOKEN };
      const command = trunkline(t, ['sessions', '--dispatcher', address, '--json'], { env });
      assert.equal(await command.exited, 0, command.err);
      assert.match(command.out, /\/bus\/trunkline#/);
    });

    await t.test('the dispatcher sees the client address, which the client cannot forge', async () => {
      assert.equal(await status('/bus/api/do', { ...json, ...forged }, 'POST', '{"do":"kick","session":99}'), 200);
      const kick = local.dispatcher.core.audit.newest().find(({ action }) => action === 'kick');
      assert.equal(kick?.address, CLIENT);

      const host = `${SITE}:${proxy.port}`;
      const options = { ...connection, origin: `https://${host}`, headers: { host, ...forged } };
      const page = new WebSocket(`wss://127.0.0.1:${proxy.port}/bus/trunkline`, 'trunkline.1', options);
      t.after(() => page.terminate());
      await once(page, 'open');
      page.send(helloBatch(TOKEN));
      await until(() => local.logged.some(({ peer }) => peer === 'page'), 'the session is open');
      assert.match(await text(await send('/bus/api/sessions')), /#\d+ 127\.0\.0\.7 via 127\.0\.0\.1:/);
    });

    if (name !== 'haproxy') return;
    await t.test('the health check takes a dispatcher that shuts down out of rotation', async () => {
      assert.doesNotMatch(proxy.output(), /is DOWN/);
      await local.dispatcher.stop();
      await until(() => /node1 is DOWN.*503/.test(proxy.output()), 'HAProxy has marked the node as down', 20_000);
    });
  });

  test(
    `the shipped ${name} configuration retries at another node if a node is down`,
    requires('linux', name),
    async (t) => {
      // This node passes the first health check, so the proxy still sends requests to it after it has stopped.
      let isChecked = false;
      const other = createServer((_, response) =>
        response.end(() => {
          isChecked = true;
        }),
      );
      t.after(() => other.close());
      await once(other.listen(0, '127.0.0.1'), 'listening');
      const { status } = await start(t, name, { tokens: [TOKEN] }, [
        `127.0.0.1:${(other.address() as AddressInfo).port}`,
      ]);
      if (name === 'haproxy') await until(() => isChecked, 'HAProxy has checked the node');
      other.close().closeAllConnections();
      const statuses = await Promise.all(Array.from({ length: 6 }, () => status('/bus/api/status')));
      assert.deepEqual(statuses, Array(6).fill(200));
    },
  );

  test(`a request through the shipped ${name} configuration is never local`, requires('linux', name), async (t) => {
    const { status } = await start(t, name, { trustedProxies: [] });
    assert.equal(await status('/bus/api/status', { host: 'localhost', authorization: '' }), 401);
  });
}
