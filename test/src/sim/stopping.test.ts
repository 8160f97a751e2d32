// A stopping dispatcher serves what its jobs need, sends other clients away, and reports what it no longer serves.

import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { Session } from '@trunkline/proto/internal';
import type { Subscription as Run } from '@trunkline/publisher/core';
import type { Client } from '@trunkline/subscriber/core';
import { relayTo } from '../support/memory-relays.js';
import { pushed } from '../support/pushed.js';
import { addressOf, record, ScriptedCluster, SETTLED } from './scripted-cluster.js';

const [TICKS, SLEEP, JOBS, FOLLOW_UPS, PUSHED] = [1, 2, 3, 4, 5];
const SERVICES = [
  { code: TICKS, keep: 'last' },
  { code: SLEEP, keep: 'none' },
  { code: JOBS, kind: 'queue', storage: 'memory' },
  { code: FOLLOW_UPS, kind: 'queue', storage: 'memory' },
  { code: PUSHED, ...pushed },
];
const NODES = ['a', 'b'];
const LONG = 10_000;

/** Starts two dispatchers. In a cluster, `a` is the home. */
async function started(kind: 'node' | 'single dispatcher') {
  const system = new ScriptedCluster(SERVICES, kind !== 'node');
  for (const node of NODES) await system.start(node, { drain: '20s' });
  const calls: number[] = [];
  const sleep = async (run: Run) => {
    calls.push(Number(run.params));
    await system.sleep(Number(run.params));
    run.respond('done', { final: true });
  };
  const tick = async (run: Run) => {
    for (; !run.signal.aborted; await system.sleep(200)) run.respond('tick');
  };
  system.provide(NODES, TICKS, (run) => void tick(run));
  const sleeper = system.provide(NODES, SLEEP, sleep);
  await system.wait(SETTLED);
  return {
    system,
    calls,
    sleep,
    sleeper,
    async beginStop(node: string) {
      await system.wait(500);
      void system.nodes.get(node)!.dispatcher.stop();
      await system.wait(1000);
    },
    runJob(worker: Client, job = () => system.sleep(LONG)) {
      const steps: string[] = [];
      worker.consume(JOBS, { group: 'g' }, async () => {
        steps.push('started');
        await job();
        steps.push('finished');
      });
      void system.publisher('b').publisher.publish(JOBS, 'job');
      return steps;
    },
    async assertFed(...streams: string[][]) {
      for (const events of streams) events.length = 0;
      await system.wait(1000);
      for (const events of streams) assert.deepEqual(new Set(events), new Set(['tick']));
    },
  };
}

const nodeOf = ({ connection }: Pick<Client, 'connection'>) =>
  NODES.find((node) => connection.state === 'open' && connection.address === addressOf(node));
const read = (client: Client) => [1, 2, 3, 4, 5, 6].map((params) => record(client.subscribe(TICKS, { params })));

function withoutLeave({ mock }: TestContext): void {
  const { peerHas } = Session.prototype;
  mock.method(Session.prototype, 'peerHas', function (this: Session, feature: Parameters<typeof peerHas>[0]) {
    return feature !== 'leave' && peerHas.call(this, feature);
  });
}

for (const kind of ['node', 'single dispatcher'] as const) {
  test(`while a ${kind} waits for a job, idle clients with another address move, and the others are served`, async () => {
    const { system, runJob, beginStop, assertFed } = await started(kind);
    const clients = [system.client('b', 'a'), system.client('b', 'a'), system.client('b')].map(({ client }) => client);
    const streams = clients.flatMap(read);
    runJob(clients[0]!);
    await beginStop('b');
    assert.deepEqual(clients.map(nodeOf), ['b', 'a', 'b']);
    await assertFed(...streams);
  });

  test(`a call that begins late in the drain of a ${kind} runs once`, async () => {
    const { system, runJob, beginStop, calls } = await started(kind);
    const { client } = system.client('b', 'a');
    runJob(client, () => system.sleep(17_000));
    await beginStop('b');
    await system.wait(14_000);
    const answer = client.request(SLEEP, { params: LONG });
    await system.wait(2 * LONG);
    assert.deepEqual([(await answer).text(), calls], ['done', [LONG]]);
  });

  test(`a stopping ${kind} refuses a client without the feature leave, which then tries its next address`, async (t) => {
    withoutLeave(t);
    const { system, runJob, beginStop } = await started(kind);
    runJob(system.client('b').client);
    await beginStop('b');
    const { client } = system.client('b', 'a');
    await system.wait(3000);
    assert.equal(nodeOf(client), 'a');
  });

  test(`a caller and its provider leave a stopping ${kind} after their call, which runs once`, async () => {
    const { system, runJob, beginStop, calls, sleep, sleeper } = await started(kind);
    sleeper.kill();
    const provider = system.publisher('b', 'a');
    provider.publisher.provide(SLEEP, sleep);
    await system.wait(1000);
    const { client } = system.client('b', 'a');
    runJob(system.client('b').client);
    const answer = client.request(SLEEP, { params: 2000 });
    await beginStop('b');
    assert.deepEqual([client, provider].map(nodeOf), ['b', 'b']);
    await system.wait(1500);
    assert.deepEqual([[client, provider].map(nodeOf), calls], [['a', 'a'], [2000]]);
    assert.equal((await answer).text(), 'done');
  });
}

for (const [handover, releaseDelay, linkDelay] of [
  ['a fast handover', 10, 0],
  ['a handover with a slow link', 10, 50],
  ['a slow handover', 1500, 50],
] as const) {
  test(`a call that waits at its new owner during ${handover} runs once`, async (t) => {
    const { system, calls } = await started('node');
    const { cluster } = system.nodes.get('b')!.dispatcher;
    const params = [300, 301, 302, 303, 304, 305].find((each) => cluster!.ownerOf(SLEEP, String(each)) === 'b')!;
    const { client } = system.client('b', 'a');
    await system.wait(100);
    t.mock.method(system.log, 'wait', () => 10);
    const release = cluster!.membership.confirmRelease.bind(cluster!.membership);
    cluster!.membership.confirmRelease = (change) => system.world.later(releaseDelay, () => release(change));
    for (const wire of system.network.wires) if (wire.dialler.name === 'b') wire.toDialler.spike = linkDelay;
    void system.nodes.get('b')!.dispatcher.stop();
    await system.world.until(LONG, 1, () => cluster!.ownerOf(SLEEP, String(params)) === 'a');
    const answer = client.request(SLEEP, { params }).then((message) => [message.text(), nodeOf(client)]);
    await system.wait(LONG);
    assert.deepEqual(calls, [params]);
    assert.deepEqual(await answer, ['done', 'b']);
  });
}

for (const [outcome, nodes, expected] of [
  ['completes a call whose provider moves to the new owner', ['b', 'a'], [200, 300]],
  ['does not wait for a call whose provider cannot move', ['b'], [200]],
] as const) {
  test(`a stopping node ${outcome}`, async () => {
    const { system, calls, sleep, sleeper } = await started('node');
    sleeper.kill();
    system.publisher(...nodes).publisher.provide(SLEEP, sleep);
    const { client } = system.client('b');
    await system.wait(SETTLED);
    const answered: number[] = [];
    const call = (params: number) => void client.request(SLEEP, { params }).then(() => answered.push(params));
    call(200);
    await system.wait(10);
    system.world.later(150, () => call(300));
    const began = system.world.now;
    await system.stop('b');
    assert.deepEqual([calls, answered, system.world.now - began < 2000], [expected, expected, true]);
  });
}

test('a stopping relay completes a call whose provider connected after the request', async () => {
  const { system, calls, sleep, sleeper } = await started('single dispatcher');
  sleeper.kill();
  system.reload('b', [{ code: SLEEP, providers: [relayTo(addressOf('a'))] }, ...SERVICES.slice(2)]);
  await system.wait(SETTLED);
  void system.client('b', 'a').client.request(SLEEP, { params: 500 });
  await system.wait(50);
  system.provide(['a'], SLEEP, sleep);
  await system.wait(50);
  await system.stop('b');
  await system.wait(SETTLED);
  assert.deepEqual(calls, [500]);
});

test('a job at a stopping node can make calls on its own, a second and a new connection', async () => {
  const { system, runJob, beginStop } = await started('node');
  const [worker, second] = [system.client('b', 'a').client, system.client('b').client];
  const steps = runJob(worker, async () => {
    await system.sleep(2000);
    for (const client of [worker, second, system.client('b', 'a').client]) await client.request(SLEEP, { params: 1 });
  });
  await beginStop('b');
  await system.wait(3000);
  assert.deepEqual([steps, nodeOf(worker)], [['started', 'finished'], 'a']);
});

test('a node accepts a new connection while it completes a call', async () => {
  const { system, beginStop, sleep, sleeper } = await started('node');
  sleeper.kill();
  system.provide(['b'], SLEEP, sleep);
  await system.wait(1000);
  void system.client('a').client.request(SLEEP, { params: LONG });
  await beginStop('b');
  const sequences: number[] = [];
  void system
    .publisher('b')
    .publisher.publish(FOLLOW_UPS, 'next')
    .then((sequence) => sequences.push(sequence));
  await system.wait(1000);
  assert.deepEqual(sequences, [1]);
});

for (const stopping of NODES) {
  test(`a job away from the home runs once while ${stopping === 'a' ? 'the home' : 'its node'} stops`, async () => {
    const { system, runJob, beginStop } = await started('node');
    const { publisher } = system.publisher('b');
    const steps = runJob(system.client('b', 'a').client, async () => {
      await system.sleep(LONG);
      if (stopping === 'b') await publisher.publish(FOLLOW_UPS, 'next');
    });
    await beginStop(stopping);
    await system.wait(LONG);
    assert.deepEqual(steps, ['started', 'finished']);
    assert.equal(system.nodes.get(stopping)!.dispatcher.peers.size, 0);
  });
}

test('without the feature leave, an idle worker leaves a stopping node, and a subscriber is served until it stops', async (t) => {
  withoutLeave(t);
  const { system, runJob, beginStop, assertFed } = await started('node');
  const [idle, reader] = [system.client('b', 'a').client, system.client('b', 'a').client];
  idle.consume(FOLLOW_UPS, { group: 'g' }, () => {});
  const streams = read(reader);
  runJob(system.client('b').client);
  await beginStop('b');
  assert.deepEqual([idle, reader].map(nodeOf), ['a', 'b']);
  await assertFed(...streams);
  await system.wait(2 * LONG);
  assert.deepEqual([idle, reader].map(nodeOf), ['a', 'a']);
  await assertFed(...streams);
});

test('a client that waits for a call at a node that has left keeps its streams', async () => {
  const { system, beginStop, assertFed, sleep, sleeper } = await started('node');
  sleeper.kill();
  system.provide(['a'], SLEEP, sleep);
  await system.wait(1000);
  const [caller, idle] = [system.client('b', 'a').client, system.client('b').client];
  const streams = read(caller);
  read(idle);
  void caller.request(SLEEP, { params: LONG });
  await beginStop('b');
  assert.deepEqual([caller, idle].map(nodeOf), ['b', undefined]);
  await assertFed(...streams);
});

test('while a single dispatcher waits for a call, its streams are stale, and idle clients without leave are disconnected', async (t) => {
  withoutLeave(t);
  const { system, beginStop } = await started('single dispatcher');
  const [caller, idle] = [system.client('b', 'a').client, system.client('b', 'a').client];
  const events = record(caller.subscribe(TICKS));
  read(idle);
  void caller.request(SLEEP, { params: LONG });
  await beginStop('b');
  assert.deepEqual([events.at(-1), nodeOf(idle)], ['stale: the dispatcher is shutting down', 'a']);
});

test('the pushed streams of a stopping single dispatcher are stale, and new ones wait', async () => {
  const { system, runJob, beginStop } = await started('single dispatcher');
  const { client } = system.client('b');
  const before = client.subscribe(PUSHED, {}, () => {});
  runJob(client);
  await beginStop('b');
  const after = record(client.subscribe(PUSHED, { params: 1 }));
  await system.wait(500);
  assert.deepEqual([before.state, after], ['stale', []]);
});

for (const centrals of [['b'], ['b', 'a']]) {
  test(`an edge with a call at a stopping central ${centrals.length > 1 ? 'fails over' : 'is stale'}`, async () => {
    const { system, beginStop, assertFed, calls } = await started('single dispatcher');
    const providers = centrals.map((node) => relayTo(addressOf(node)));
    const services = SERVICES.slice(0, 2).map((service) => ({ ...service, providers, sendHandler: 'failover' }));
    await system.start('e');
    system.reload('e', services);
    await system.wait(500);
    const { client } = system.client('e');
    const events = record(client.subscribe(TICKS));
    void client.request(SLEEP, { params: LONG });
    await beginStop('b');
    void client.request(SLEEP, { params: 1 });
    if (centrals.length === 1) assert.match(events.at(-1)!, /^stale/);
    else {
      await assertFed(events);
      assert.deepEqual(calls, [LONG, 1]);
    }
  });
}
