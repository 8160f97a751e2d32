// A request with "post" and "once" is sent again only if it cannot have had an effect.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { networkError } from '../../../dispatcher/dist/sources/process/network/transport.js';
import { SourceError } from '../../../dispatcher/dist/sources/process/source.js';
import { InProcessDaemon } from '../support/in-process-daemon.js';
import { freePort } from '../support/process-system.js';
import { until } from '../support/wait.js';
import { connectClient, observe, startApi } from './harness.js';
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
  await assert.rejects(client.request(1, { timeoutMs: PATIENCE }), { message: /no response within/, retryable: false });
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

test('a reload that requests the stream anew does not post again', async (t) => {
  const { api, local, client, configuration, posted } = await startShop(t);
  const seen = observe(client, 1);
  await posted();
  local.write({ ...configuration({ keep: { ring: 5 } }), drain: '1ms' });
  await local.daemon.reloadOrThrow();
  await until(() => seen.end !== undefined, 'the stream has ended', PATIENCE);
  assert.deepEqual([seen.texts, api.requests.length], [[], 1]);
});
