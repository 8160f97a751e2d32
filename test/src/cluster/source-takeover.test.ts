// Tables and recordings of a source while another node's runner takes it over.
import assert from 'node:assert/strict';
import type { ServerResponse } from 'node:http';
import { test } from 'node:test';
import { connectClient, POLL_INTERVAL, startApi, statesOf } from '../sources/harness.js';
import { LIMIT, ProcessCluster } from '../support/process-cluster.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';

const nats = requires('nats-server');
const source = { name: 'api', path: '/', every: POLL_INTERVAL, each: '/*', key: '/id' };
const rowsOf = (...ids: number[]) => JSON.stringify(ids.map((id) => ({ id })));
/** The runner names its node in each request. */
const sourcesOf = (url: string, node: string) => ({
  api: { http: url, budget: '100/1s', headers: { 'x-node': node } },
});

test('a table keeps its rows until the runner that takes over has read the list', nats, async (t) => {
  const held: ServerResponse[] = [];
  const api = await startApi(t, ({ headers }, response) => {
    if (headers['x-node'] === 'a') response.end(rowsOf(1, 2, 3));
    // The first request fails, so that the successor's stream is accepted long before its first state.
    else if (held.push(response) === 1) response.writeHead(503).end();
    else response.end(rowsOf(2, 3, 4));
  });
  const services = [{ code: 2, loadWait: '1ms', source }];
  const options = { nodes: ['a'], more: { sources: sourcesOf(api.url, 'a'), services } };
  await using cluster = await ProcessCluster.start(options as never);
  options.more = { sources: sourcesOf(api.url, 'b'), services };
  await cluster.add('b');
  await cluster.settled();
  const states = statesOf((await connectClient(t, cluster.addresses('a'))).table(2));
  await until(() => states.at(-1) === 'live 1,2,3', 'the table is complete', LIMIT);
  states.length = 0;
  await cluster.node('a').dispatcher.kill();
  await until(() => states.at(-1) === 'live 2,3,4', 'the table is current', LIMIT);
  assert.deepEqual(states, ['stale 1,2,3', 'live 2,3,4']);
});

test('a recording gets the tombstone of a key that vanishes during a takeover', nats, async (t) => {
  let ids = [1, 2];
  const api = await startApi(t, ({ headers }, response) =>
    response.end(rowsOf(...ids.filter((id) => id !== 2 || headers['x-node'] === 'a'))),
  );
  const services = [
    { code: 9, kind: 'queue', storage: 'memory' },
    { code: 2, record: { queue: 9, params: [{}] }, source },
  ];
  const options = { nodes: ['a'], cluster: { home: 'q' }, more: { sources: sourcesOf(api.url, 'a'), services } };
  await using cluster = await ProcessCluster.start(options as never);
  // The queue's home lacks a variable and so runs no source, which leaves the takeover to the third node.
  for (const [node, header] of Object.entries({ b: 'b', q: `$\{TRUNKLINE_TEST_UNSET:-}` })) {
    options.more = { sources: sourcesOf(api.url, header), services };
    await cluster.add(node);
  }
  await cluster.settled();
  const client = await connectClient(t, cluster.node('q').address);
  const recorded = async (key: string) =>
    (await client.queues.peek(9, { limit: 100 })).filter((row) => row.key === key);
  ids = [1, 2, 3];
  await until(async () => (await recorded('3')).length > 0, 'the table is recorded', LIMIT);
  const hasTombstone = async () => (await recorded('2')).some(({ body }) => Object(body).id === undefined);
  assert.equal(await hasTombstone(), false);
  cluster.node('a').dispatcher.signal('SIGTERM');
  await until(hasTombstone, 'the tombstone is recorded', LIMIT);
});
