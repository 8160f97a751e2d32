import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { adminFetch } from '../support/admin-token.js';
import { logOf, startDaemon, temporaryFolder } from '../support/cli-daemon.js';
import { trunkline } from '../support/command.js';
import { until } from '../support/wait.js';
import { connectClient, figuresOf, observe, startApi, startSources, stringParams } from './harness.js';
import { dialects, MockFeed } from './mock-feed.js';

/** Every planted secret contains this text, which no encoding changes. */
const MARK = 'PLANTED';

test('a planted secret appears in no log, view, metric or status reason', async (t) => {
  const secretFile = join(temporaryFolder(t), 'secret');
  writeFileSync(secretFile, `${MARK}+{x}/${MARK}\n`);
  const secret = `\${file:${secretFile}}`;
  const api = await startApi(t, ({ url, headers, socket }, response) => {
    const echo = `${url} ${JSON.stringify(headers)}`;
    const status = Number(url!.split('/')[1]);
    if (status === 0) socket.end(`HTTP/1.1 ${echo}\r\n\r\n`);
    else response.writeHead(status, echo, { location: `ftp://127.0.0.1${url}`, etag: echo }).end(echo);
  });
  const feed = await MockFeed.start(t, dialects.kraken);
  feed.server.on('connection', (socket, { url, headers }) =>
    socket.once('message', (login) =>
      socket.send(JSON.stringify({ success: false, error: `${login} ${url} ${headers.authorization}` })),
    ),
  );
  const credentials = { headers: { authorization: `Bearer ${MARK}-header` }, query: { key: secret } };
  const withLogin = api.url.replace('//', `//user:${MARK}-password@`);
  const daemon = await startDaemon(t, {
    http: '127.0.0.1:0',
    log: { level: 'debug' },
    sources: {
      api: { http: `${withLogin}?token=${MARK}-url`, budget: '100/1s', ...credentials },
      feed: {
        websocket: feed.url,
        ...dialects.kraken.source,
        open: [{ key: secret }],
        ready: { '/ok': true },
        ...credentials,
      },
    },
    services: [
      { code: 1, params: stringParams('status'), source: { name: 'api', path: `/{status}/${secret}`, every: '1h' } },
      { code: 2, params: stringParams('symbol'), source: { name: 'feed', ...dialects.kraken.service } },
      {
        code: 3,
        source: { command: [process.execPath, '-e', 'console.error(process.env.KEY)'], env: { KEY: secret } },
      },
      { code: 4, source: { command: [`./${secret}`] } },
    ],
  });
  const client = await connectClient(t, daemon.address);
  const streams = [
    ...['0', '200', '302', '401', '404', '500'].map((status) => observe(client, 1, { status })),
    observe(client, 2, { symbol: 'A' }),
    observe(client, 3),
    observe(client, 4),
  ];
  await until(() => streams.every(({ reasons, end }) => reasons.length > 0 || end), 'every stream has failed', 30_000);
  await until(
    async () => (await figuresOf(client)).filter(({ lastError }) => lastError).length === 3,
    'errors are shown',
  );
  await daemon.process.until(() => logOf(daemon.process).some(({ text }) => text === '(hidden)'), 'stderr is logged');
  assert.ok(api.requests[0]!.url!.includes(`/${MARK}+%7Bx%7D/${MARK}?token=${MARK}-url&key=${MARK}%2B`));
  assert.match(streams[6]!.reasons[0]!, /"\(hidden\)"} \/\?key=\(hidden\) Bearer \(hidden\)$/);

  const places = new Map([['subscribers', JSON.stringify(streams)]]);
  for (const show of ['status', 'overview', 'configuration', 'services', 'streams', 'sessions', 'providers', 'audit']) {
    places.set(show, (await client.request(0, { params: { show } })).text());
  }
  const { http } = logOf(daemon.process).find(({ msg }) => msg === 'HTTP port open')!;
  places.set('metrics', await (await adminFetch(`${http}/metrics`)).text());
  const reload = trunkline(t, ['reload', '--dispatcher', daemon.address]);
  assert.equal(await reload.exited, 0);
  await daemon.stop();
  places.set('reload', reload.out).set('log', daemon.process.err);
  for (const [place, text] of places) assert.ok(!text.includes(MARK), `${place}: ${text}`);
  t.diagnostic(`searched ${[...places.keys()].join(', ')}`);
});

test('a changed secret file is used without a reload, and its new ETags cause no message', async (t) => {
  const file = join(temporaryFolder(t), 'token');
  writeFileSync(file, 'first-token');
  const api = await startApi(t, ({ headers }, response) =>
    response.writeHead(200, { etag: `"${headers['x-token']}"` }).end('1'),
  );
  const sources = { api: { http: api.url, budget: '100/1s', headers: { 'x-token': `\${file:${file}}` } } };
  const { client } = await startSources(t, sources, [{ code: 1, source: { name: 'api', path: '/', every: '20ms' } }]);
  const seen = observe(client, 1);
  await until(() => seen.texts.length === 1, 'the value has arrived');
  writeFileSync(file, 'second-token');
  await until(() => api.requests.at(-1)!.headers['if-none-match'] === '"second-token"', 'the new token is used');
  await figuresOf(client);
  assert.deepEqual(seen.texts, ['1']);
});
