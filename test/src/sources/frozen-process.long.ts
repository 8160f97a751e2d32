import assert from 'node:assert/strict';
import { test } from 'node:test';
import { isAlive } from '../support/command.js';
import { until } from '../support/wait.js';
import { observe, startApi, startSources } from './harness.js';

test('a frozen sources process makes its streams stale and is replaced', async (t) => {
  let value = '1';
  const api = await startApi(t, (_, response) => response.end(value));
  const services = [{ code: 1, source: { name: 'api', path: '/', every: '100ms' } }];
  const { local, client } = await startSources(t, { api: { http: api.url, budget: '100/1s' } }, services);
  const seen = observe(client, 1);
  await until(() => seen.texts.length === 1, 'the value has arrived');
  const pid = local.logged.find(({ msg }) => msg === 'sources process started')!.pid as number;
  process.kill(pid, 'SIGSTOP');
  await until(() => seen.state === 'stale', 'the stream is stale', 60_000);
  value = '2';
  await until(() => seen.texts.at(-1) === '2' && seen.state === 'live', 'the stream has resumed', 180_000);
  assert.equal(isAlive(pid), false);
  assert.ok(local.logged.some(({ reason }) => reason === 'unresponsive'));
});
