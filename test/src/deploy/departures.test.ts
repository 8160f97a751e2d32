import assert from 'node:assert/strict';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import { connect as connectHttp2 } from 'node:http2';
import type { AddressInfo } from 'node:net';
import { type TestContext, test } from 'node:test';
import { connect as connectTls } from 'node:tls';
import { connect as connectPublisher } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';
import { pushed } from '../support/pushed.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { CERTIFICATE, type ProxyName, startProxy } from './proxy-process.js';

const token = 'a-token-0123456789';
const HEADERS = { authorization: `Bearer ${token}`, 'content-type': 'application/json' };
const tls = { ca: readFileSync(CERTIFICATE), servername: 'localhost' };

/** Sends a request on a new connection. Returns the function that closes the connection without awaiting the answer. */
type Send = (port: number, path: string, body?: string) => Promise<() => void>;

const PROTOCOLS: Record<string, Send> = {
  async 'HTTP/1.1'(port, path, body) {
    const socket = connectTls({ ...tls, host: '127.0.0.1', port }).on('error', () => {});
    await once(socket.resume(), 'secureConnect');
    const headers = Object.entries({ ...HEADERS, host: 'localhost', 'content-length': body?.length ?? 0 });
    const head = [
      `${body === undefined ? 'GET' : 'POST'} /bus/${path} HTTP/1.1`,
      ...headers.map((each) => each.join(': ')),
    ];
    socket.write(`${head.join('\r\n')}\r\n\r\n${body ?? ''}`);
    return () => socket.end();
  },
  async 'HTTP/2'(port, path, body) {
    const session = connectHttp2(`https://127.0.0.1:${port}`, tls).on('error', () => {});
    await once(session, 'localSettings');
    const target = {
      ':method': body === undefined ? 'GET' : 'POST',
      ':path': `/bus/${path}`,
      ':authority': 'localhost',
    };
    const stream = session.request({ ...HEADERS, ...target }).on('error', () => {});
    await new Promise<void>((resolve) => stream.end(body, resolve));
    // Closing cancels an HTTP/2 request that the proxy has not read yet.
    await new Promise((resolve) => session.ping(resolve));
    return () => session.destroy();
  },
};

async function start(t: TestContext, name: ProxyName, services: object[]) {
  const local = await InProcessDaemon.start(t, services, {
    http: { address: '127.0.0.1:0', basePath: '/bus' },
    trustedProxies: ['127.0.0.1'],
    tokens: [token],
    dataDirectory: 'data',
  });
  const { port } = await startProxy(t, name, new URL(local.dispatcher.httpAddress!).host);
  const provider = await connectPublisher(local.address, { ...quiet, token });
  const client = await connect(local.address, { ...quiet, token });
  t.after(() => Promise.all([provider.close(), client.close()]));
  return { port, provider, client };
}

/** Returns the responses of this process's HTTP servers by their path below `/bus/`, as the requests arrive. */
function watchResponses(t: TestContext): Map<string, ServerResponse> {
  const responses = new Map<string, ServerResponse>();
  const record = (message: unknown) => {
    const { request, response } = message as { request: IncomingMessage; response: ServerResponse };
    responses.set(request.url!.replace('/bus/', ''), response);
  };
  subscribe('http.server.request.start', record);
  t.after(() => unsubscribe('http.server.request.start', record));
  return responses;
}

const CALLS = [
  ['request', ''],
  ['value', undefined],
] as const;

for (const name of ['nginx', 'haproxy'] as const) {
  const needs = requires('linux', name);
  for (const [protocol, send] of Object.entries(PROTOCOLS)) {
    const through = `through ${name} over ${protocol}`;

    test(`a queued call never runs after its caller has left, ${through}`, needs, async (t) => {
      const { port, provider, client } = await start(t, name, [
        { code: 1002, serves: 'calls', deadline: '10m', concurrency: 1, order: 'arrival' },
      ]);
      const calls = async () =>
        ((await client.request(0, { params: { show: 'streams' } })).json() as { items: unknown[] }).items.length;
      const ran: unknown[] = [];
      let isBusy = true;
      provider.provideCall(1002, async ({ params }) => {
        ran.push((params as { id: string }).id);
        await until(() => !isBusy, 'the provider is released', 120_000);
      });
      const first = client.request(1002, { params: { id: 'first' }, timeoutMs: 120_000 });
      await until(() => ran.length > 0, 'the provider is busy');
      for (const [verb, body] of CALLS) {
        const leave = await send(port, `services/1002/${verb}?params.id=${verb}&timeout=60s`, body);
        await until(async () => (await calls()) === 2, `the ${verb} is queued`);
        leave();
        await until(async () => (await calls()) === 1, `the ${verb} is withdrawn`);
      }
      const last = client.request(1002, { params: { id: 'last' } });
      isBusy = false;
      await Promise.all([first, last]);
      assert.deepEqual(ran, ['first', 'last']);
    });

    test(`a running handler is aborted when its caller leaves, ${through}`, needs, async (t) => {
      const { port, provider } = await start(t, name, [{ code: 1002, keep: 'none' }]);
      const signals: AbortSignal[] = [];
      provider.provide(1002, ({ signal }) => signals.push(signal) && once(signal, 'abort'));
      for (const [index, [verb, body]] of CALLS.entries()) {
        const leave = await send(port, `services/1002/${verb}?params.id=${verb}&timeout=60s`, body);
        await until(() => signals.length > index, `the handler of ${verb} runs`);
        leave();
        await until(() => signals[index]!.aborted, `the handler of ${verb} is aborted`);
      }
    });

    test(`posts whose senders close at once are stored and delivered, ${through}`, needs, async (t) => {
      const { port, client } = await start(t, name, [
        { code: 4001, name: 'request', kind: 'queue' },
        { code: 1301, name: 'value', ...pushed, keep: { ring: 100 } },
      ]);
      const [stored, delivered] = [new Set<unknown>(), new Set<unknown>()];
      client.consume(4001, { group: 'workers' }, (message) => void stored.add(message.json()));
      client.subscribe(1301).on('message', (message) => delivered.add(message.json()));
      await client.request(0, { params: { show: 'status' } });
      for (let id = 0; id < 20; id++) {
        for (const path of ['queues/request', 'services/value/publish']) (await send(port, path, String(id)))();
      }
      await until(() => stored.size === 20 && delivered.size === 20, 'all posts have arrived');
    });

    test(`a node keeps the posts of departed senders, whatever their names, ${through}`, needs, async (t) => {
      // This node answers only health checks.
      const node = createServer(({ url }, response) => url!.startsWith('/readyz') && response.end());
      t.after(() => node.close().closeAllConnections());
      await once(node.listen(0, '127.0.0.1'), 'listening');
      const address = `127.0.0.1:${(node.address() as AddressInfo).port}`;
      // With two nodes, HAProxy uses the backends of a cluster.
      const { port } = await startProxy(t, name, address, address);
      const responses = watchResponses(t);
      const posts = [
        'queues/request',
        'queues/services%2Fa%2Fvalue',
        'queues/jobs?id=/bus/services/a/request',
        'services/request/publish',
        'services/a%2Frequest/publish?params.to=/value',
      ];
      const calls = ['services/publish/request', 'services/a%2Fpublish/value', 'services/queues/request?id=/publish'];
      for (const path of [...posts, ...calls]) {
        const leave = await send(port, path, '{}');
        await until(() => responses.has(path), `${path} has arrived`);
        leave();
      }
      const isClosed = (path: string) => responses.get(path)!.destroyed;
      await until(() => calls.every(isClosed), 'the later calls are closed');
      assert.deepEqual(posts.filter(isClosed), []);
    });
  }
}
