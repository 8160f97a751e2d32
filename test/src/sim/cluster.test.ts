import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Type } from '@trunkline/proto/internal';
import { Fence } from '../../../dispatcher/dist/cluster/membership/fence.js';
import { Membership } from '../../../dispatcher/dist/cluster/membership/membership.js';
import { OwnLease } from '../../../dispatcher/dist/cluster/membership/own-lease.js';
import { PastOwners } from '../../../dispatcher/dist/cluster/membership/past-owners.js';
import { ClusterHistory } from '../../../dispatcher/dist/cluster/streams/cluster-history.js';
import { NodeProvider } from '../../../dispatcher/dist/cluster/streams/node-provider.js';
import { ProviderSessions } from '../../../dispatcher/dist/protocol/provider-sessions.js';
import { ProviderSession } from '../../../publisher-sdk/dist/provider-session.js';
import { ClusterSimulation, type ClusterTerms } from './cluster.js';
import { patch } from './patch.js';

/** `cluster.long.ts` runs more seeds. */
const SEEDS = 3;

/** Runs seeds until one fails. Returns the failure, or undefined if all seeds pass. */
async function firstFailure(seeds = SEEDS, terms: ClusterTerms = {}): Promise<unknown> {
  for (let seed = 1; seed <= seeds; seed++) {
    try {
      const messages = await new ClusterSimulation(seed, terms).run();
      assert.ok(messages > 100, `seed ${seed} delivered ${messages} messages`);
    } catch (error) {
      return `seed ${seed}: ${(error as Error).stack}`;
    }
  }
  return undefined;
}

test('each stream has one upstream subscription while nodes stop, pause or lose the lease store', async () => {
  assert.equal(await firstFailure(), undefined);
});

test('each stream has one upstream subscription while the lease store loses all leases', async () => {
  assert.equal(await firstFailure(2, { wipes: true }), undefined);
});

test('canary: detects a node that does not wait for vanished leases to expire', async (t) => {
  t.after(patch(Membership, 'outwaitLostLeases', () => undefined));
  assert.match(String(await firstFailure(60, { wipes: true })), /one upstream/);
});

test('canary: detects an owner that does not wait for the previous owner', async (t) => {
  t.after(patch(PastOwners, 'mayBeHeld', () => false));
  assert.match(String(await firstFailure(60)), /one upstream/);
});

test('canary: detects a node that keeps its streams without a lease', async (t) => {
  t.after(patch(Fence, 'isFenced', () => false));
  assert.match(String(await firstFailure(60)), /one upstream/);
});

test('canary: detects a restarted node that reuses its incarnation', async (t) => {
  t.after(patch(OwnLease, 'begin', (_self, original, [, isAlone]) => original('always the same', isAlone)));
  assert.match(String(await firstFailure(60)), /one upstream|convergence/);
});

test('canary: detects an owner that restarts the sequence numbers', async (t) => {
  t.after(patch(ClusterHistory, 'take', () => undefined));
  assert.match(String(await firstFailure(60)), /sequences|losses|order/);
});

test('with alone "keep" all subscribers recover after partitions have run independently', async () => {
  assert.equal(await firstFailure(SEEDS, { alone: 'keep' }), undefined);
});

/** Starts three healthy nodes, each with a subscriber to all streams. */
async function calm(terms: ClusterTerms): Promise<ClusterSimulation> {
  const sim = new ClusterSimulation(3, terms);
  await sim.converge();
  // Wait until every node owns its share of the streams.
  await sim.world.run(sim.world.now + 5000);
  await sim.converge();
  for (const watcher of sim.watchers) {
    watcher.gaps = 0;
    watcher.stale = 0;
  }
  return sim;
}

test('a subscriber that moves to a partition with an earlier owner is served there', async () => {
  const sim = await calm({ alone: 'keep' });
  for (const name of ['a', 'b']) sim.log.cut(name);
  await sim.world.run(sim.world.now + 10_000);
  await sim.flows(sim.watchers.slice(-sim.watchers.length / 3));
  sim.network.block('subscriber-2', sim.nodes.get('c')!.process.name);
  await sim.world.run(sim.world.now + 10_000);
  await sim.flows();
});

const reported = ({ watchers }: ClusterSimulation) =>
  watchers.reduce((sum, { gaps, stale }) => ({ gaps: sum.gaps + gaps, stale: sum.stale + stale }), {
    gaps: 0,
    stale: 0,
  });

test('a rolling restart reports each handover as a gap and causes no stale stream', async () => {
  const sim = await calm({ keep: { ring: 1000 } });
  for (const node of [...sim.nodes.values()]) {
    sim.stop(node);
    await sim.world.run(sim.world.now + 10_000);
    await sim.converge();
  }
  assert.equal(reported(sim).stale, 0);
  assert.ok(sim.watchers.every(({ gaps }) => gaps > 0));
});

test('a subscriber of a killed node resumes on another node without loss or a new upstream subscription', async () => {
  const sim = await calm({ keep: { ring: 1000 }, dialled: ['a'] });
  const { asked } = sim;
  assert.equal(asked, sim.runs.size);
  sim.nodes.get('b')!.process.kill();
  await sim.world.run(sim.world.now + 10_000);
  await sim.converge();
  assert.deepEqual({ asked: sim.asked, ...reported(sim) }, { asked, gaps: 0, stale: 0 });
});

test('stream ownership follows the node to which the provider is connected', async () => {
  const sim = new ClusterSimulation(1, { dialled: [] });
  await sim.world.run(sim.world.now + 5000);
  const first = sim.offerAt('a');
  await sim.converge(3000);
  first.kill();
  sim.offerAt('c');
  await sim.world.run(sim.world.now + 5000);
  await sim.converge(3000);
  assert.equal(sim.asked, sim.runs.size);
  assert.equal(sim.asked, 2 * (sim.watchers.length / 3));
});

test('a node that cannot reach the provider leaves its streams to other nodes', async () => {
  const sim = await calm({});
  const { a } = Object.fromEntries(sim.nodes);
  sim.network.block(a!.process.name, 'provider');
  await sim.world.run(sim.world.now + 15_000);
  await sim.converge(5000);
  const streams = [...a!.dispatcher.registry.allStreams()];
  assert.equal(streams.length, sim.watchers.length / 3);
  assert.ok(streams.every(({ upstreams }) => upstreams.every(({ provider }) => provider instanceof NodeProvider)));
});

test('the streams of a killed owner become stale once, and live only when a provider answers', async () => {
  const sim = await calm({ keep: 'last' });
  const staying = sim.watchers.filter((_, index) => index < (sim.watchers.length * 2) / 3);
  sim.nodes.get('c')!.process.kill();
  await sim.world.run(sim.world.now + 15_000);
  await sim.converge();
  assert.equal(Math.max(...staying.map(({ stale }) => stale)), 1);
});

test("a handover waits until a slow provider has processed the previous owner's messages", async () => {
  const sim = await calm({ keep: { ring: 1000 } });
  const a = sim.nodes.get('a')!;
  for (const wire of sim.network.wires) {
    if (wire.dialler === a.process && wire.acceptor.name === 'provider') wire.toAcceptor.spike = 400;
  }
  const { asked } = sim;
  sim.stop(a);
  await sim.world.run(sim.world.now + 10_000);
  await sim.converge();
  assert.ok(sim.asked > asked);
  assert.deepEqual({ doubled: sim.doubled, stale: reported(sim).stale }, { doubled: 0, stale: 0 });
});

test('a provider without SYNC support receives no SYNC and does not delay a handover', async (t) => {
  t.after(
    patch(ProviderSessions, 'up', (_self, original, [provider, session]) =>
      original(provider, Object.assign(session as object, { peerFeatures: [] })),
    ),
  );
  const types = new Set<unknown>();
  t.after(patch(ProviderSession, 'onControl', (_self, original, args) => types.add(args[0]) && original(...args)));
  const sim = await calm({ keep: { ring: 1000 } });
  sim.stop(sim.nodes.get('a')!);
  await sim.world.run(sim.world.now + 10_000);
  await sim.converge();
  assert.deepEqual(
    [types.has(Type.CANCEL), types.has(Type.SYNC), sim.doubled, reported(sim).stale],
    [true, false, 0, 0],
  );
});

test('a provider that never answers SYNC delays a handover until the lease expires', async (t) => {
  t.after(patch(ProviderSession, 'onControl', (_self, original, args) => args[0] === Type.SYNC || original(...args)));
  const sim = await calm({});
  sim.stop(sim.nodes.get('a')!);
  await sim.world.run(sim.world.now + 10_000);
  await sim.converge(60_000);
  assert.equal(sim.doubled, 0);
});
