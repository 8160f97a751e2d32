import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { type TestContext, test } from 'node:test';
import type { Client } from '@trunkline/subscriber';
import { resumeSource } from '../../../dispatcher/dist/admin/actions/resume-source.js';
import { Ledger } from '../../../dispatcher/dist/sources/ledger.js';
import { adminFetch } from '../support/admin-token.js';
import { temporaryFolder } from '../support/cli-daemon.js';
import { trunkline } from '../support/command.js';
import { InProcessDaemon } from '../support/in-process-daemon.js';
import { until } from '../support/wait.js';
import { connectClient, observe, startApi, startSources, stringParams } from './harness.js';
import { PATIENCE } from './servers.js';

const ask = async (client: Client, params: object) => (await client.request(0, { params })).json() as never;
const paceOf = async (client: Client) => {
  const { items }: { items: { pace: number }[] } = await ask(client, { show: 'sources' });
  return items[0]?.pace;
};
const services = [{ code: 2, source: { name: 'api', path: '/', every: '1h' } }];

/** Starts a source that the API has paused for a day. The API rejects the keys in `banned`. */
async function startPaused(t: TestContext) {
  const banned = new Set(['old']);
  const api = await startApi(t, ({ headers }, response) =>
    response
      .writeHead(
        banned.has(String(headers.key)) ? 429 : 200,
        banned.has(String(headers.key)) ? { 'retry-after': '86400' } : {},
      )
      .end('1'),
  );
  const sourcesWith = (key: string, more = {}) => ({
    api: { http: api.url, budget: '100/1s', headers: { key }, ...more },
  });
  const started = await startSources(t, sourcesWith('old'), services, {
    dataDirectory: temporaryFolder(t),
    http: '127.0.0.1:0',
  });
  const seen = observe(started.client, 2);
  await until(async () => (await paceOf(started.client)) === 50, 'the pace is halved', PATIENCE);
  return { ...started, api, banned, seen, sourcesWith };
}

test('resume-source lifts a pause for good, and restores the pace', async (t) => {
  const { local, client, banned, seen } = await startPaused(t);
  const metrics = await (await adminFetch(`${local.daemon.httpAddress}/metrics`)).text();
  assert.match(metrics, /^trunkline_source_pace_ratio\{source="api"\} 0\.5$/m);
  await assert.rejects(ask(client, { do: 'resumeSource', code: 3 }), /no service with a source has the code 3/);
  banned.clear();
  const command = trunkline(t, ['resume-source', '2', '--dispatcher', local.address]);
  assert.equal(await command.exited, 0);
  assert.match(command.out, /^lifted a pause of 86\d{3} s$/m);
  await until(async () => seen.texts.length > 0 && (await paceOf(client)) === 100, 'the source works', PATIENCE);
  await local.daemon.stop();
  await local.run();
  const later = observe(await connectClient(t, local.address), 2);
  await until(() => later.texts.length > 0, 'the pause has not come back', PATIENCE);
});

test('the pause has ended for every service of the source when resumeSource answers', async (t) => {
  const api = await startApi(t, (_request, response) => response.writeHead(429, { 'retry-after': '900' }).end());
  const { local, client } = await startSources(t, { api: { http: api.url, budget: '100/1s' } }, [
    ...services,
    { ...services[0], code: 3 },
  ]);
  const remaining = () => [2, 3].map((code) => local.dispatcher.sourceRunners.pauses.remaining(code));
  observe(client, 2);
  await until(() => remaining().every((ms) => ms > 0), 'both services are paused', PATIENCE);
  await resumeSource.run(local.dispatcher, { code: 2 }, {} as never);
  assert.deepEqual(remaining(), [0, 0]);
});

test('new credentials lift a pause, and other changes do not', async (t) => {
  const { client, reload, api, seen, sourcesWith } = await startPaused(t);
  await reload(sourcesWith('old', { timeout: '9s' }), [...services, { ...services[0], code: 3 }]);
  const added = observe(client, 3);
  await until(() => /rate limited/.test(added.reasons.join()), 'the added service is paused', PATIENCE);
  assert.equal(api.requests.length, 1);
  await reload(sourcesWith('new'), services);
  await until(() => seen.texts.length > 0, 'the new key is used', PATIENCE);
});

test('a lifting ends the pauses that other nodes and files still report, but not a later one', () => {
  const ledger = new Ledger();
  const observe = (resumed: number, pause: number) => {
    const claims = [{ runner: 'a', codes: [1], rank: 1, held: true, pause, pace: 500, resumed }];
    ledger.observe([{ node: 'n', at: 0, claims }], 0);
    const { pauseMs, pace } = ledger.handoverFor('b', [1], 0)!;
    return [pauseMs, pace];
  };
  ledger.restore(1, 9000, 0);
  assert.deepEqual(observe(0, 8000), [9000, 500]);
  ledger.resume(1, 7);
  assert.deepEqual(observe(0, 8000), [0, 0]);
  assert.deepEqual(observe(7, 3000), [3000, 500]);
});

test('a role without the permission reload can make the listed services poll now', async (t) => {
  const api = await startApi(t, (_, response) => response.end(`${api.requests.length}`));
  const tokens = [{ name: 'backend', role: 'backend', sha256: createHash('sha256').update('token').digest('hex') }];
  const access = { roles: { backend: { subscribe: 'all', invalidate: [2] } }, tokens };
  const polled = [2, 3].map((code) => ({
    code,
    params: stringParams('id'),
    source: { name: 'api', path: `/${code}/{id}`, every: '1h' },
  }));
  const sources = { api: { http: api.url, budget: '100/1s' } };
  const local = await InProcessDaemon.start(t, polled, { access, sources });
  const client = await connectClient(t, local.address, 'token');
  const [one, other] = [observe(client, 2, { id: 'a' }), observe(client, 2, { id: 'b' })];
  await until(() => one.texts.length + other.texts.length === 2, 'both have a value', PATIENCE);
  for (const params of [{ do: 'invalidate', code: 3 }, { do: 'resumeSource', code: 2 }, { do: 'reload' }])
    await assert.rejects(ask(client, params), { code: 'FORBIDDEN' });
  assert.deepEqual(await ask(client, { do: 'invalidate', code: 2, params: { id: 'a' } }), {
    invalidated: 0,
    runners: 1,
  });
  await until(() => one.texts.length === 2, 'the stream has a new value', PATIENCE);
  assert.equal(api.requests.length, 3);
  // The runner remembers the result for an hour.
  await other.unsubscribe();
  await until(() => local.dispatcher.registry.streamCount === 1, 'the stream has closed', PATIENCE);
  await ask(client, { do: 'invalidate', code: 2, params: { id: 'b' } });
  const again = observe(client, 2, { id: 'b' });
  await until(() => again.texts.length > 0, 'the next subscriber has a value', PATIENCE);
  assert.deepEqual(again.texts, ['4']);
});
