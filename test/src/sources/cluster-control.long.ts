// Yielding, lifting a pause, invalidation and event IDs across the nodes of a cluster.
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import type { ServerResponse } from 'node:http';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { temporaryFolder } from '../support/cli-daemon.js';
import { trunkline } from '../support/command.js';
import { ProcessCluster } from '../support/process-cluster.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { connectClient, observe, startApi } from './harness.js';
import { stop } from './rotation-scenario.js';
import { PATIENCE } from './servers.js';

const nats = requires('nats-server');

const configurationOf = (url: string, runner: string, source: object, service: object = {}, account?: string) => ({
  sources: { api: { http: url, budget: '100/1s', headers: { 'x-runner': runner }, account } },
  services: [{ code: 2, source: { name: 'api', path: '/', ...source }, ...service }],
});

/** Starts the nodes a and b, of which a is active. Each has a data directory. */
async function startCluster(t: TestContext, url: string, source: object, service?: object, account?: string) {
  const more = (node: string) => ({
    ...configurationOf(url, node, source, service, account),
    dataDirectory: temporaryFolder(t),
  });
  const options = { nodes: ['a'], more: more('a') };
  const cluster = await ProcessCluster.start(options as never);
  options.more = more('b');
  await cluster.add('b');
  await cluster.settled();
  return cluster;
}

test('a runner that the API rejects yields, and the source stays put if it rejects all', nats, async (t) => {
  const blocked = new Set(['a']);
  const api = await startApi(t, ({ headers }, response) =>
    response.writeHead(blocked.has(String(headers['x-runner'])) ? 502 : 200).end(`${api.requests.length}`),
  );
  await using cluster = await startCluster(t, api.url, { every: '200ms' });
  const seen = observe(await connectClient(t, cluster.node('a').address), 2);
  await until(() => seen.texts.length > 0, 'the standby has taken over', PATIENCE);
  assert.equal(cluster.node('a').logs('the source fails at this runner, which yields to a standby').length, 1);
  blocked.add('b');
  const { length } = api.requests;
  // With its backoff, the runner needs more than twice its patience for these requests.
  await until(() => api.requests.length >= length + 8, 'the second runner fails too', PATIENCE);
  const runners = api.requests.slice(length).map(({ headers }) => headers['x-runner']);
  assert.deepEqual([...new Set(runners)], ['b']);
});

for (const status of [500, 503]) {
  test(`a source that answers ${status} stays with its runner`, nats, async (t) => {
    const api = await startApi(t, (_, response) => response.writeHead(status).end());
    await using cluster = await startCluster(t, api.url, { every: '200ms' });
    observe(await connectClient(t, cluster.node('a').address), 2);
    // With its backoff, the runner needs more than twice its patience for these requests.
    await until(() => api.requests.length >= 8, 'the source keeps failing', PATIENCE);
    assert.deepEqual([...new Set(api.requests.map(({ headers }) => headers['x-runner']))], ['a']);
  });
}

test('a pause that was lifted while a node was down does not come back with that node', nats, async (t) => {
  let isLimited = true;
  const api = await startApi(t, (_, response) =>
    (isLimited ? response.writeHead(429, { 'retry-after': '86400' }) : response).end(`${api.requests.length}`),
  );
  await using cluster = await startCluster(t, api.url, { every: '200ms' });
  const [a, b] = [cluster.node('a'), cluster.node('b')];
  const client = await connectClient(t, cluster.addresses('b'));
  const seen = observe(client, 2);
  await until(() => /rate limited/.test(seen.reasons.join()), 'the source is paused', PATIENCE);
  await stop(a);
  await b.logged('taking the source over');
  isLimited = false;
  const { pauseMs } = (await client.request(0, { params: { do: 'resumeSource', code: 2 } })).json() as {
    pauseMs: number;
  };
  assert.ok(pauseMs > 80_000_000);
  await until(() => seen.texts.length > 0, 'the source works', PATIENCE);
  await stop(b);
  await a.startDispatcher();
  assert.equal(a.logs('source is still paused').length, 1);
  await until(() => api.requests.at(-1)!.headers['x-runner'] === 'a', 'the returning node polls', PATIENCE);
});

test('invalidate reaches the runner of another node, and an external runner', nats, async (t) => {
  const api = await startApi(t, ({ headers }, response) =>
    response.end(`"${headers['x-runner']} ${api.requests.length}"`),
  );
  await using cluster = await startCluster(t, api.url, { every: '1h' });
  const client = await connectClient(t, cluster.node('b').address);
  const seen = observe(client, 2);
  const pollsAgain = async (runner: string) => {
    await until(() => seen.texts.at(-1)?.startsWith(`"${runner} `) === true, `${runner} has polled`, PATIENCE);
    const before = seen.texts.at(-1);
    const answer = await client.request(0, { params: { do: 'invalidate', code: 2 } });
    assert.deepEqual(answer.json(), { invalidated: 0, runners: 1, missing: [] });
    await until(() => seen.texts.at(-1) !== before, `${runner} has polled again`, PATIENCE);
  };
  await pollsAgain('a');
  const file = join(temporaryFolder(t), 'sources.json');
  writeFileSync(file, JSON.stringify(configurationOf(api.url, 'external', { every: '1h' })));
  trunkline(t, ['sources', '--config', file, '--dispatcher', cluster.node('a').address]);
  await pollsAgain('external');
});

test('every node drops its cached answers when a runner with other credentials takes over', nats, async (t) => {
  const api = await startApi(t, ({ headers }, response) => response.end(`"${headers['x-runner']}"`));
  await using cluster = await startCluster(t, api.url, { once: true }, { cache: '1h' });
  const clients = await Promise.all(['a', 'b'].map((node) => connectClient(t, cluster.node(node).address)));
  const answers = () => Promise.all(clients.map((client) => client.request(2).then((each) => each.json(), String)));
  await until(async () => (await answers()).join() === 'a,a', 'both nodes have the answer', PATIENCE);
  const file = join(temporaryFolder(t), 'sources.json');
  writeFileSync(file, JSON.stringify(configurationOf(api.url, 'external', { once: true }, { cache: '1h' })));
  trunkline(t, ['sources', '--config', file, '--dispatcher', cluster.node('a').address]);
  await until(async () => (await answers()).join() === 'external,external', 'both have the new answer', PATIENCE);
});

test('the successor of a stopped node resumes an event stream at its last event', nats, async (t) => {
  const open: ServerResponse[] = [];
  const api = await startApi(t, (_, response) => {
    open.push(response);
    response.writeHead(200, { 'content-type': 'text/event-stream' }).write(`id: ${open.length}\ndata: "first"\n\n`);
  });
  // The runners' headers differ, and an event ID belongs to an account.
  await using cluster = await startCluster(t, api.url, { stream: 'sse' }, {}, 'main');
  const seen = observe(await connectClient(t, cluster.node('b').address), 2);
  await until(() => seen.texts.length > 0, 'the stream is open', PATIENCE);
  open[0]!.write('id: last\ndata: "last"\n\n');
  await until(() => seen.texts.at(-1) === '"last"', 'the event has arrived', PATIENCE);
  await stop(cluster.node('a'));
  await until(() => api.requests.length > 1, 'the successor connects', PATIENCE);
  const { headers } = api.requests[1]!;
  assert.deepEqual([headers['x-runner'], headers['last-event-id']], ['b', 'last']);
});
