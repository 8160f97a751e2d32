import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Daemon } from '@trunkline/dispatcher';
import { silentLog as log } from '@trunkline/proto/internal';
import { connect } from '@trunkline/subscriber';
import { temporaryFolder } from '../support/cli-daemon.js';
import { NatsServer } from '../support/nats-server.js';
import { requires } from '../support/requirements.js';
import { traceOf } from '../support/traces.js';
import { until } from '../support/wait.js';

function start(directory: string, more: object) {
  const services = [{ code: 1, kind: 'queue' as const, home: 'a' }];
  const configuration = { services, http: '127.0.0.1:0', dataDirectory: 'data', drain: '50ms', ...more };
  return Daemon.start({ configuration, directory, log: { ...log, level: 'warn' } });
}

/** Posts a line with its own ID and one with the request's. Returns their sequence numbers. */
async function post({ httpAddress }: { httpAddress: string | undefined }, id: string, span: number, body = 'job') {
  const line = { body, attrs: traceOf(span) };
  const response = await fetch(new URL(`/queues/1?id=${id}`, httpAddress), {
    method: 'POST',
    headers: { 'content-type': 'application/x-ndjson' },
    body: `${JSON.stringify({ ...line, id })}\n${JSON.stringify(line)}`,
  });
  return ((await response.json()) as { sequences?: unknown[] }).sequences;
}

test('a traced post can be retried at either node with another span', requires('nats-server'), async (t) => {
  await using nats = await NatsServer.start();
  const cluster = (node: string) => ({ cluster: { name: 'test', node, nats: [nats.url] } });
  await using home = await start(temporaryFolder(t), cluster('a'));
  await using other = await start(temporaryFolder(t), cluster('b'));
  await until(async () => (await post(other, 'a', 1))?.[1] === 2, 'the node has reached the home');
  assert.deepEqual(await post(home, 'a', 2), [1, 2]);
  assert.deepEqual(await post(home, 'b', 1), [3, 4]);
  assert.deepEqual(await post(other, 'b', 2), [3, 4]);
  assert.deepEqual(await post(other, 'b', 2, 'other'), [null, null]);
  await using client = await connect(other.address, { log });
  const jobs: unknown[] = [];
  client.consume(1, { group: null, start: 'earliest' }, (job) => void jobs.push([job.text(), { ...job.attrs }]));
  await until(() => jobs.length === 4, 'the jobs are delivered');
  assert.deepEqual(jobs, Array(4).fill(['job', traceOf(1)]));
});
