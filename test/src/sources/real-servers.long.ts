import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import type { RequestListener } from 'node:http';
import { createServer as createSecureServer } from 'node:https';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { read } from '../docs/repository.js';
import { temporaryFolder } from '../support/cli-daemon.js';
import { repository } from '../support/command.js';
import { freePort } from '../support/process-system.js';
import { GITEA, requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { figuresOf, type Observed, observe, startApi, startSources, stringParams } from './harness.js';
import { dialects, MockFeed } from './mock-feed.js';
import { configureNginx, PATIENCE, startServer } from './servers.js';

const budget = '100/1s';
const range = (length: number): number[] => Array.from({ length }, (_, index) => index);

/** Applies the keyed messages and tombstones that a subscriber has received. */
function tableOf({ texts }: Observed): Map<string, string> {
  const table = new Map<string, string>();
  for (const text of texts) {
    const at = text.lastIndexOf('=');
    if (text.startsWith('-')) table.delete(text.slice(1));
    else table.set(text.slice(0, at), text.slice(at + 1));
  }
  return table;
}

test('the series of Prometheus are identified by their labels', requires('prometheus'), async (t) => {
  let rooms = range(18);
  const exporter = await startApi(t, (_, response) => {
    const lines = rooms.map((at) => `temperature{floor="${at % 3}",room="${Math.floor(at / 3)}"} ${at}\n`);
    response.writeHead(200, { 'content-type': 'text/plain; version=0.0.4' }).end(lines.join(''));
  });
  const [folder, port] = [temporaryFolder(t), await freePort()];
  const job = {
    job_name: 'house',
    scrape_interval: '500ms',
    static_configs: [{ targets: [new URL(exporter.url).host] }],
  };
  writeFileSync(join(folder, 'prometheus.yml'), JSON.stringify({ scrape_configs: [job] }));
  const files = [`--config.file=${folder}/prometheus.yml`, `--storage.tsdb.path=${folder}/data`];
  await startServer(t, port, ['prometheus', ...files, `--web.listen-address=127.0.0.1:${port}`]);
  const path = '/api/v1/query?query={query}';
  const source = { name: 'api', path, every: '200ms', each: '/data/result/*', key: '/metric', body: '/value/1' };
  const { client } = await startSources(t, { api: { http: `http://127.0.0.1:${port}`, budget } }, [
    { code: 1, params: stringParams('query'), source },
    { code: 2, params: stringParams('query'), source: { ...source, key: '/metric/floor' } },
  ]);
  const all = observe(client, 1, { query: 'temperature' });
  const floor = observe(client, 1, { query: 'sum by (floor) (temperature{room=~"0|1"}) + 0.5' });
  const colliding = observe(client, 2, { query: 'temperature' });
  await until(() => tableOf(all).size === 18 && tableOf(floor).size === 3, 'all series have arrived', PATIENCE);
  assert.equal(tableOf(floor).get('{"floor":"1"}'), '"5.5"');
  await until(() => /same key/.test(colliding.reasons.at(-1) ?? ''), 'the collision is reported', PATIENCE);
  rooms = rooms.slice(1);
  await until(() => tableOf(all).size === 17, 'the vanished series has a tombstone', PATIENCE);
  assert.equal(all.texts.length, 19);
  const invalid = observe(client, 1, { query: 'sum(' });
  await until(() => invalid.end?.startsWith('REFUSED') === true, 'the invalid query is refused', PATIENCE);
});

/** Starts Gitea with one user. */
async function startGitea(t: TestContext, name: string) {
  const [folder, port] = [temporaryFolder(t), await freePort()];
  const url = `http://127.0.0.1:${port}`;
  const settings = [
    `RUN_USER = ${userInfo().username}\nI_AM_BEING_UNSAFE_RUNNING_AS_ROOT = true`,
    `[server]\nHTTP_ADDR = 127.0.0.1\nHTTP_PORT = ${port}\nROOT_URL = ${url}/\nDISABLE_SSH = true\nOFFLINE_MODE = true`,
    `[database]\nDB_TYPE = sqlite3\nPATH = ${folder}/gitea.db\nSQLITE_JOURNAL_MODE = WAL`,
    '[security]\nINSTALL_LOCK = true\n[cron.update_checker]\nENABLED = false\n[log]\nLEVEL = Warn',
  ];
  writeFileSync(join(folder, 'app.ini'), `${settings.join('\n')}\n`);
  const common = ['--work-path', folder, '--config', join(folder, 'app.ini')];
  const gitea = (...args: string[]) => execFileSync(GITEA, [...common, ...args], { encoding: 'utf8' });
  gitea('migrate');
  const user = ['--username', name, '--password', 'a-long-password', '--email', 'ann@localhost.test'];
  gitea('admin', 'user', 'create', ...user, '--must-change-password=false');
  const token = gitea('admin', 'user', 'generate-access-token', '--username', name, '--scopes', 'all', '--raw');
  const start = () => startServer(t, port, [GITEA, ...common, 'web']);
  const server = await start();
  const headers = { authorization: `token ${token.trim().split('\n').at(-1)}` };
  const call = async (method: string, path: string, body: object) => {
    const init = { method, headers: { ...headers, 'content-type': 'application/json' }, body: JSON.stringify(body) };
    const response = await fetch(`${url}/api/v1${path}`, init);
    assert.ok(response.ok, await response.text());
  };
  return { url, folder, headers, server, start, call };
}

test('the pages of Gitea form one list, and only a closed issue gets a tombstone', requires('gitea'), async (t) => {
  const { url, headers, server, start, call } = await startGitea(t, 'ann');
  await call('POST', '/user/repos', { name: 'app', private: true });
  const open = (number: number) => call('POST', '/repos/ann/app/issues', { title: `Issue ${number}` });
  for (const at of range(30)) await open(at + 1);

  const source = { name: 'api', path: '/repos/ann/app/issues', every: '100ms', each: '/*', key: '/number' };
  const { client } = await startSources(t, { api: { http: `${url}/api/v1`, budget, headers } }, [
    { code: 1, source: { ...source, body: '/title' } },
  ]);
  const seen = observe(client, 1);
  const tombstones = () => seen.texts.filter((text) => text.startsWith('-'));
  await until(() => tableOf(seen).size === 30, 'the first page has arrived', PATIENCE);
  for (const at of range(45)) await open(at + 31);
  await until(() => tableOf(seen).size === 75, 'three pages have arrived', PATIENCE);
  assert.deepEqual(tombstones(), []);
  await call('PATCH', '/repos/ann/app/issues/7', { state: 'closed' });
  await until(() => tableOf(seen).size === 74, 'the closed issue is gone', PATIENCE);
  await server.stop();
  await until(() => seen.state === 'stale', 'the outage is reported', PATIENCE);
  await start();
  await until(() => seen.state === 'live', 'the stream has recovered', PATIENCE);
  assert.deepEqual([tombstones(), seen.texts.length, seen.gaps], [['-7'], 76, 0]);
  t.diagnostic(`75 issues on three pages, ${(await figuresOf(client))[0]!.requests} requests, one tombstone`);
});

test(
  "the manual's first recipe gives 3,100 issues of Gitea once its reason is followed",
  requires('gitea'),
  async (t) => {
    const { url, folder, headers, call } = await startGitea(t, 'nodejs');
    await call('POST', '/user/repos', { name: 'node', private: true });
    await call('POST', '/repos/nodejs/node/issues', { title: 'Issue' });
    // Copying the row takes milliseconds, whereas the API would take minutes.
    const { DatabaseSync } = await import('node:sqlite');
    const database = new DatabaseSync(join(folder, 'gitea.db'));
    database.exec(`PRAGMA busy_timeout = ${PATIENCE};
    CREATE TEMP TABLE copies AS
      WITH RECURSIVE numbers(n) AS (SELECT 2 UNION ALL SELECT n + 1 FROM numbers WHERE n < 3100)
      SELECT issue.* FROM issue, numbers;
    UPDATE copies SET id = id + rowid, "index" = "index" + rowid, created_unix = created_unix - rowid;
    INSERT INTO issue SELECT * FROM copies;`);
    database.close();

    const recipe = JSON.parse(/```jsonc\n(.*?)```/s.exec(read('docs/sources.md'))![1]!);
    const sources = { github: { ...recipe.sources.github, http: `${url}/api/v1`, headers } };
    const issues = recipe.services.find(({ name }: { name: string }) => name === 'issues');
    const { client, reload } = await startSources(t, sources, [issues]);
    const [table, seen] = [client.table(issues.code), observe(client, issues.code)];
    const report = async () =>
      t.diagnostic(
        `${table.size} rows, ${table.status} (${table.reason}), ${(await figuresOf(client))[0]!.requests} requests`,
      );
    await until(() => table.size > 0 || /raise "maxPages"/.test(table.reason), 'the limit is reported', 3 * PATIENCE);
    await report();
    await until(() => seen.state === 'stale', 'the stream is stale', PATIENCE);
    // A table that has never been complete shows the reason while it is loading.
    assert.deepEqual([table.size, table.status], [0, 'loading']);
    await reload(sources, [{ ...issues, source: { ...issues.source, maxPages: 200 } }]);
    await until(() => table.status === 'live', 'the list is complete', 3 * PATIENCE);
    await report();
    assert.equal(table.size, 3100);
  },
);

test('an event stream of Nchan loses nothing when it is cut five times', requires('nginx', 'nchan'), async (t) => {
  const port = await freePort();
  const { command } = configureNginx(
    t,
    `server { listen 127.0.0.1:${port}; nchan_channel_id news;
      location = /publish { nchan_publisher http; nchan_message_buffer_length 100000; }
      location = /stream { nchan_subscriber eventsource; nchan_subscriber_first_message oldest; } }`,
    'load_module /usr/lib/nginx/modules/ngx_nchan_module.so;',
  );
  await startServer(t, port, command);
  // Each of the first connections breaks in the middle of an event.
  let cuts = 0;
  const cutter = createServer((socket: Socket) => {
    const upstream = connect(port, '127.0.0.1');
    let events = 0;
    for (const side of [socket, upstream]) side.on('error', () => {});
    socket.on('close', () => upstream.destroy()).pipe(upstream);
    upstream.on('data', (bytes: Buffer) => {
      if (cuts === 5 || !bytes.includes('data:') || ++events < 10) socket.write(bytes);
      else {
        cuts++;
        socket.end(bytes.subarray(0, bytes.lastIndexOf('data:') + 8));
        upstream.destroy();
      }
    });
  });
  await once(cutter.listen(0, '127.0.0.1'), 'listening');
  t.after(() => cutter.close());
  const http = `http://127.0.0.1:${(cutter.address() as AddressInfo).port}`;
  const { client } = await startSources(t, { api: { http, budget } }, [
    { code: 1, source: { name: 'api', path: '/stream', stream: 'sse', resumes: true } },
  ]);
  const seen = observe(client, 1);
  const published: string[] = [];
  const publish = async () => {
    const body = `{"number":${published.length}}`;
    await (await fetch(`http://127.0.0.1:${port}/publish`, { method: 'POST', body })).text();
    published.push(body);
    return cuts === 5 && seen.reasons.length === 5 && seen.state === 'live';
  };
  await until(publish, 'the connection was cut five times', PATIENCE);
  await until(() => seen.texts.at(-1) === published.at(-1), 'the last event has arrived', PATIENCE);
  assert.deepEqual([seen.texts, seen.gaps], [published, 0]);
  t.diagnostic(`${published.length} events, ${cuts} cuts, none lost or repeated`);
});

interface OidcProvider {
  callback(): RequestListener;
  ClientCredentials: { find(token: string): Promise<{ destroy(): Promise<void> } | undefined> };
}

test('the tokens of oidc-provider are renewed before they expire', requires('oidc-provider'), async (t) => {
  const library = new URL('../../tools/node_modules/oidc-provider/lib/index.js', import.meta.url);
  const { default: Provider } = await import(library.href);
  const login = await startApi(t, (request, response) => provider.callback()(request, response));
  const grant = { grant_types: ['client_credentials'], response_types: [], redirect_uris: [] };
  const credentials = { client_id: 'trunkline', client_secret: 'a secret+with/signs' };
  const provider: OidcProvider = new Provider(login.url, {
    clients: [{ ...credentials, ...grant, token_endpoint_auth_method: 'client_secret_post' }],
    ttl: { ClientCredentials: 4 },
    clockTolerance: 0,
    features: { devInteractions: { enabled: false }, clientCredentials: { enabled: true } },
  });
  const tokens = new Set<string>();
  let rejected = 0;
  const api = await startApi(t, async ({ headers }, response) => {
    const token = headers.authorization!.replace('Bearer ', '');
    tokens.add(token);
    const isValid = (await provider.ClientCredentials.find(token)) !== undefined;
    if (!isValid) rejected++;
    response.writeHead(isValid ? 200 : 401).end(`${tokens.size}`);
  });
  const sourceWith = (form: object) => ({
    http: api.url,
    budget,
    oauth: { url: `${login.url}/token`, form: { grant_type: 'client_credentials', ...credentials, ...form } },
  });
  const { client } = await startSources(t, { api: sourceWith({}), wrong: sourceWith({ client_secret: 'mistaken' }) }, [
    { code: 1, source: { name: 'api', path: '/', every: '100ms' } },
    { code: 2, source: { name: 'wrong', path: '/', every: '1h' } },
  ]);
  const [seen, wrong] = [observe(client, 1), observe(client, 2)];
  await until(() => seen.texts.at(-1) === '8', 'eight tokens were used', PATIENCE);
  t.diagnostic(`${api.requests.length} polls with ${tokens.size} tokens, ${rejected} rejected`);
  assert.deepEqual([rejected, seen.reasons], [0, []]);
  await (await provider.ClientCredentials.find([...tokens].at(-1)!))?.destroy();
  await until(() => seen.texts.at(-1) === '9', 'the revoked token is replaced', PATIENCE);
  assert.deepEqual(seen.reasons, []);
  assert.match(wrong.reasons[0]!, /no access token: the token endpoint answered 401 \(invalid_client\)/);
});

test('HTTP, HTTPS and WebSocket go through tinyproxy', requires('tinyproxy'), async (t) => {
  const [folder, port] = [temporaryFolder(t), await freePort()];
  const file = join(folder, 'tinyproxy.conf');
  writeFileSync(file, `Port ${port}\nListen 127.0.0.1\nLogLevel Connect\nTimeout 600\nBasicAuth ann sesame-1\n`);
  const tinyproxy = await startServer(t, port, ['tinyproxy', '-d', '-c', file]);
  const [caFile, key] = ['one.pem', 'one.key'].map((name) => join(repository, 'test/fixtures/tls', name));
  let count = 0;
  const secure = createSecureServer({ cert: readFileSync(caFile!), key: readFileSync(key!) }, (_, response) =>
    response.end(`${++count}`),
  );
  await once(secure.listen(0, '127.0.0.1'), 'listening');
  t.after(() => secure.close().closeAllConnections());
  const secureHost = `127.0.0.1:${(secure.address() as AddressInfo).port}`;
  const plain = await startApi(t, (_, response) => response.end(`${++count}`));
  const feed = await MockFeed.start(t, dialects.kraken);
  const proxy = `http://ann:sesame-1@127.0.0.1:${port}`;
  const stranger = proxy.replace('sesame-1', 'mistaken');
  const apis = {
    plain: { http: plain.url, budget, proxy },
    secure: { http: `https://${secureHost}`, budget, proxy, tls: { caFile } },
    stranger: { http: `https://${secureHost}`, budget, proxy: stranger, tls: { caFile } },
  };
  const services = Object.keys(apis).map((name, at) => ({ code: at + 1, source: { name, path: '/', every: '50ms' } }));
  const { client } = await startSources(
    t,
    { ...apis, feed: { websocket: feed.url, ...dialects.kraken.source, proxy } },
    [...services, { code: 9, params: stringParams('symbol'), source: { name: 'feed', ...dialects.kraken.service } }],
  );
  const streams = services.map(({ code }) => observe(client, code));
  const ticker = observe(client, 9, { symbol: 'A' });
  await until(() => streams.slice(0, 2).every(({ texts }) => texts.length >= 20), 'both APIs are polled', PATIENCE);
  await until(() => feed.topics.length === 1, 'the topic is subscribed', PATIENCE);
  feed.update();
  await until(() => ticker.texts.length > 0, 'the feed has delivered', PATIENCE);
  assert.ok(plain.requests.every(({ headers }) => /tinyproxy/.test(headers.via!) && !headers['proxy-authorization']));
  for (const host of [secureHost, new URL(feed.url).host])
    assert.ok(tinyproxy.output.includes(`CONNECT ${host} `), host);
  await until(() => streams[2]!.reasons.length > 0, 'the wrong password is reported', PATIENCE);
  assert.match(streams[2]!.reasons[0]!, /the proxy answered 40[17] instead of connecting/);
  assert.deepEqual(
    streams.slice(0, 2).flatMap(({ reasons }) => reasons.filter((text) => !/is late/.test(text))),
    [],
  );
});
