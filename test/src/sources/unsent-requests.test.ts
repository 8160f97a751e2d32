import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog, Timers } from '@trunkline/proto/internal';
import { Budget } from '../../../dispatcher/dist/sources/process/budget.js';
import { Client } from '../../../dispatcher/dist/sources/process/network/client.js';
import { SourceStatistics } from '../../../dispatcher/dist/sources/process/source.js';
import { temporaryFolder } from '../support/cli-daemon.js';
import { trunkline } from '../support/command.js';
import { freePort } from '../support/process-system.js';
import { until } from '../support/wait.js';
import { connectClient, observe, startApi, startSources, stringParams } from './harness.js';
import { PATIENCE } from './servers.js';
import { SimulatedApi } from './simulated-api.js';
import { sourceWith, TOKEN_URL } from './simulated-clients.js';

test('a failed request is paid for only if it had a connection', async (t) => {
  const api = await startApi(t, ({ socket }) => socket.destroy());
  api.server.on('connect', (_, socket) => socket.end('HTTP/1.1 403 Forbidden\r\n\r\n'));
  const secure = api.url.replace('http', 'https');
  for (const [url, proxy, left] of [
    [`http://127.0.0.1:${await freePort()}`, false, 1],
    [secure, false, 1],
    [secure, api.url, 1],
    [api.url, false, 0],
  ] as const) {
    const clock = { now: () => 0 };
    const context = { clock, timers: new Timers(clock), log: silentLog, redact: String };
    const definition = sourceWith({ http: url, proxy, budget: '1/1d' });
    const budget = new Budget(clock, definition.budget);
    const client = new Client(definition, { context, budget, statistics: new SourceStatistics('api', context) });
    budget.take();
    await assert.rejects(client.exchange({ method: 'GET', url, headers: {} }));
    client.close();
    assert.equal(budget.left, left, `${url} through ${proxy}`);
  }
});

test('attempts without an access token leave the bucket full', async () => {
  const api = new SimulatedApi({ budget: '25/1d', burst: 8, oauth: { url: TOKEN_URL } }, { every: '12h' });
  api.answer = () => ({ status: 500 });
  for (let id = 0; id < 8; id++) api.subscribe(id);
  await api.run(1000);
  assert.equal(api.source.figures().budgetLeft, 8);
});

test('a retry that waits for the budget says so', async () => {
  const api = new SimulatedApi({ budget: '1/1d' }, { every: '12h' });
  api.answer = () => ({ status: 500 });
  const { events } = api.subscribe(1);
  await api.run(320);
  assert.deepEqual(events, [
    'stale: api: the source answered 500',
    'stale: api: the next attempt waits for the budget',
  ]);
});

test('a reset of the budget is audited, and is applied only once', async (t) => {
  const api = await startApi(t, (_, response) => response.end('1'));
  const services = [{ code: 2, params: stringParams('id'), source: { name: 'api', path: '/{id}', every: '300ms' } }];
  const { local, client } = await startSources(t, { api: { http: api.url, budget: '1/1d' } }, services, {
    dataDirectory: temporaryFolder(t),
  });
  const first = observe(client, 2, { id: 'a' });
  await until(() => first.texts.length > 0, 'the budget is spent', PATIENCE);
  const command = trunkline(t, ['resume-source', '2', '--reset-budget', '--dispatcher', local.address]);
  assert.equal(await command.exited, 0);
  await until(() => api.requests.length === 2, 'the source polls again', PATIENCE);
  assert.match(JSON.stringify([...local.dispatcher.core.audit.newest()]), /2 resetBudget/);
  await client.close();
  await local.daemon.stop();
  await local.run();
  const { reasons } = observe(await connectClient(t, local.address), 2, { id: 'a' });
  await until(() => /is spent until.*"saveResults"/.test(reasons.join()), 'the budget is still spent', PATIENCE);
  assert.equal(api.requests.length, 2);
});
