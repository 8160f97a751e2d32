import assert from 'node:assert/strict';
import { existsSync, readdirSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { adminFetch } from '../support/admin-token.js';
import { logOf, startDaemon, temporaryFolder } from '../support/cli-daemon.js';
import { isAlive, type RunningCommand, trunkline } from '../support/command.js';
import { until } from '../support/wait.js';
import { connectClient, figuresOf, observe, POLL_INTERVAL, startApi, startSources } from './harness.js';

const sourcesAt = (url: string, more: object = {}) => ({ api: { http: url, budget: '1000/1s', ...more } });
const polled = (code: number, path: string, more: object = {}) => ({
  code,
  source: { name: 'api', path, every: POLL_INTERVAL, ...more },
});
const echoPath = (t: TestContext) => startApi(t, ({ url }, response) => response.end(JSON.stringify(url)));
const childPids = (lines: readonly Record<string, unknown>[]) =>
  lines.filter(({ msg }) => msg === 'sources process started').map(({ pid }) => pid as number);

test('a sources process that dies is restarted, and keys that vanished meanwhile are no longer retained', async (t) => {
  let items = [{ id: 1 }, { id: 2 }];
  const api = await startApi(t, (_, response) => response.end(JSON.stringify(items)));
  const service = polled(1, '/', { each: '/*', key: '/id', every: '1h' });
  const { local, client } = await startSources(t, sourcesAt(api.url), [service]);
  const seen = observe(client, 1);
  await until(() => seen.texts.length === 2, 'both items have arrived');
  const retainedKeys = async () => {
    const late = observe(client, 1);
    // The answer to this request follows the snapshot, because both use one connection.
    await figuresOf(client);
    await late.unsubscribe();
    return late.texts.length;
  };
  for (const [index, signal] of (['SIGKILL', 'SIGTERM'] as const).entries()) {
    items = items.slice(1);
    process.kill(childPids(local.logged)[index]!, signal);
    await until(() => api.requests.length === index + 2 && seen.state === 'live', 'the URL is polled again', 30_000);
    await until(async () => (await retainedKeys()) === items.length, 'the key is gone');
  }
  // Each restart is reported as the loss of the process, and then as the wait for its first response and its rows.
  const restart = ['lost', 'first response', 'current rows'];
  assert.deepEqual(
    seen.reasons.map((reason) => /first response|current rows/.exec(reason)?.[0] ?? 'lost'),
    [...restart, ...restart],
  );
  const delays = local.logged.filter(({ msg }) => msg === 'sources process ended: restarting it');
  assert.deepEqual(
    delays.map(({ delayMs }) => delayMs),
    [250, 500],
  );
  await local.daemon.stop();
  assert.deepEqual(childPids(local.logged).filter(isAlive), []);
});

test('the restart of a sources process is one gap for a source that serves events, and its first start is none', async (t) => {
  const command = [process.execPath, '-e', 'console.log(process.pid); setInterval(Date, 1000)'];
  const { local, client } = await startSources(t, {}, [{ code: 1, keep: { ring: 10 }, source: { command } }]);
  const seen: string[] = [];
  client.subscribe(1, {}, () => void seen.push('event')).on('gap', () => seen.push('gap'));
  await until(() => seen.length > 0, 'the command has printed its process ID');
  process.kill(childPids(local.logged)[0]!, 'SIGKILL');
  await until(() => seen.lastIndexOf('event') > 0, 'the command has run again', 30_000);
  assert.deepEqual(seen, ['event', 'gap', 'event']);
});

test('the sources process, its commands and its private directory end with a killed dispatcher', async (t) => {
  const folder = temporaryFolder(t);
  const file = join(folder, 'trunkline.json');
  const command = [process.execPath, '-e', 'console.log(process.pid); setInterval(Date, 1000)'];
  const listen = `ipc://${folder}/d`;
  writeFileSync(file, JSON.stringify({ listen: [listen], services: [{ code: 1, source: { command } }] }));
  const daemon = trunkline(t, ['dispatcher', '--config', file], { env: { TMPDIR: folder } });
  const seen = observe(await connectClient(t, listen), 1);
  await daemon.until(() => seen.texts.length === 1, 'the command has printed its process ID');
  const directory = join(folder, readdirSync(folder).find((name) => name.startsWith('trunkline-sources-'))!);
  assert.equal(statSync(directory).mode & 0o777, 0o700);
  const pids = [...childPids(logOf(daemon)), Number(seen.texts[0])];
  assert.deepEqual(pids.map(isAlive), [true, true]);
  await daemon.kill('SIGKILL');
  await until(() => !pids.some(isAlive) && !existsSync(directory), 'nothing is left', 30_000);
});

test('a reload starts, changes and stops the sources without repeating unchanged values', async (t) => {
  const api = await echoPath(t);
  const { local, client, reload } = await startSources(t, {}, []);
  assert.deepEqual(childPids(local.logged), []);
  await reload(sourcesAt(api.url), [polled(1, '/a'), polled(2, '/b')]);
  const [first, second] = [observe(client, 1), observe(client, 2)];
  await until(() => first.texts.length + second.texts.length === 2, 'both streams have a value');

  const changed = sourcesAt(api.url, { headers: { 'X-Version': '2' } });
  const { diff } = await reload(changed, [polled(1, '/a'), polled(2, '/c'), polled(3, '/d')]);
  assert.deepEqual(diff.live, ['sources']);
  const third = observe(client, 3);
  const repolled = () => api.requests.filter(({ url, headers }) => url === '/a' && headers['x-version'] === '2');
  await until(() => second.texts.length + third.texts.length === 3 && repolled().length > 1, 'the changes apply');
  assert.deepEqual([first.texts, second.texts, third.texts], [['"/a"'], ['"/b"', '"/c"'], ['"/d"']]);
  // Any header may select another account.
  for (const { reasons } of [first, second]) assert.match(reasons[0]!, /first response with the new credentials/);

  // The dispatcher discards the snapshot when `keep` changes, so the source must send the unchanged value again.
  await reload(changed, [{ ...polled(1, '/a'), keep: { ring: 5 } }]);
  await until(() => first.texts.length === 2, 'the value is sent again');

  const pids = childPids(local.logged);
  assert.equal(pids.length, 1);
  await reload({}, []);
  assert.equal(isAlive(pids[0]!), false);
  await until(() => first.end?.startsWith('SERVICE_REMOVED') === true, 'the stream has ended');
});

test('the sources process needs no token, and its figures appear in the command line and the metrics', async (t) => {
  const api = await startApi(t, ({ headers }, response) =>
    response.writeHead(headers['if-none-match'] === '"1"' ? 304 : 200, { etag: '"1"' }).end('1'),
  );
  const access = { roles: { all: { subscribe: 'all', admin: ['view'] } }, anonymous: 'all' };
  const token = 'the-token-of-the-scraper';
  const daemon = await startDaemon(t, {
    http: '127.0.0.1:0',
    tokens: [token],
    access,
    sources: sourcesAt(api.url),
    services: [polled(1, '/')],
  });
  const client = await connectClient(t, daemon.address);
  observe(client, 1);
  await until(async () => ((await figuresOf(client))[0]?.notModified ?? 0) > 2, 'the figures are reported');
  const listing = trunkline(t, ['providers', '--dispatcher', daemon.address]);
  assert.equal(await listing.exited, 0);
  assert.match(listing.out, /^sources +static +yes/m);
  assert.match(listing.out, /^api +http +sources +1 +0 +\d+ +\d+% +\d+ +100% +\d+ ?m?s +[01] +0 +0$/m);
  const { http } = logOf(daemon.process).find(({ msg }) => msg === 'HTTP port open')!;
  const metrics = await (await adminFetch(`${http}/metrics`, { headers: { authorization: `Bearer ${token}` } })).text();
  for (const name of ['requests_total', 'not_modified_total', 'streams', 'budget_left']) {
    assert.match(metrics, new RegExp(`^trunkline_source_${name}\\{source="api"\\} [1-9]`, 'm'));
  }
});

test('a dispatcher with sources and no writable temporary directory does not start', async (t) => {
  const folder = temporaryFolder(t);
  const file = join(folder, 'trunkline.json');
  const services = [{ code: 1, source: { command: ['date'] } }];
  writeFileSync(file, JSON.stringify({ listen: ['tcp://127.0.0.1:0'], services }));
  const daemon = trunkline(t, ['dispatcher', '--config', file], { env: { TMPDIR: join(folder, 'no') } });
  assert.equal(await daemon.exited, 2);
  assert.match(daemon.err, /sources need a writable temporary directory.*set TMPDIR/);
});

const hasLogged = (running: RunningCommand, text: string) =>
  running.until(() => logOf(running).some(({ msg }) => msg.startsWith(text)), text);

test('trunkline sources serves a dispatcher, outlives its restart and reloads on SIGHUP', async (t) => {
  const api = await echoPath(t);
  const service = (path: string) => ({ ...polled(1, path, { every: '1h' }), providers: 'dynamic' });
  const daemon = await startDaemon(t, { sources: sourcesAt(api.url), services: [service('/a')] });
  assert.deepEqual(childPids(logOf(daemon.process)), []);
  const file = join(daemon.folder, 'sources.json');
  const write = (path: string) =>
    writeFileSync(
      file,
      JSON.stringify({ tokens: [`\${NOT_SET}`], sources: sourcesAt(api.url), services: [service(path)] }),
    );
  write('/a');
  const running = trunkline(t, ['sources', '--config', file, '--dispatcher', daemon.address]);
  const client = await connectClient(t, daemon.address);
  const seen = observe(client, 1);
  await running.until(() => seen.texts.length === 1, 'the value has arrived');
  await daemon.kill();
  await daemon.start();
  await running.until(() => seen.texts.length === 2, 'the value has arrived again');
  assert.equal(api.requests.length, 1);
  await until(async () => (await figuresOf(client))[0]?.requests === 1, 'the figures are reported');

  write('/{missing}');
  running.child.kill('SIGHUP');
  await hasLogged(running, 'reload: refused');
  write('/b');
  running.child.kill('SIGHUP');
  await running.until(() => seen.texts.at(-1) === '"/b"', 'the new path is polled');
  assert.equal(await running.kill('SIGTERM'), 0);

  write('/{missing}');
  const invalid = trunkline(t, ['sources', '--config', file]);
  assert.equal(await invalid.exited, 2);
  assert.match(
    invalid.err,
    /sources\.json:1:\d+: \$\.services\[0\]\.source\.path: the param "missing" is not declared/,
  );
});
