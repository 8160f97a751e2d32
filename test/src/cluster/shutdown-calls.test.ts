import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog } from '@trunkline/proto/internal';
import { connect as connectProvider, type Subscription as Run } from '@trunkline/publisher';
import { type Client, connect } from '@trunkline/subscriber';
import { LIMIT, ProcessCluster } from '../support/process-cluster.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';

const CALLS = 16;

test('a node that shuts down completes the calls that it owns or relays', requires('nats-server'), async (t) => {
  const more = { drain: '10m', services: [{ code: 2, keep: 'none' as const }] };
  await using system = await ProcessCluster.start({ nodes: ['a', 'b'], more });
  const [a, b] = [system.node('a'), system.node('b')];
  const runs: Run[] = [];
  const ownedByA = new Set<Run>();
  const servers = new Set<string>();
  const clients: Client[] = [];
  for (const { address } of [a, b]) {
    const [provider, client] = [
      await connectProvider(address, { log: silentLog }),
      await connect(address, { log: silentLog }),
    ];
    t.after(() => Promise.all([provider.close(), client.close()]));
    provider.provide(2, (run) => {
      if (servers.size < 2) return void run.respond(address, { final: true });
      runs.push(run);
      if (address === a.address) ownedByA.add(run);
      run.respond('progress');
      return () => {};
    });
    clients.push(client);
  }
  let probes = 0;
  const probe = async () => servers.add((await clients[0]!.request(2, { params: `probe ${probes++}` })).text());
  await until(async () => (await probe()).size === 2, 'both nodes own streams of the service', LIMIT);
  // With this many params, each node owns some of the calls of each client.
  const answers = clients.flatMap((client, at) =>
    Array.from({ length: CALLS }, (_, index) => client.request(2, { params: [at, index], timeoutMs: LIMIT })),
  );
  await until(() => runs.length === 2 * CALLS, 'the calls are running', LIMIT);
  for (let index = 0; index < CALLS; index++) clients[0]!.subscribe(2, { params: index, start: 'live' }, () => {});
  await until(() => runs.length === 3 * CALLS, 'the subscriptions are running', LIMIT);
  const calls = runs.slice(0, 2 * CALLS);

  a.dispatcher.signal('SIGTERM');
  await until(() => runs.length > 3 * CALLS, 'the subscriptions have moved to the other node', LIMIT);
  for (const run of calls) if (ownedByA.has(run)) run.respond('done', { final: true });
  await until(
    async () => (await system.view('b')).every(({ node, state }) => node === 'b' || state === 'left'),
    'the node has left',
    LIMIT,
  );
  for (const run of calls) if (!ownedByA.has(run)) run.respond('done', { final: true });
  assert.deepEqual(new Set((await Promise.all(answers)).map((answer) => answer.text())), new Set(['done']));
  await until(() => a.dispatcher.exit !== undefined, 'the node exits despite its subscriptions', LIMIT);
});
