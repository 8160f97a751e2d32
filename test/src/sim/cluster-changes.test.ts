// Planned changes of a cluster lose nothing silently and repeat nothing.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Subscription as Served } from '@trunkline/publisher/core';
import { FinishingRequests } from '../../../dispatcher/dist/cluster/streams/finishing-requests.js';
import { patch } from './patch.js';
import { record, ScriptedCluster, SETTLED } from './scripted-cluster.js';

const NODES = ['a', 'b', 'c'];
const range = (length: number) => Array.from({ length }, (_, index) => index);

async function started(services: object[], nodes = NODES, seed = 1): Promise<ScriptedCluster> {
  const system = new ScriptedCluster(services, false, seed);
  for (const node of nodes) await system.start(node);
  await system.wait(SETTLED);
  return system;
}

/** Returns a handler that responds every `ms` until its subscription ends. */
const ticking = ({ world }: ScriptedCluster, ms: number, body: string | Uint8Array = 'x') =>
  function tick(subscription: Served): void {
    if (subscription.signal.aborted) return;
    subscription.respond(body);
    world.later(ms, () => tick(subscription));
  };

/** Restarts every node while clients send requests. Returns the requests that did not run exactly once. */
async function restartUnderLoad(seed: number): Promise<string[]> {
  const system = await started([{ code: 1 }], NODES, seed);
  const { world } = system;
  const runs = new Map<number, number>();
  system.provide(NODES, 1, async ({ params }) => {
    runs.set(params as number, (runs.get(params as number) ?? 0) + 1);
    await system.sleep(world.dice.between(1, 1500));
    return 'done';
  });
  const clients = NODES.map((_, first) => system.client(...NODES.slice(first), ...NODES.slice(0, first)).client);
  const requests: string[][] = [];
  let isLoaded = true;
  const send = () => {
    requests.push(record(world.dice.pick(clients).subscribe(1, { params: requests.length })));
    if (isLoaded) world.later(world.dice.between(1, 60), send);
  };
  await system.wait(1000);
  send();
  for (const node of NODES) {
    await system.wait(SETTLED);
    await system.stop(node);
    await system.start(node);
  }
  await system.wait(SETTLED);
  isLoaded = false;
  await system.wait(10_000);
  return requests.flatMap((events, id) =>
    runs.get(id) === 1 && events.slice(-2).join() === 'done,end COMPLETED'
      ? []
      : [`${id} ran ${runs.get(id)}: ${events}`],
  );
}

test('every request runs exactly once during a rolling restart', async () => {
  for (let seed = 1; seed <= 2; seed++) assert.deepEqual(await restartUnderLoad(seed), [], `seed ${seed}`);
});

test('canary: detects a node that hands over requests in progress', async (t) => {
  t.after(patch(FinishingRequests, 'keep', () => false));
  assert.match(String(await restartUnderLoad(1)), /ran 2/);
});

test('a request that was accepted before its response is not handed over', async () => {
  const system = await started([{ code: 1 }], ['a']);
  let runs = 0;
  system.provide(['a', 'b'], 1, (subscription) => {
    runs++;
    system.world.later(SETTLED, () => subscription.respond('done', { final: true }));
  });
  const { client } = system.client('a');
  const requests = range(20).map((params) => record(client.subscribe(1, { params })));
  await system.wait(500);
  await system.start('b');
  await system.wait(2 * SETTLED);
  assert.deepEqual(new Set(requests.map((events) => events.at(-2))), new Set(['done']));
  assert.equal(runs, 20);
});

test('a request that never finishes delays neither other streams nor the shutdown', async () => {
  const system = await started([{ code: 1 }, { code: 2 }], ['a', 'b']);
  system.provide(['a', 'b'], 1, () => new Promise(() => {}));
  system.provide(['a', 'b'], 2, ticking(system, 100));
  await system.wait(1000);
  const { client } = system.client('a');
  for (const params of range(1500)) client.subscribe(1, { params }, () => {});
  const streams = range(20).map((params) => record(client.subscribe(2, { params })));
  await system.wait(1000);
  await system.stop('b');
  await system.wait(1000);
  assert.deepEqual(
    streams.flat().filter((event) => event.startsWith('stale')),
    [],
  );
});

test('a handover is reported as one gap before the next response, and counts as unrecorded', async () => {
  const params = range(10);
  const queue = { code: 2, kind: 'queue', storage: 'memory' };
  const system = await started([{ code: 1, keep: 'last', record: { queue: 2, params } }, queue], ['a']);
  let runs = 0;
  system.provide(['a', 'b'], 1, (subscription) => ticking(system, 100, `run ${++runs}`)(subscription));
  const { client } = system.client('a');
  const streams = params.map((id) => record(client.subscribe(1, { params: id })));
  await system.wait(1000);
  await system.start('b');
  await system.wait(SETTLED);
  await system.stop('b');
  await system.wait(1000);
  assert.ok(runs > params.length);
  for (const events of streams) {
    const seen = events.filter((event) => /^(run|gap)/.test(event));
    const changes = seen.filter((event, index) => event.startsWith('gap') || event !== seen[index - 1]);
    assert.match(changes.join(), /^run \d+(,gap 0 history,run \d+)*$/);
  }
  assert.equal(system.nodes.get('a')!.dispatcher.core.counters.unrecorded, runs - params.length);
});

test('a new subscriber gets a gap if the ring spans a handover', async () => {
  const system = await started([{ code: 1, keep: { ring: 1000 } }], ['a', 'b']);
  const first = system.provide(['b'], 1, ticking(system, 100));
  system.client('a').client.subscribe(1, {}, () => {});
  await system.wait(2000);
  first.kill();
  system.provide(['a'], 1, ticking(system, 100));
  await system.wait(10_000);
  const events = record(system.client('a').client.subscribe(1));
  await system.wait(200);
  assert.deepEqual(events.slice(0, 4), ['accepted', 'live', 'gap 0 history', 'x']);
});

test('a node that has not been reloaded yet ends no subscription', async () => {
  const system = await started([{ code: 1, limits: { maxParams: 4 } }], ['a', 'b']);
  system.provide(['b'], 1, ticking(system, 100));
  const changed = [{ code: 1, overflow: ['dropOldest', 'block'] }, { code: 2 }];
  system.reload('a', changed);
  await system.wait(500);
  const { client } = system.client('a');
  const allowed = record(client.subscribe(1, { params: 'long params', overflow: 'block' }));
  const added = range(20).map((params) => record(client.subscribe(2, { params })));
  await system.wait(60_000);
  assert.ok(allowed.includes('x'));
  system.reload('b', changed);
  system.provide(['a', 'b'], 2, ticking(system, 100));
  await system.wait(1000);
  assert.deepEqual(new Set(added.map((events) => events.at(-1))), new Set(['x']));
});

test('removing a service at one node ends only the subscriptions at that node', async () => {
  const system = await started([{ code: 1 }, { code: 2 }], ['a', 'b']);
  system.provide(['a', 'b'], 2, ticking(system, 100));
  await system.wait(1000);
  const subscribe = (node: string) => {
    const { client } = system.client(node);
    return range(20).map((params) => record(client.subscribe(2, { params })));
  };
  const [kept, ended] = [subscribe('a'), subscribe('b')];
  await system.wait(1000);
  system.reload('b', [{ code: 1 }]);
  await system.wait(2000);
  const later = subscribe('a');
  for (const events of kept) events.length = 0;
  await system.wait(1000);
  assert.deepEqual(new Set([...kept, ...later].map((events) => events.at(-1))), new Set(['x']));
  for (const events of ended) assert.match(events.at(-1)!, /SERVICE_REMOVED/);
});

/** Freezes a node with a subscriber for two seconds. Returns whether the provider had to wait for credit. */
async function holdsUpProvider(policies: readonly ('block' | 'dropOldest')[], closes = 0): Promise<boolean> {
  const system = await started([{ code: 1, overflow: ['dropOldest', 'block'] }], ['a', 'b']);
  const body = new Uint8Array(50_000);
  let isHeldUp = false;
  system.provide(['a'], 1, function tick(subscription: Served) {
    if (!subscription.respond(body)) isHeldUp = true;
    system.world.later(2, () => tick(subscription));
  });
  await system.wait(1000);
  const subscriptions = [];
  for (const overflow of policies) {
    subscriptions.push(system.client('b').client.subscribe(1, { overflow }, () => {}));
    await system.wait(100);
  }
  for (const subscription of subscriptions.slice(0, closes)) subscription.close();
  await system.wait(100);
  isHeldUp = false;
  system.nodes.get('b')!.process.pause();
  await system.wait(2000);
  return isHeldUp;
}

test('a frozen node holds up a provider only while one of its subscribers asks for block', async () => {
  assert.equal(await holdsUpProvider(['dropOldest']), false);
  assert.equal(await holdsUpProvider(['block']), true);
  assert.equal(await holdsUpProvider(['dropOldest', 'block']), true);
  assert.equal(await holdsUpProvider(['block', 'dropOldest'], 1), false);
});

test('a displaced node sends its clients away and leaves the lease of its successor alone', async () => {
  const system = await started([{ code: 1 }], ['a', 'b']);
  const old = system.nodes.get('b')!.dispatcher;
  system.provide(['a'], 1, ticking(system, 100));
  const events = record(system.client('b', 'a').client.subscribe(1));
  await system.wait(1000);
  const { lease, revision } = system.log.newest('b')!;
  const successor = system.log.append('b', { ...lease!, incarnation: 'next', key: 'next', addresses: [] }, revision);
  await system.wait(2000);
  assert.deepEqual([old.cluster!.membership.displaced, old.isMember, events.at(-1)], [true, false, 'x']);
  assert.equal([...old.peers.values()].filter(({ requests }) => requests.size > 0).length, 0);
  await system.stop('b');
  assert.equal(system.log.newest('b')!.revision, successor);
});

test('a node that returns from an outage does not displace its successor', async () => {
  const system = await started([{ code: 1 }], ['a', 'b']);
  const { lease } = system.log.newest('b')!;
  system.log.cut('b');
  await system.wait(3000);
  const successor = system.log.append('b', { ...lease!, incarnation: 'next', key: 'next', addresses: [] }, 0);
  system.log.restore('b');
  await system.wait(2000);
  assert.equal(system.log.newest('b')!.revision, successor);
  await system.wait(10_000);
  assert.ok(system.nodes.get('b')!.dispatcher.isMember, 'the node rejoins after the lease of its successor expired');
});
