// Release 1.4.0 compares the trace context of a retried post too.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog as log } from '@trunkline/proto';
import { temporaryFolder } from '../support/cli-daemon.js';
import { NatsServer } from '../support/nats-server.js';
import { requires } from '../support/requirements.js';
import { traceOf } from '../support/traces.js';
import { until } from '../support/wait.js';
import { buildRelease, current, type Version } from './versions.js';

const history = requires('git', 'git-history');
const released = history.skip ? current : await buildRelease('1.4.0');

function start({ Daemon }: Version, directory: string, queue = {}, more = {}) {
  const services = [{ code: 1, kind: 'queue' as const, ...queue }];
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

for (const [change, versions] of Object.entries({ upgrade: [released, current], rollback: [current, released] })) {
  test(`an identical retry of a traced post is a duplicate after the ${change}`, history, async (t) => {
    const directory = temporaryFolder(t);
    for (const version of versions) {
      await using daemon = await start(version, directory);
      if (version === versions[1]) assert.deepEqual(await post(daemon, 'a', 1, 'other'), [null, null]);
      assert.deepEqual(await post(daemon, 'a', 1), [1, 2]);
    }
  });
}

for (const [which, near, far] of [
  ['the home is', released, current],
  ['another node is', current, released],
  ['no node is', current, current],
] as const) {
  test(
    `a traced post can be retried at either node if ${which} of 1.4.0`,
    requires('git', 'git-history', 'nats-server'),
    async (t) => {
      await using nats = await NatsServer.start();
      const cluster = (node: string) => ({ cluster: { name: 'test', node, nats: [nats.url] } });
      await using home = await start(near, temporaryFolder(t), { home: 'a' }, cluster('a'));
      await using other = await start(far, temporaryFolder(t), { home: 'a' }, cluster('b'));
      const span = near === far ? 2 : 1;
      await until(async () => (await post(other, 'a', 1))?.[1] === 2, 'the node has reached the home');
      assert.deepEqual(await post(home, 'a', span), [1, 2]);
      assert.deepEqual(await post(home, 'b', 1), [3, 4]);
      assert.deepEqual(await post(other, 'b', span), [3, 4]);
      assert.deepEqual(await post(other, 'b', span, 'other'), [null, null]);
      await using client = await released.subscribe(other.address, { log });
      const jobs: unknown[] = [];
      client.consume(1, { start: 'earliest' }, (job) => void jobs.push([job.text(), { ...job.attrs }]));
      await until(() => jobs.length === 4, 'the jobs are delivered');
      assert.deepEqual(jobs, Array(4).fill(['job', traceOf(1)]));
    },
  );
}
