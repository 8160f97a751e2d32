// A request with "post" and "once" is sent again only if it cannot have had an effect.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { networkError } from '../../../dispatcher/dist/sources/process/network/transport.js';
import { SourceRunner } from '../../../dispatcher/dist/sources/process/runner.js';
import { SourceError } from '../../../dispatcher/dist/sources/process/source.js';
import { InProcessDaemon } from '../support/in-process-daemon.js';
import { freePort } from '../support/process-system.js';
import { CODE } from '../support/topologies.js';
import { until } from '../support/wait.js';
import { FEEDS, FeedSystem } from './feed-system.js';
import { connectClient, observe, startApi, startSources } from './harness.js';
import { moduleProject } from './module-project.js';
import { PATIENCE } from './servers.js';
import { type SimulatedAnswer, SimulatedApi } from './simulated-api.js';
import { settled } from './simulated-clients.js';

const budget = '1000/1s';
const ORDER = { post: { pay: true }, once: true };
const refused = new SourceError('no response (ECONNREFUSED)', true);
const redirect = (status: number) => ({ status, headers: { location: '/result' } });

/** Returns how often a call posts to its first address if its first requests get these answers. */
async function postsOf(service: object, ...answers: SimulatedAnswer[]): Promise<number> {
  const api = new SimulatedApi({ budget }, { ...ORDER, ...service });
  api.answer = () => answers.shift() ?? { body: '[]' };
  const { events } = api.subscribe(1);
  // The simulation waits only for polls and open connections, and not for a connection attempt.
  for (let second = 0; second < 120; second++) await api.run(1).then(settled);
  assert.match(events.at(-1)!, /^end: /);
  return api.requests.filter(({ path, query }) => path === '/1' && query.size === 0).length;
}

for (const [kind, service] of Object.entries({ call: {}, 'streamed answer': { stream: 'lines' } })) {
  test(`a posted ${kind} is not repeated after a failure that may follow its effect`, async () => {
    const lostRoute = networkError({ code: 'EHOSTUNREACH', syscall: 'read' });
    for (const answers of [
      [new SourceError('no response within 10 s')],
      [lostRoute],
      [{ status: 500 }],
      [{ status: 504, headers: { 'retry-after': '1' } }],
      [redirect(301)],
      [redirect(303), { status: 429 }],
      [redirect(302), refused],
    ])
      assert.equal(await postsOf(service, ...answers), 1, JSON.stringify(answers));
  });

  test(`a posted ${kind} is repeated if it was refused or not sent, or if its service sets "retry"`, async () => {
    for (const answer of [refused, { status: 429 }]) assert.equal(await postsOf(service, answer), 2);
    assert.equal(await postsOf({ ...service, retry: true }, { status: 500 }), 2);
  });
}

test('a posted call does not start over when a later page fails', async () => {
  const first = { body: '[{"id":1}]', headers: { link: '<?page=2>; rel="next"' } };
  assert.equal(await postsOf({ each: '/*', key: '/id' }, first, ...Array(5).fill(refused)), 1);
});

/** Starts a dispatcher whose API answers only a repeated request. */
async function startShop(t: TestContext, options: object = {}) {
  const api = await startApi(t, (_, response) => api.requests.length > 1 && response.end('"again"'));
  const configuration = (more: object = {}) => ({
    listen,
    defaults: { retry: true },
    sources: { api: { http: api.url, budget, timeout: '10m', ...options } },
    services: [{ code: 1, source: { name: 'api', path: '/', ...ORDER }, ...more }],
  });
  const listen = [`tcp://127.0.0.1:${await freePort()}`];
  const local = await InProcessDaemon.open(t, { ...configuration(), drain: '1ms' });
  const client = await connectClient(t, local.address);
  return {
    api,
    local,
    client,
    configuration,
    posted: () => until(() => api.requests.length > 0, 'the POST', PATIENCE),
  };
}

test('a call that times out fails for good, whatever "defaults" says', async (t) => {
  const { api, client } = await startShop(t, { timeout: '1s' });
  await assert.rejects(client.request(1, { timeoutMs: PATIENCE }), {
    code: 'OUTCOME_UNKNOWN',
    message: /no response within/,
    retryable: false,
  });
  assert.equal(api.requests.length, 1);
});

test('a restart of the dispatcher does not post again', async (t) => {
  const { api, local, client, posted } = await startShop(t);
  const seen = observe(client, 1);
  await posted();
  await until(() => seen.state !== 'pending', 'the stream is accepted', PATIENCE);
  await local.daemon.stop();
  await local.run();
  await until(() => seen.end !== undefined, 'the stream has ended', PATIENCE);
  assert.deepEqual([seen.texts, api.requests.length], [[], 1]);
  assert.equal((await client.request(1, { timeoutMs: PATIENCE })).json(), 'again');
});

test('a reload that requests the stream again does not repeat the POST', async (t) => {
  const { api, local, client, configuration, posted } = await startShop(t);
  const seen = observe(client, 1);
  await posted();
  local.write({ ...configuration({ keep: { ring: 5 } }), drain: '1ms' });
  await local.daemon.reloadOrThrow();
  await until(() => seen.end !== undefined, 'the stream has ended', PATIENCE);
  assert.deepEqual([seen.texts, api.requests.length], [[], 1]);
});

test('a POST that has been carried out ends with OUTCOME_UNKNOWN if its answer is unusable, also at an edge', async (t) => {
  const api = await startApi(t, ({ url }, response) => {
    if (url === '/moved') response.writeHead(303, { location: '/missing' }).end();
    else response.writeHead(url === '/missing' ? 404 : 200).end('{}');
  });
  const sources = [
    { path: '/', body: '/id' },
    { path: '/moved' },
    { path: '/moved', stream: 'lines' },
    { path: '/missing' },
  ];
  const services = sources.map((more, at) => ({ code: at + 1, source: { name: 'api', ...ORDER, ...more } }));
  const { local, client } = await startSources(t, { api: { http: api.url, budget } }, services);
  const providers = [{ address: local.address, kind: 'dispatcher' }];
  const edge = await InProcessDaemon.start(t, [{ code: '1-4', providers }]);
  for (const caller of [client, await connectClient(t, edge.address)]) {
    const codeOf = ({ code }: { code: number }) =>
      caller.request(code, { timeoutMs: PATIENCE }).catch((error) => error.code);
    assert.deepEqual(await Promise.all(services.map(codeOf)), [...Array(3).fill('OUTCOME_UNKNOWN'), 'REFUSED']);
  }
});

test("the method that a module's hook sends decides whether a call is repeated", async (t) => {
  const { write } = await moduleProject(t);
  const module = write(
    'soap.mjs',
    "export default () => ({ request: (r) => r.url.includes('order') ? { method: 'POST', body: '<a/>' } : r });",
  );
  const countOf = (path: string) => api.requests.filter(({ url }) => url === path).length;
  const api = await startApi(t, ({ url }, response) => response.writeHead(countOf(url!) > 1 ? 200 : 504).end('1'));
  const sources = [
    { path: '/order' },
    { path: '/orders', stream: 'lines' },
    { path: '/price' },
    { path: '/prices', stream: 'lines' },
  ];
  const services = sources.map((more, at) => ({ code: at + 1, source: { name: 'api', once: true, ...more } }));
  const { client } = await startSources(t, { api: { http: api.url, budget, module } }, services, {
    defaults: { retry: true },
  });
  const outcomeOf = ({ code }: { code: number }) =>
    client.request(code, { timeoutMs: PATIENCE }).then(
      (answer) => answer.json(),
      (error) => error.code,
    );
  assert.deepEqual(await Promise.all(services.map(outcomeOf)), ['OUTCOME_UNKNOWN', 'OUTCOME_UNKNOWN', 1, 1]);
  assert.deepEqual(
    sources.map(({ path }) => countOf(path)),
    [1, 1, 2, 2],
  );
});

for (const [kind, source] of Object.entries({ ...FEEDS, 'a POST': { name: 'api', path: '/', ...ORDER } })) {
  test(`${kind} is not started before the runner has read the demand`, async (t) => {
    const { demanded } = SourceRunner.prototype;
    const late: (() => void)[] = [];
    t.mock.method(
      SourceRunner.prototype,
      'demanded',
      function (this: SourceRunner, ...given: Parameters<typeof demanded>) {
        late.push(() => demanded.apply(this, given));
      },
    );
    const feed = await FeedSystem.start({ source });
    observe(feed.client(), CODE);
    await feed.advance(500);
    assert.equal(feed.starts, 0);
    for (const deliver of late) deliver();
    await feed.advance(500);
    assert.equal(feed.starts, 1);
  });
}
