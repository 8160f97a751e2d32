// Event streams, modules, proxies, repeated commands and trials, with real sockets and processes.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import type { ServerResponse } from 'node:http';
import { createServer } from 'node:https';
import { type AddressInfo, connect } from 'node:net';
import { join } from 'node:path';
import { test } from 'node:test';
import { gzipSync } from 'node:zlib';
import { temporaryFolder } from '../support/cli-daemon.js';
import { repository, runScript } from '../support/command.js';
import { until } from '../support/wait.js';
import { observe, startApi, startSources, stringParams } from './harness.js';
import { dialects, MockFeed } from './mock-feed.js';

const budget = '1000/1s';
const SSE = { 'content-type': 'text/event-stream' };

test('event streams resume, share a connection, report losses and complete', async (t) => {
  const open = new Map<string, ServerResponse>();
  const api = await startApi(t, ({ url, headers }, response) => {
    const next = Number(headers['last-event-id'] ?? 0) + 1;
    response.writeHead(200, SSE);
    if (url === '/numbered')
      response.write(`id: ${next}\r\ndata: {"t":"a","n":${next}}\r\n\r\nid: ${next + 1}\ndata: {"t":"b"`);
    else if (url === '/answer') response.end('data: Hello\n\n: comment\n\ndata: {"a":\ndata: 1}\n\ndata: [DONE]\n\n');
    else response.write('{"n":1}\n\nnot json\n');
    open.set(url!, response);
  });
  const numbered = {
    name: 'api',
    path: '/numbered',
    stream: 'sse',
    resumes: true,
    topic: '{id}',
    messages: { topic: '/t', body: '/n' },
  };
  const { client } = await startSources(t, { api: { http: api.url, budget } }, [
    { code: 1, params: stringParams('id'), source: numbered },
    { code: 2, source: { name: 'api', path: '/answer', post: {}, stream: 'sse', once: true, until: '[DONE]' } },
    { code: 3, source: { name: 'api', path: '/lines', stream: 'lines', messages: { body: '/n' } } },
  ]);
  const [a, b, answer, lines] = [
    observe(client, 1, { id: 'a' }),
    observe(client, 1, { id: 'b' }),
    observe(client, 2),
    observe(client, 3),
  ];
  await until(() => a.texts.length === 1 && lines.gaps === 1, 'the first messages have arrived');
  for (const path of ['/numbered', '/lines']) open.get(path)!.destroy();
  await until(
    () => a.texts.length === 2 && lines.texts.length === 2 && answer.end !== undefined,
    'the streams have resumed',
  );
  assert.deepEqual([a.texts, a.gaps, b.texts], [['1', '2'], 0, []]);
  assert.ok(lines.gaps >= 2);
  assert.equal(api.requests.filter(({ url }) => url === '/numbered').length, 2);
  assert.deepEqual(answer.texts, ['Hello', '{"a":\n1}']);
  assert.match(answer.end!, /^COMPLETED/);
});

test('HTTPS goes through a proxy and trusts a private certificate authority', async (t) => {
  const [certificate, key] = ['one.pem', 'one.key'].map((name) => join(repository, 'test/fixtures/tls', name));
  const server = createServer({ cert: readFileSync(certificate!), key: readFileSync(key!) }, (_, response) =>
    response.writeHead(203, { 'content-encoding': 'gzip' }).end(gzipSync('"secure"')),
  );
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close().closeAllConnections());
  const { port } = server.address() as AddressInfo;
  const proxy = await startApi(t, (_, response) => response.end('"plain"'));
  proxy.server.on('connect', ({ url }, socket) => {
    if (url === 'localhost:2') return void socket.on('error', () => {}).end('HTTP/1.1 404 Not Found\r\n\r\n');
    const upstream = connect(port, '127.0.0.1').on('error', () => {});
    socket.on('error', () => {}).write('HTTP/1.1 200 OK\r\n\r\n');
    socket.pipe(upstream).pipe(socket);
    t.after(() => socket.destroy());
  });
  const common = { http: 'https://localhost:1', budget, proxy: proxy.url };
  const sources = {
    trusting: { ...common, tls: { caFile: certificate } },
    wary: common,
    plain: { ...common, http: 'http://localhost:1' },
    blocked: { ...common, http: 'https://localhost:2' },
  };
  const services = Object.keys(sources).map((name, index) => ({
    code: index + 1,
    source: { name, path: '/', every: '1h' },
  }));
  const { client } = await startSources(t, sources, services);
  const streams = services.map(({ code }) => observe(client, code));
  await until(
    () => streams.every(({ texts, reasons }) => texts.length + reasons.length > 0),
    'every source has answered',
  );
  assert.deepEqual(
    streams.map(({ texts }) => texts),
    [['"secure"'], [], ['"plain"'], []],
  );
  assert.match(streams[1]!.reasons[0]!, /set "tls.caFile"/);
  assert.equal(streams[3]!.reasons[0], 'blocked: the proxy answered 404 instead of connecting');
});

test('modules sign, decode and subscribe, and their failures are reported without secrets', async (t) => {
  const folder = temporaryFolder(t);
  const module = (name: string, hooks: string) => {
    writeFileSync(
      join(folder, name),
      `import { gunzipSync } from 'node:zlib';\nexport default (context) => ({ ${hooks} });`,
    );
    return join(folder, name);
  };
  const feed = await MockFeed.start(t, dialects.kraken);
  feed.intercept = (text, socket) => {
    const { sub } = JSON.parse(text);
    if (sub !== undefined)
      for (const message of [{ ping: 7 }, { ch: sub, tick: 1 }]) socket.send(gzipSync(JSON.stringify(message)));
    return true;
  };
  const api = await startApi(t, ({ url, headers }, response) =>
    response.end(url === '/where' ? feed.url : `a,${headers.signature}`),
  );
  const options = { key: 'signing-secret' };
  const csv = `request: ({ headers }) => ({ headers: { ...headers, signature: context.options.key.length } }),
    decode: (bytes) => String(bytes).split(',')`;
  const zipped = `request: async () => ({ url: (await context.fetch('${api.url}/where')).text() }),
    decode: (bytes) => JSON.parse(gunzipSync(bytes)),
    subscribe: ({ added }) => added.map((sub) => ({ sub })),
    message: ({ ping, ch, tick }) => (ping ? context.send({ pong: ping }) : { topic: ch, body: tick })`;
  const sources = {
    csv: { http: api.url, budget, options, module: module('csv.mjs', csv) },
    broken: {
      http: api.url,
      budget,
      options,
      module: module('broken.mjs', 'decode() { throw new Error(context.options.key); }'),
    },
    escaping: {
      http: api.url,
      budget,
      module: module('escaping.mjs', `request: () => ({ url: 'http://localhost:1/' })`),
    },
    zipped: { websocket: 'ws://127.0.0.1:1', sendEvery: '5ms', module: module('zipped.mjs', zipped) },
  };
  const services = Object.keys(sources).map((name, index) => ({
    code: index + 1,
    source: name === 'zipped' ? { name, topic: 'btc' } : { name, path: '/', every: '1h' },
  }));
  const { client } = await startSources(t, sources, services);
  const streams = services.map(({ code }) => observe(client, code));
  await until(
    () => streams.every(({ texts, reasons }) => texts.length + reasons.length > 0),
    'every source has answered',
  );
  assert.deepEqual(
    streams.map(({ texts, reasons }) => texts[0] ?? reasons[0]),
    [
      '["a","14"]',
      'broken: the hook "decode" failed: (hidden)',
      'escaping: the hook "request" must not change the origin',
      '1',
    ],
  );
  await until(() => feed.received.includes('{"pong":7}'), 'the ping is answered');
});

test('a repeated command sends changes, and a command that crashes after its first line is started again', async (t) => {
  const folder = temporaryFolder(t);
  const rows = join(folder, 'rows.json');
  writeFileSync(rows, '[{"id":1},{"id":2}]');
  const crashing = `if [ -e ${folder}/started ]; then echo 2; exec sleep 600; fi; touch ${folder}/started; echo 1; exit 1`;
  const { client } = await startSources(t, {}, [
    { code: 1, source: { command: ['cat', rows], every: '20ms', each: '/*', key: '/id', body: '/id' } },
    { code: 2, retry: { initialDelay: '10ms' }, source: { command: ['sh', '-c', crashing] } },
  ]);
  const [table, restarted] = [observe(client, 1), observe(client, 2)];
  await until(() => table.texts.length === 2, 'the rows have arrived');
  writeFileSync(rows, '[{"id":2},{"id":3}]', { flag: 'r+' });
  await until(() => table.texts.length === 4 && restarted.texts.length === 2, 'both streams have changed');
  assert.deepEqual(
    [table.texts, restarted.texts],
    [
      ['1=1', '2=2', '-1', '3=3'],
      ['1', '2'],
    ],
  );
});

test('one call of /value costs one poll', async (t) => {
  const api = await startApi(t, (_, response) => response.end('1'));
  const services = [{ code: 1, source: { name: 'api', path: '/', every: '5s' } }];
  const { local } = await startSources(t, { api: { http: api.url, budget } }, services, { http: '127.0.0.1:0' });
  const { dispatcher } = local.daemon;
  assert.equal(await (await fetch(`${dispatcher.httpAddress}/services/1/value`)).text(), '1');
  await until(() => [...dispatcher.registry.allStreams()].length === 0, 'the stream has closed');
  assert.equal(api.requests.length, 1);
});

test('trunkline sources --try shows each step without secrets, and fails with the reason', async (t) => {
  const api = await startApi(t, ({ url }, response) => response.end(url!.startsWith('/list') ? '[{"id":"a"}]' : '{}'));
  const file = join(temporaryFolder(t), 'trunkline.json');
  const source = { name: 'api', path: '/{what}', every: '1h', each: '/items/*', key: '/id' };
  const sources = { api: { http: api.url, budget, headers: { authorization: 'Bearer abc' }, query: { key: 'xyz' } } };
  const services = [{ ...source, each: '/*' }, source].map((one, index) => ({
    code: index + 1,
    name: `s${index}`,
    params: stringParams('what'),
    source: one,
  }));
  writeFileSync(file, JSON.stringify({ listen: ['tcp://127.0.0.1:0'], sources, services }));
  const attempt = (service: string, what: string) =>
    runScript(t, [
      join(repository, 'cli/bin/trunkline.js'),
      'sources',
      '--config',
      file,
      '--try',
      service,
      '--params',
      JSON.stringify({ what }),
    ]);
  const [good, bad] = [attempt('s0', 'list'), attempt('2', 'other')];
  assert.deepEqual([await good.exited, await bad.exited], [0, 1], good.err);
  assert.match(
    good.out,
    /^request +GET .*\/list\?key=\(hidden\)\n.*authorization: \(hidden\)\nresponse +200.*\nselected +key "a".*\nmessage +a \{"id":"a"\}\n$/s,
  );
  assert.match(bad.err, /the response has no list at \/items\/\*/);
});
