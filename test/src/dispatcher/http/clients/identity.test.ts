import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { pushed } from '../../../support/pushed.js';
import { RawHttp, requestText } from '../../../support/raw-http.js';
import { until } from '../../../support/wait.js';
import { namedToken, SigningKey, trusting } from '../../access/secured-daemon.js';
import { failure, Site } from './site.js';

const services = [{ code: 1 }, { code: 11, ...pushed }, { code: 21, kind: 'queue', storage: 'memory' }];
const roles = {
  feed: { provide: 'all', subscribe: 'all', publish: 'all', admin: ['kick'] },
  single: { subscribe: 'all', publish: 'all', limits: { maxSessions: 1 } },
  reader: { subscribe: [1] },
};
const tokens = [namedToken('feed'), namedToken('ada', 'single'), namedToken('bob', 'reader')];
const key = new SigningKey();
const CALL = '/services/1/request';

const bearer = (token: string) => (token === '' ? {} : { authorization: `Bearer ${token}` });
const post = (path: string, token: string, body = '12') => requestText(`POST ${path}`, bearer(token), body);
const users = ({ sessions }: Site) => sessions.map(({ principal }) => principal.name).sort();

async function start(t: TestContext, more: object = {}) {
  const access = { roles, tokens, jwt: { ...trusting(t, key), roles: Object.keys(roles) } };
  const site = await Site.start(t, services, { access, ...more });
  const connect = (...requests: string[]) => new RawHttp(t, Number(new URL(site.url).port), requests.join(''));
  const revoke = (user: string) => {
    const left = { ...access, tokens: tokens.filter(({ name }) => name !== user) };
    site.local.write({ listen: ['tcp://127.0.0.1:0'], http: '127.0.0.1:0', drain: '1s', services, access: left });
    return site.local.dispatcher.reloadFile();
  };
  return { site, connect, revoke };
}

test('each request on a connection has the role of its own token, and is audited under its own name', async (t) => {
  const { site, connect } = await start(t);
  const order = ['feed', 'bob', 'ada', '', 'feed', 'wrong'];
  const raw = connect(...['/queues/21', '/services/11/publish'].flatMap((path) => order.map((by) => post(path, by))));
  assert.deepEqual(await raw.statuses(12), [201, 403, 201, 401, 201, 401, 200, 403, 403, 401, 200, 401]);
  const refused = site.local.dispatcher.core.audit.newest().filter(({ result }) => result === 'FORBIDDEN');
  const entries = refused.map(({ name, action, target }) => `${name} ${action} ${target}`);
  assert.deepEqual(entries, ['ada provide 11', 'bob provide 11', 'bob publish 21']);
});

test('a request counts toward the session limits only while it waits', async (t) => {
  const { site, connect } = await start(t, { session: { maxSessions: 3 } });
  const raw = connect(post('/queues/21', 'ada').repeat(20), post(CALL, 'ada'));
  assert.deepEqual(await raw.statuses(20), Array(20).fill(201));
  const first = await site.source();
  const enqueue = (user: string) => site.post('/queues/21', '1', undefined, bearer(user));
  assert.match((await enqueue('ada')).text, /ada.* has reached the limit of 1 sessions/);
  await site.open('/services/11/stream', bearer('feed'));
  assert.deepEqual(users(site), ['ada', 'feed']);
  assert.match((await enqueue('feed')).text, /the limit of 3 sessions is reached/);
  first.respond('done', { final: true });
  assert.equal((await raw.statuses(21)).at(-1), 200);
  assert.equal((await enqueue('ada')).status, 201);
});

test('an expiry, a revocation and a kick end only the waiting request that they concern', async (t) => {
  const { site, connect, revoke } = await start(t);
  const bystander = site.post(CALL, '0', undefined, bearer('feed'));
  await site.source();
  // A token is accepted for 5 seconds beyond its time.
  const expiring = key.sign({ sub: 'eve', role: 'reader', exp: Date.now() / 1000 - 4 });
  const raw = connect(post(CALL, expiring), post(CALL, 'bob'), post(CALL, 'ada'), post('/queues/21', 'ada'));
  await until(() => users(site).includes('bob'), 'the second request waits');
  await revoke('bob');
  await until(() => users(site).includes('ada'), 'the third request waits');
  const kick = JSON.stringify({ do: 'kick', session: site.sessions.at(-1)!.id });
  assert.equal((await site.post('/api/do', kick, undefined, bearer('feed'))).status, 200);
  assert.deepEqual(await raw.statuses(4), [401, 401, 403, 201]);
  site.upstream[0]!.respond('done', { final: true });
  assert.equal((await bystander).text, 'done');
});

test('a post stores nothing if its token is revoked while its body arrives', async (t) => {
  const { site, connect, revoke } = await start(t);
  const raw = connect(post('/queues/21', 'ada').slice(0, -1));
  await until(() => users(site).includes('ada'), 'the request waits');
  await revoke('ada');
  raw.socket.write('2');
  assert.deepEqual(await raw.statuses(), [401]);
  assert.equal(failure(await site.post('/queues/21', '1', undefined, bearer('ada'))), '401 UNAUTHENTICATED');
  assert.equal((await site.post('/queues/21', '1', undefined, bearer('feed'))).text, '{"sequence":1}\n');
});

test('a disconnect cancels its own call, and leaves no session at any stage of a request', async (t) => {
  const { site, connect } = await start(t);
  const leaving = connect(post(CALL, 'bob', '1'));
  const cancelled = await site.source();
  const staying = connect(post(CALL, 'bob', '2'));
  const kept = await site.source(1);
  leaving.socket.destroy();
  await until(() => cancelled.signal.aborted, 'the call is cancelled');
  kept.respond('done', { final: true });
  assert.deepEqual(await staying.statuses(), [200]);

  const unverified = (sub: string) => key.sign({ sub, role: 'feed' });
  const sockets = [
    post(`${CALL}?timeout=1h`, 'feed'),
    post(`${CALL}?timeout=1h`, unverified('a')),
    post('/queues/21', 'feed').slice(0, -1),
    requestText('GET /services/11/stream', bearer('feed')),
    requestText('GET /services/11/stream', bearer(unverified('b'))),
  ].map((request) => connect(request).socket.end());
  await until(() => sockets.every(({ closed }) => closed), 'the connections have closed');
  assert.equal((await site.post('/queues/21', '1', undefined, bearer(unverified('c')))).status, 201);
  await until(() => site.sessions.length === 0, 'the sessions have closed');
});
