import assert from 'node:assert/strict';
import { readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { Daemon } from '@trunkline/dispatcher';
import { encodeParams, payload, type SessionEvents, SessionHost, Type } from '@trunkline/proto/internal';
import { connect as connectPublisher } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { views } from '../../../../dispatcher/dist/admin/index.js';
import { adminTokenAt } from '../../support/admin-token.js';
import { logOf, startDaemon, temporaryFolder } from '../../support/cli-daemon.js';
import { InProcessDaemon, quiet } from '../../support/in-process-daemon.js';
import { MemoryDispatcher } from '../../support/memory-dispatcher.js';
import { startNginx } from '../../support/nginx.js';
import { freePort } from '../../support/process-system.js';
import { requires } from '../../support/requirements.js';

const QUEUE = 4001;
const services = [{ code: QUEUE, name: 'jobs', kind: 'queue', storage: 'memory' }];
const http = '127.0.0.1:0';
const bearer = (token: string) => ({ authorization: `Bearer ${token}` });
const guest = (password: string) => ({ authorization: `Basic ${btoa(`guest:${password}`)}` });
const tokenIn = (link: string | undefined) => /#token=(\w+)$/.exec(link!)![1]!;

async function start(t: TestContext, more: object = {}) {
  const listen = ['tcp://127.0.0.1:0', 'ws://127.0.0.1:0'];
  const configuration = { listen, http, amqp: { address: http }, services, ...more };
  const local = await InProcessDaemon.open(t, configuration);
  const url = local.daemon.httpAddress!;
  const status = async (path: string, headers = {}, body?: object) => {
    const post = body && { method: 'POST', body: JSON.stringify(body) };
    const response = await fetch(url + path, { ...post, headers: { 'content-type': 'application/json', ...headers } });
    await response.body?.cancel();
    return response.status;
  };
  return { local, configuration, url, status, token: adminTokenAt(url)! };
}

/** Gives the dispatchers of one test a state directory of their own. */
function useStateHome(t: TestContext, home: string): void {
  const { env } = process;
  t.after(() => {
    process.env = env;
  });
  process.env = { ...env, XDG_STATE_HOME: home };
}

test('every admin path of the HTTP port needs the token, also for a request that looks local', async (t) => {
  const { status, token } = await start(t);
  const purge = { do: 'purge', code: QUEUE };
  for (const headers of [{}, bearer('wrong'), guest('guest')]) {
    const paths = ['/metrics', '/metrics/cluster', '/api/overview?every=1s', '/api/queues'];
    const isBasic = 'authorization' in headers && String(headers.authorization).startsWith('Basic');
    for (const path of [...paths, ...(isBasic ? ['/api/definitions'] : Object.keys(views).map((v) => `/api/${v}`))])
      assert.equal(await status(path, headers), 401, path);
    assert.equal(await status(isBasic ? '/api/definitions' : '/api/do', headers, purge), 401);
  }
  for (const path of ['/metrics', '/api/queues']) assert.equal(await status(path, bearer(token)), 200, path);
  assert.equal(await status('/api/do', bearer(token), purge), 200);
  assert.equal(await status('/api/definitions', guest(token)), 200);
  assert.equal(await status('/api/queues', { ...bearer(token), via: '1.1 proxy' }), 401);
});

test('health checks and publishing need no token, and the console asks for it', async (t) => {
  const { url, status } = await start(t);
  for (const path of ['/healthz', '/readyz']) assert.equal(await status(path), 200, path);
  for (const path of ['/api/health/checks/alarms', '/api/healthchecks/node'])
    assert.equal(await status(path, guest('guest')), 200, path);
  assert.ok((await status(`/queues/${QUEUE}`, {}, { job: 1 })) < 300);
  assert.equal(await status(`/queues/${QUEUE}`, { via: '1.1 proxy' }, { job: 1 }), 403);
  assert.deepEqual(await (await fetch(`${url}/console/login.json`)).json(), { needsToken: true });
});

test('service code 0 needs the token over WebSocket, but not over TCP', async (t) => {
  const { local, url, token } = await start(t);
  for (const address of [local.dispatcher.addresses[1]!, `${url.replace('http', 'ws')}/trunkline`]) {
    for (const shown of [{}, { token: 'wrong' }]) {
      await using publisher = await connectPublisher(address, { ...quiet, ...shown });
      await publisher.publish(QUEUE, 'job');
      await using visitor = await connect(address, { ...quiet, ...shown });
      const refusal = { code: 'FORBIDDEN', message: /console link/ };
      await assert.rejects(visitor.request(0, { params: { do: 'purge', code: QUEUE } }), refusal);
      await assert.rejects(visitor.queues.list(), refusal);
      await assert.rejects(visitor.subscribe(0, { params: { show: 'status', every: '1s' } }).accepted(), refusal);
    }
    await using operator = await connect(address, { ...quiet, token });
    assert.equal((await operator.queues.list()).length, 1);
  }
  await using native = await connect(local.address, quiet);
  assert.equal((await native.queues.list())[0]!.messages, 4);
});

test('the token stops working when a reload configures credentials', async (t) => {
  const { local, configuration, url, status, token } = await start(t);
  const operator = await connect(local.dispatcher.addresses[1]!, { ...quiet, token });
  t.after(() => operator.close());
  const refused = new Promise<{ code: string }>((resolve) => operator.on('error', resolve));
  local.write({ ...configuration, tokens: ['configured'] });
  await local.daemon.reloadOrThrow();
  assert.equal((await refused).code, 'UNAUTHENTICATED');
  assert.equal(await status('/api/queues', bearer(token)), 401);
  assert.equal(local.daemon.consoleUrl, `${url}/`);
});

test('the dispatcher prints the link, and keeps its token in the data directory', async (t) => {
  const configuration = { http: `127.0.0.1:${await freePort()}`, dataDirectory: 'data', services };
  const daemon = await startDaemon(t, configuration);
  const printed = async () => {
    await daemon.process.until(() => daemon.process.lines.length > 0, 'the link is printed');
    return daemon.process.out;
  };
  const file = join(daemon.folder, 'data', 'admin-token');
  const token = readFileSync(file, 'utf8').trim();
  assert.equal(await printed(), `Console: http://${configuration.http}/#token=${token}\n`);
  if (process.platform !== 'win32') assert.equal(statSync(file).mode & 0o777, 0o600);
  assert.equal(logOf(daemon.process).find(({ msg }) => msg === 'HTTP port open')!.adminTokenFile, file);
  assert.ok(!daemon.process.err.includes(token), 'the log does not have the token');
  await daemon.kill();
  await daemon.start();
  assert.equal(tokenIn((await printed()).trim()), token);
  await daemon.stop();
  rmSync(file);
  await daemon.start();
  assert.notEqual(tokenIn((await printed()).trim()), token);
});

test('without a data directory, the token is kept in the state directory of the user', async (t) => {
  const home = temporaryFolder(t);
  useStateHome(t, home);
  for (let run = 0; run < 2; run++) {
    await using daemon = await Daemon.start({ configuration: { http, services: [] } });
    assert.equal(`${tokenIn(daemon.consoleUrl)}\n`, readFileSync(join(home, 'trunkline', 'admin-token'), 'utf8'));
  }
});

test('a token that cannot be stored works until the dispatcher stops, with a warning', async (t) => {
  const home = join(temporaryFolder(t), 'not a directory');
  writeFileSync(home, '');
  useStateHome(t, home);
  const { local, status, token } = await start(t);
  assert.deepEqual([await status('/metrics'), await status('/metrics', bearer(token))], [401, 200]);
  assert.ok(local.logged.some(({ msg }) => /cannot store the admin token.*"dataDirectory"/.test(String(msg))));
});

test('an emptied token file grants nothing', async (t) => {
  const { local } = await start(t, { dataDirectory: 'data' });
  await local.daemon.stop();
  writeFileSync(join(dirname(local.file), 'data', 'admin-token'), '');
  await local.run();
  assert.equal((await fetch(`${local.daemon.httpAddress}/metrics`)).status, 401);
  assert.ok(local.logged.some(({ error }) => /admin-token does not contain a generated token/.test(String(error))));
});

test('the anonymous role has no admin rights over HTTP, with or without a proxy', async (t) => {
  const { status } = await start(t, { access: { roles: { visitor: { admin: ['metrics'] } }, anonymous: 'visitor' } });
  for (const headers of [{}, { via: '1.1 proxy' }])
    assert.deepEqual([await status('/metrics', headers), await status('/api/queues', headers)], [401, 401]);
});

test('a visitor cannot purge a queue through nginx with only proxy_pass', requires('nginx'), async (t) => {
  const { url } = await start(t);
  const port = await freePort();
  // This HTTP version is the default since nginx 1.29.7.
  const server = `server { listen 8080; location / { proxy_pass ${url}; proxy_http_version 1.1; } }`;
  await startNginx(t, temporaryFolder(t), port, server);
  const headers = { 'content-type': 'application/json' };
  const body = JSON.stringify({ do: 'purge', code: QUEUE });
  const response = await fetch(`http://127.0.0.1:${port}/api/do`, { method: 'POST', headers, body });
  assert.equal(response.status, 401);
  assert.match(await response.text(), /console link/);
});

test('a static provider has no admin rights', async () => {
  const address = 'tcp://127.0.0.1:7501';
  const core = await MemoryDispatcher.start([{ code: 1, providers: [address] }], { tokens: ['secret'] });
  const { runtime, network } = core;
  const refusals: string[] = [];
  const ask = payload.request.encode({ request: 1, params: encodeParams({ show: 'sessions' }) });
  const events: SessionEvents = {
    onOpen: (session) => session.send({ type: Type.REQUEST, code: 0 }, ask),
    onControl(session, type, batch, at) {
      if (type === Type.REFUSED) refusals.push(session.decode(payload.refused, batch, at)!.code);
    },
    onData: () => assert.fail('the provider has received a view'),
    onCredit() {},
    onClosed() {},
  };
  await network.listen(address, new SessionHost({ context: runtime.context({}), events, maxSessions: 1 }));
  await core.advance(5000);
  assert.deepEqual(refusals, ['FORBIDDEN']);
});
