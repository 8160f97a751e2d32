import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import type { Client } from '@trunkline/subscriber';
import { adminFetch } from '../support/admin-token.js';
import { temporaryFolder } from '../support/cli-daemon.js';
import { trunkline } from '../support/command.js';
import { InProcessDaemon } from '../support/in-process-daemon.js';
import { until } from '../support/wait.js';
import { CountingApi } from './failover-scenario.js';
import { connectClient, figuresOf, observe, startSources } from './harness.js';
import { PATIENCE } from './servers.js';

const problemsOf = async (client: Client) => (await client.request(0, { params: { show: 'overview' } })).text();
const isPaused = ({ reasons }: { reasons: string[] }) => /rate limited for \d{3} s/.test(reasons.at(-1) ?? '');

async function startRunner(t: TestContext, api: CountingApi, name: string, { address }: InProcessDaemon) {
  const file = join(temporaryFolder(t), 'sources.json');
  writeFileSync(file, JSON.stringify(api.configuration(name)));
  const runner = trunkline(t, ['sources', '--config', file, '--dispatcher', address]);
  await runner.until(() => runner.err.includes('sources started'), `${name} has started`);
  return runner;
}

test('a standby takes over without a full bucket, and a source without a runner is reported', async (t) => {
  const api = await CountingApi.start(t);
  const { sources, services } = api.configuration('dispatcher', { providers: 'dynamic' });
  const { local, client } = await startSources(t, sources, services, { http: '127.0.0.1:0' });
  assert.ok(local.logged.some(({ msg }) => /does not run the source.*needs "trunkline sources"/.test(String(msg))));
  const hasRunners = async (active: number, standby: number) => {
    const metrics = await (await adminFetch(`${local.daemon.httpAddress}/metrics`)).text();
    const has = (state: string, count: number) => metrics.includes(`_${state}_runners{source="api"} ${count}\n`);
    return has('active', active) && has('standby', standby);
  };
  await until(async () => /source api has no runner/.test(await problemsOf(client)), 'it is reported', PATIENCE);
  assert.ok(await hasRunners(0, 0));
  const first = await startRunner(t, api, 'first', local);
  await until(() => hasRunners(1, 0), 'the first runner is active', PATIENCE);
  await startRunner(t, api, 'second', local);
  await until(() => hasRunners(1, 1), 'the second runner is on standby', PATIENCE);
  assert.doesNotMatch(await problemsOf(client), /has no runner/);

  const began = performance.now();
  const streams = ['a', 'b', 'c', 'd'].map((id) => observe(client, 2, { id }));
  await api.burstSpent();
  // The successor must know that these requests have worked.
  api.status = 404;
  await first.kill('SIGKILL');
  const hasFailed = () => api.requests.filter(({ runner }) => runner === 'second').length > streams.length;
  await until(hasFailed, 'the second runner retries', PATIENCE);
  api.status = 200;
  await api.refreshed(streams);
  assert.deepEqual(api.runners, ['first', 'second']);
  api.assertWithinBudget(began);
});

test('a pause survives a restart of the sources process and of the dispatcher', async (t) => {
  const api = await CountingApi.start(t);
  Object.assign(api, { status: 429, headers: { 'retry-after': '600' } });
  const { sources, services } = api.configuration('own');
  const { local, client } = await startSources(t, sources, services, { dataDirectory: temporaryFolder(t) });
  const seen = observe(client, 2, { id: 'a' });
  await until(async () => (await figuresOf(client))[0]?.errors === 1, 'the pause is reported', PATIENCE);
  const { length } = seen.reasons;
  process.kill(local.logged.find(({ msg }) => msg === 'sources process started')!.pid as number, 'SIGKILL');
  await until(() => seen.reasons.length > length + 1 && isPaused(seen), 'the new process is paused', PATIENCE);
  await local.daemon.stop();
  await local.run();
  const later = observe(await connectClient(t, local.address), 2, { id: 'b' });
  await until(() => isPaused(later), 'the new dispatcher is paused', PATIENCE);
  assert.equal(api.requests.length, 1);
});

test("a user's stream is not starved by another user's streams and sessions", async (t) => {
  const api = await CountingApi.start(t);
  const { sources, services } = api.configuration('own');
  const sha256 = (token: string) => createHash('sha256').update(token).digest('hex');
  const tokens = ['ann', 'bob'].map((name) => ({ name, role: 'all', sha256: sha256(name) }));
  const access = { roles: { all: { subscribe: 'all' } }, tokens };
  const local = await InProcessDaemon.start(t, services, { access, sources: { api: { ...sources.api, burst: 1 } } });
  for (let session = 0; session < 20; session++) {
    const client = await connectClient(t, local.address, 'ann');
    for (let at = 0; at < 20; at++) observe(client, 2, { id: `${session}-${at}` });
  }
  await until(() => local.dispatcher.registry.streamCount === 400, 'the first user has subscribed', PATIENCE);
  const shared = observe(await connectClient(t, local.address, 'bob'), 2, { id: '19-19' });
  await until(() => shared.texts.length === 4, 'the second user has four values', PATIENCE);
  const [first, , , last] = shared.texts.map(Number);
  assert.ok(last! - first! <= 60, `values from the requests ${shared.texts}`);
});
