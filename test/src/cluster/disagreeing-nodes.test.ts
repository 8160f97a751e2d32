// Nodes whose files or data directories would open the cluster, or split or lose a queue.
import assert from 'node:assert/strict';
import { renameSync, rmSync } from 'node:fs';
import { test } from 'node:test';
import { queue, ReplicatedCluster } from '../replication/replicated-cluster.js';
import { trunklineInProcess } from '../support/in-process-command.js';
import { quiet } from '../support/in-process-daemon.js';
import { LIMIT } from '../support/process-cluster.js';
import type { ProcessSystem } from '../support/process-system.js';
import { requires } from '../support/requirements.js';

const NATS = requires('nats-server');
const REFUSED = 'not joining the cluster';
const settings = { cluster: { home: 'a' }, http: '127.0.0.1:0', services: [queue(41, { name: 'mail' })] };
const access = { roles: { all: { admin: ['view' as const, 'reload' as const] } }, anonymous: 'all' };

async function refusalOf(node: ProcessSystem, times = 1): Promise<string> {
  await node.logged(REFUSED, times);
  return node.logs(REFUSED).at(-1)!.error as string;
}

const joined = (system: ReplicatedCluster, name: string) =>
  system.until(async () => {
    const rows = await system.node(name).list<{ self: boolean; state: string }>('nodes');
    return rows.some(({ self, state }) => self && state === 'up');
  }, `${name} has joined`);

async function startHome(system: ReplicatedCluster): Promise<ProcessSystem> {
  const home = await system.start('a');
  await joined(system, 'a');
  return home;
}

async function post(system: ReplicatedCluster, name: string): Promise<{ status: number; text: string }> {
  const request = { method: 'POST', body: '{}', headers: { 'content-type': 'application/json' } };
  const response = await fetch(`${system.http(name)}/queues/mail`, request);
  return { status: response.status, text: await response.text() };
}

test('a node without authentication reaches no queue, and joins once it has authentication', NATS, async () => {
  await using system = await ReplicatedCluster.create(settings);
  await (await system.configure('a', {}, { access })).startDispatcher();
  await joined(system, 'a');
  const b = await system.start('b');
  assert.match(await refusalOf(b), /node a requires authentication, but this node does not/);
  await assert.rejects((await b.publisher(quiet)).publish(41, 'x', { timeoutMs: 500 }), { code: 'TIMEOUT' });
  await system.problem('b', /cannot join the cluster: node a requires authentication/);
  await system.configure('b', {}, { access });
  b.dispatcher.signal('SIGHUP');
  await joined(system, 'b');
  assert.equal(await system.depth('b', 41), 0);
});

test('a reload does not turn authentication on at one of several members', NATS, async () => {
  await using system = await ReplicatedCluster.create(settings);
  const a = await startHome(system);
  await system.start('b');
  await system.until(async () => (await a.list('nodes')).length === 2, 'a knows b');
  await system.configure('a', {}, { access });
  await assert.rejects(a.query({ do: 'reload' }), /node b does not require authentication: stop all nodes/);
});

test('a second home confirms nothing, and does not take over when the first restarts', NATS, async () => {
  await using system = await ReplicatedCluster.create(settings);
  await startHome(system);
  const b = await system.start('b', { home: 'b' });
  assert.equal((await post(system, 'b')).status, 503);
  assert.match(await refusalOf(b), /"cluster.home" is "a" at node a, but "b" at this node: write "home": "a"/);
  const { last_seq } = (await system.bucket()).state;
  await system.until(async () => (await system.bucket()).state.last_seq > last_seq + 1, 'a renews its lease');
  await system.stop('a');
  assert.match(await refusalOf(b, 2), /that node has stopped since/);
  await startHome(system);
  assert.equal((await post(system, 'a')).status, 201);
});

test('a home moves after a crash of all nodes', NATS, async () => {
  await using system = await ReplicatedCluster.create(settings);
  await (await startHome(system)).dispatcher.kill();
  await system.start('b', { home: 'b' });
  await joined(system, 'b');
  assert.equal((await post(system, 'b')).status, 201);
});

test('a node that would store the queue of another node is refused', NATS, async () => {
  await using system = await ReplicatedCluster.create(settings);
  await startHome(system);
  const b = await system.configure('b', {}, { services: [queue(41, { name: 'mail', home: 'b' })] });
  await b.startDispatcher();
  assert.match(await refusalOf(b), /both node a and this node would store queue 41/);
});

test('a home with another store is refused until the operator accepts it', NATS, async (t) => {
  await using system = await ReplicatedCluster.create(settings);
  const a = await startHome(system);
  const acceptStore = () => trunklineInProcess(t, ['accept-store', '--dispatcher', a.address]).exited;
  assert.equal((await post(system, 'a')).status, 201);
  assert.equal(await acceptStore(), 3);
  await system.stop('a');
  const [directory, disk] = [system.directory('a'), `${system.directory('a')}-unmounted`];
  renameSync(directory, disk);
  await system.start('a');
  assert.equal((await post(system, 'a')).status, 503);
  assert.match(await refusalOf(a), /node a has kept its queues in store \w+, but .* "trunkline accept-store"/);

  await system.stop('a');
  rmSync(directory, { recursive: true });
  renameSync(disk, directory);
  await startHome(system);
  assert.equal(await system.depth('a', 41), 1);

  await system.destroy('a');
  await system.start('a');
  assert.equal(await acceptStore(), 0);
  await joined(system, 'a');
  await system.stop('a');
  await startHome(system);
  assert.deepEqual([await system.depth('a', 41), a.logs(REFUSED)], [0, []]);
});

test('the home refuses publishes to a queue that has another code there', NATS, async () => {
  const queues = (mail: number, refunds: number) => [
    queue(mail, { name: 'mail' }),
    queue(refunds, { name: 'refunds' }),
  ];
  await using system = await ReplicatedCluster.create({ ...settings, services: queues(41, 42) });
  await startHome(system);
  const b = await system.configure('b', {}, { services: queues(42, 41) });
  await b.startDispatcher();
  await joined(system, 'b');
  const reason = /has the code 41 at its home a, but 42 at the client's node/;
  assert.match((await post(system, 'b')).text, reason);
  const publisher = await b.publisher(quiet);
  const publish = () => publisher.publish(42, 'x', { timeoutMs: LIMIT });
  await assert.rejects(publish(), reason);

  // The next session with the home must name the queue again.
  await system.stop('a');
  await startHome(system);
  await assert.rejects(publish(), reason);
  assert.deepEqual([await system.depth('a', 41), await system.depth('a', 42)], [0, 0]);
});
