// In a cluster, a service with a source has other default `providers` than on a single dispatcher.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ConfigurationInput } from '@trunkline/dispatcher';
import { startApi } from '../sources/harness.js';
import { NatsServer } from '../support/nats-server.js';
import { LIMIT } from '../support/process-cluster.js';
import { ProcessSystem } from '../support/process-system.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';

const clusterAt = (url: string) => ({ name: 'test', node: 'a', nats: [url] });
const withSource = (url: string) => ({
  sources: { api: { http: url, budget: '100/1s' } },
  services: [{ code: 1, name: 'fx', keep: 'last' as const, source: { name: 'api', path: '/', every: '1s' } }],
});

/** Offers the code 1 as an ordinary provider, and records what a subscriber receives. */
async function compete(system: ProcessSystem, params = {}): Promise<unknown[]> {
  const values: unknown[] = [];
  (await system.publisher()).provide(1, (subscription) => void subscription.respond({ from: 'provider' }));
  (await system.client()).subscribe(1, { params }, (message) => values.push((message.json() as { from: string }).from));
  await until(() => values.length > 0, 'the first response', LIMIT);
  return values;
}

async function reload(system: ProcessSystem, more: Partial<ConfigurationInput>): Promise<string> {
  system.write({ ...system.configuration, ...more });
  return JSON.stringify(await system.query({ do: 'reload' }));
}

test('a source keeps its service while "cluster" waits for a restart', async (t) => {
  const api = await startApi(t, (_request, response) => response.end('{"from":"source"}'));
  await using system = await ProcessSystem.start(withSource(api.url));
  const values = await compete(system);
  assert.doesNotMatch(await reload(system, { cluster: clusterAt('nats://127.0.0.1:22399') }), /providers|fx/);
  assert.deepEqual([...new Set([...values, ...(await compete(system, { late: true }))])], ['source']);
});

test('the plan of a cluster node counts the streams that move to a new source', requires('nats-server'), async (t) => {
  const api = await startApi(t, (_request, response) => response.end('{"from":"source"}'));
  await using nats = await NatsServer.start();
  const services = [{ code: 1, name: 'fx', keep: 'last' as const }];
  await using system = await ProcessSystem.start({ services, cluster: clusterAt(nats.url) });
  const values = await compete(system);
  const report = await reload(system, withSource(api.url));
  assert.match(report, /"fields":\["retry","source"\]/);
  assert.match(report, /fx \(1\): 1 stream moves to another provider/);
  await until(() => values.includes('source'), 'the source serves the stream', LIMIT);
});
