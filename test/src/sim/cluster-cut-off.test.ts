// Clients leave a node that is cut off, and stay while NATS is down for all nodes.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { Connection, Session, silentLog } from '@trunkline/proto/internal';
import { Client } from '@trunkline/subscriber/core';
import { SimProcess } from '../support/simulated-runtime.js';
import { CONFIGURED, LEASE, OperatedCluster } from './replication/operated-cluster.js';
import { limits } from './scenario.js';
import { record, ScriptedCluster, SETTLED } from './scripted-cluster.js';

const NODES = ['a', 'b', 'c'];

async function started(alone: 'keep' | 'stop'): Promise<ScriptedCluster> {
  const system = new ScriptedCluster([{ code: 1 }, { code: 2, kind: 'queue', storage: 'memory' }]);
  system.alone = alone;
  for (const node of NODES) await system.start(node);
  await system.wait(SETTLED);
  return system;
}

/** Makes the nodes treat every client like a minimal one, which lacks the feature `move`. */
function withoutMove({ mock }: TestContext): void {
  const { peerHas } = Session.prototype;
  mock.method(Session.prototype, 'peerHas', function (this: Session, feature: Parameters<typeof peerHas>[0]) {
    return feature !== 'move' && peerHas.call(this, feature);
  });
}

for (const kind of ['SDK', 'minimal']) {
  for (const alone of ['keep', 'stop'] as const) {
    test(`${kind} publishers, workers and subscribers leave a node that is cut off, with alone: ${alone}`, async (t) => {
      if (kind === 'minimal') withoutMove(t);
      const system = await started(alone);
      system.provide(['a'], 1, (subscription) => void subscription.respond('x'));
      const { publisher } = system.publisher('b', 'c', 'a');
      const jobs: string[] = [];
      system.client('b', 'c', 'a').client.consume(2, { group: 'g' }, (job) => void jobs.push(job.text()));
      const subscription = system.client('b', 'c', 'a').client.subscribe(1, {}, () => {});
      await system.wait(1000);
      system.cutOff('b');
      void publisher.publish(2, 'first');
      await system.wait(9000);
      assert.deepEqual([jobs, subscription.state], [['first'], 'live']);
      assert.deepEqual(
        [...system.nodes.values()].map(({ dispatcher }) => dispatcher.isInContact),
        [true, false, true],
      );
      void system.publisher('b', 'c').publisher.publish(2, 'newcomer');
      await system.wait(5000);
      assert.deepEqual(jobs, ['first', 'newcomer']);
    });
  }

  test(`live streams of ${kind} clients that wait for a queue run on while NATS is down for all nodes`, async (t) => {
    if (kind === 'minimal') withoutMove(t);
    const system = await started('keep');
    let runs = 0;
    system.publisher('b', 'c').publisher.provide(1, (subscription) => void subscription.respond(`run ${++runs}`));
    await system.wait(1000);
    const { client } = system.client('b', 'c');
    client.consume(2, { group: 'g' }, () => {});
    const events = record(client.subscribe(1));
    await system.wait(1000);
    for (const node of NODES) system.cutOff(node);
    await system.wait(30_000);
    assert.deepEqual(events, ['accepted', 'live', 'run 1']);
  });
}

test('a provider that is connected to one node moves to the rest of the cluster', async () => {
  const system = await started('keep');
  system.publisher('b', 'c').publisher.provide(1, (subscription) => void subscription.respond('x'));
  const subscriptions = ['a', 'b'].map((node) => system.client(node, 'c').client.subscribe(1, {}, () => {}));
  await system.wait(1000);
  system.cutOff('b');
  await system.wait(10_000);
  assert.deepEqual(
    subscriptions.map(({ state }) => state),
    ['live', 'live'],
  );
});

test('a client stays at a node that is cut off if only that node has its queue', async () => {
  const system = await started('keep');
  const { publisher, connection } = system.publisher('a', 'b');
  publisher.provide(1, () => {});
  void publisher.publish(2, 'job');
  await system.wait(1000);
  const { session } = connection;
  system.cutOff('a');
  await system.wait(20_000);
  assert.equal(session?.state, 'open');
});

test('a subscriber leaves a node that is cut off if its source is stale there', async () => {
  const system = await started('keep');
  system.provide(['b'], 1, (subscription) => void subscription.stale('no access token'));
  const subscription = system.client('b', 'c').client.subscribe(1, {}, () => {});
  await system.wait(1000);
  assert.equal(subscription.state, 'stale');
  system.cutOff('b');
  system.provide(['c'], 1, (served) => void served.respond('x'));
  await system.wait(15_000);
  assert.equal(subscription.state, 'live');
});

/** Connects a worker to a standby. Its jobs take five leases and have one attempt, and a login takes a second. */
async function workerAtStandby() {
  const system = new OperatedCluster(1);
  for (const node of system.nodes) {
    node.settings.services = [{ code: CONFIGURED, kind: 'queue', maxDeliveries: 1 }];
    system.start(node);
  }
  await system.until('progress', 'two standbys', () => system.home !== undefined && system.standbys.length === 2);
  const [standby, home] = [system.standbys[0]!, system.home!];
  const sleep = (ms: number) => new Promise<void>((resolve) => system.world.later(ms, resolve));
  const process = new SimProcess(system.world, 'worker', limits);
  let logins = 0;
  const connection = new Connection({
    context: process.context,
    transport: system.network.transport(process),
    addresses: [standby.address, home.address],
    log: silentLog,
    token: async () => {
      logins++;
      await sleep(1000);
      return 'token';
    },
  });
  const jobs: string[] = [];
  new Client(connection).consume(CONFIGURED, { group: 'g' }, async ({ signal }) => {
    await sleep(5 * LEASE);
    jobs.push(signal.aborted ? 'aborted' : 'finished');
  });
  await system.wait(SETTLED);
  return {
    system,
    jobs,
    isScouting: () => logins > 1,
    hasMoved: () => connection.address === home.address,
    cutLease: () => system.leases.cut(standby.name),
    publish: () => system.at(home, (publisher) => system.finish('publish', publisher.publish(CONFIGURED, 'job'))),
  };
}

test('a worker finishes its job before it leaves a node that still reaches the home', async () => {
  const { system, jobs, hasMoved, cutLease, publish } = await workerAtStandby();
  await publish();
  cutLease();
  await system.wait(12 * LEASE);
  assert.deepEqual([jobs, hasMoved()], [['finished'], true]);
});

test('a job that starts while its worker looks for another node loses no attempt', async () => {
  const { system, jobs, isScouting, cutLease, publish } = await workerAtStandby();
  cutLease();
  await system.until('progress', 'the worker looks for another node', isScouting);
  await publish();
  await system.wait(12 * LEASE);
  assert.deepEqual(jobs, ['aborted', 'finished']);
});
