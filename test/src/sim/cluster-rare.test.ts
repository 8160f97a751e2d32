// Cluster situations that only few seeds reach. Each test injects a bug to find such a seed, and then checks that the
// seed passes without the bug.

import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { Type } from '@trunkline/proto/internal';
import { StrandedClients } from '../../../dispatcher/dist/cluster/stranded-clients.js';
import { ClusterHistory } from '../../../dispatcher/dist/cluster/streams/cluster-history.js';
import { StreamRouter } from '../../../dispatcher/dist/cluster/streams/stream-router.js';
import { BulkTaskQueue } from '../../../dispatcher/dist/core/bulk-task-queue.js';
import { Subscriptions } from '../../../dispatcher/dist/protocol/subscriptions.js';
import { SubscriptionEntry } from '../../../subscriber-sdk/dist/subscriptions/subscription-entry.js';
import { ClusterSimulation, type ClusterTerms } from './cluster.js';
import { dropMessages, patch } from './patch.js';
import { record, ScriptedCluster, SETTLED } from './scripted-cluster.js';
import { searchSeeds } from './seed-search.js';

interface RareCase {
  readonly what: string;
  readonly terms?: ClusterTerms;
  /** Injects the bug and returns a function that removes the bug. */
  readonly break: () => () => void;
  readonly finds: RegExp;
}

const SEEDS = 200;
const ignore = () => undefined;
/** These situations need clients that stay at a node that is cut off, as minimal clients do. */
const keepClients = (t: TestContext) => t.after(patch(StrandedClients, 'onTimer', ignore));

const cases: RareCase[] = [
  {
    what: 'a subscriber resumes on a node that lags behind',
    break: () => patch(SubscriptionEntry, 'take', (_self, original, args) => original(...args) || true),
    finds: /order|sequences/,
  },
  {
    what: 'two partitions have assigned the same sequence numbers',
    terms: { slow: true, alone: 'keep' },
    break: () => patch(ClusterHistory, 'reached', ignore),
    finds: /sequences|convergence/,
  },
  {
    what: 'the owner changes while a node keeps its upstream subscription',
    break: () => dropMessages(Type.GAP),
    finds: /no gap|without a gap/,
  },
];

for (const { what, terms = { slow: true }, break: breakIt, finds } of cases) {
  test(`sequence numbers and upstream subscriptions stay consistent when ${what}`, async (t) => {
    keepClients(t);
    const run = (seed: number) => new ClusterSimulation(seed, terms).run();
    const restore = breakIt();
    const seed = await searchSeeds(what, SEEDS, async (seed) => finds.test(await run(seed).then(String, String)));
    restore();
    assert.ok(seed !== undefined, 'no seed reaches this situation');
    assert.ok((await run(seed)) > 100);
  });
}

for (const [seed, terms, what] of [
  [189, { slow: true }, "a node reports a loss inside the ring that it fetches from a stream's new owner"],
  [226, {}, 'a node that is stopped while cut off from NATS releases its streams before they are taken over'],
  [106, {}, 'a node that loses NATS again before it has renewed its lease releases its streams in time'],
  [268, { wipes: true }, 'a node that finds the leases deleted for a second time waits for the nodes that it knew'],
  [131, {}, 'a node that is cut off from NATS as it starts joins later'],
] as const) {
  test(`${what} (seed ${seed})`, async (t) => {
    keepClients(t);
    assert.ok((await new ClusterSimulation(seed, terms).run()) > 100);
  });
}

/**
 * Cuts a node off from NATS while its time-sliced tasks make no progress. Returns the largest number of upstream
 * subscriptions that one request had at the same time.
 */
async function loseLeaseWhileBusy(): Promise<number> {
  const system = new ScriptedCluster([{ code: 1 }]);
  const nodes = ['a', 'b'];
  for (const node of nodes) await system.start(node);
  await system.wait(SETTLED);
  const open = new Map<unknown, number>();
  let most = 0;
  system.provide(nodes, 1, (subscription) => {
    const count = (change: number) => open.set(subscription.params, (open.get(subscription.params) ?? 0) + change);
    most = Math.max(most, count(1).get(subscription.params)!);
    subscription.signal.addEventListener('abort', () => count(-1));
    subscription.respond('value');
  });
  const { client } = system.client('a');
  const events = Array.from({ length: 20 }, (_, params) => record(client.subscribe(1, { params })));
  await system.wait(SETTLED);
  const before = events.flat().length;
  system.nodes.get('b')!.dispatcher.core.bulkTasks.resume = () => false;
  system.log.cut('b');
  await system.wait(15_000);
  assert.ok(events.flat().length > before, 'the other node takes streams over');
  return most;
}

test('a busy node that loses its lease releases its streams before another node takes them over', async () => {
  assert.equal(await loseLeaseWhileBusy(), 1);
});

test('canary: detects a node without a lease that releases its streams in time slices', async (t) => {
  t.after(patch(BulkTaskQueue, 'runUntil', ignore));
  assert.equal(await loseLeaseWhileBusy(), 2);
});

/**
 * Moves a stream to a node that lags behind the previous owner, and does not move the stream at once: it is too busy, or
 * still waits for its first response. Returns the number of responses that a subscriber at the third node receives twice.
 */
async function moveToLaggingNode(cause: 'busy' | 'waiting'): Promise<number> {
  const system = new ScriptedCluster([{ code: 1 }]);
  const { world, network, nodes } = system;
  for (const node of ['a', 'b', 'c']) await system.start(node);
  await system.wait(SETTLED);
  let sent = 0;
  const provide = (node: string) =>
    system.provide([node], 1, function tick(subscription) {
      if (subscription.respond(++sent)) world.later(20, () => tick(subscription));
    });
  const first = provide('a');
  provide('b');
  await system.wait(1000);
  const { process, dispatcher } = nodes.get('b')!;
  let params = 0;
  while (dispatcher.cluster!.ownerOf(1, `${params}`) !== 'a') params++;
  const received: unknown[] = [];
  const subscribeAtB = () => system.client('b').client.subscribe(1, { params }, () => {});
  if (cause === 'busy') subscribeAtB();
  system.client('c').client.subscribe(1, { params }, (message) => void received.push(message.json()));
  await system.wait(1000);
  for (const wire of network.wires) {
    if (wire.dialler === process && wire.acceptor.name === 'a') wire.toDialler.spike = 1500;
  }
  if (cause === 'busy') {
    await system.wait(300);
    const { bulkTasks } = dispatcher.core;
    const until = world.now + 2000;
    const resume = bulkTasks.resume.bind(bulkTasks);
    bulkTasks.resume = (...args) => world.now >= until && resume(...args);
  } else {
    subscribeAtB();
    // The request of c arrives just after the first response.
    for (const wire of network.wires) {
      if (wire.dialler.name === 'c' && wire.acceptor === process) wire.toAcceptor.spike = 1000;
    }
    await system.wait(800);
  }
  for (const wire of [...network.wires]) if (wire.dialler === first) network.break(wire, 1);
  first.kill();
  await system.wait(1900);
  assert.ok(received.length > 0);
  return received.length - new Set(received).size;
}

test('a new owner that receives a request before the stream has moved sends no response twice', async () => {
  assert.equal(await moveToLaggingNode('busy'), 0);
});

test('a new owner that has had its first response from the previous owner sends no response twice', async () => {
  assert.equal(await moveToLaggingNode('waiting'), 0);
});

test('canary: detects a new owner that serves a request before the stream has moved', async (t) => {
  t.after(
    patch(Subscriptions, 'stream', (_self, original, args) => {
      const restore = patch(StreamRouter, 'follow', ignore);
      try {
        return original(...args);
      } finally {
        restore();
      }
    }),
  );
  assert.ok((await moveToLaggingNode('busy')) > 0);
});

/**
 * Isolates two nodes while the third restarts and begins a new history, then reconnects the two nodes one at a time.
 */
async function startNewHistory(t: TestContext, keep: string | object = 'last'): Promise<void> {
  keepClients(t);
  const sim = new ClusterSimulation(1, { keep });
  const { world, log } = sim;
  const steps = [
    () => {},
    () => log.cut('c'),
    () => log.cut('b'),
    () => sim.stop(sim.nodes.get('a')!),
    () => {
      for (const watcher of sim.watchers) watcher.restarts = 0;
      log.restore('b');
    },
    () => log.restore('c'),
  ];
  for (const step of steps) {
    step();
    await world.run(world.now + 12_000);
  }
  await sim.converge();
  await sim.flows();
  assert.ok(
    sim.watchers.every(({ restarts }) => restarts > 0),
    'every subscriber is notified that its history is lost',
  );
}

const RING = { ring: 1000 };

for (const [what, keep] of Object.entries({ 'a value': 'last', events: RING })) {
  test(`the sequence numbers of ${what} stay consistent when the cluster begins a new history while nodes are isolated`, (t) =>
    startNewHistory(t, keep));
}

test('canary: detects a node that keeps the streams of an outdated history', async (t) => {
  t.after(patch(ClusterHistory, 'endOutdated', ignore));
  await assert.rejects(startNewHistory(t), /history is lost/);
});

test('canary: detects an owner that serves a node with a different history', async (t) => {
  t.after(patch(ClusterHistory, 'isEpochOf', () => true));
  await assert.rejects(startNewHistory(t, RING), /order|sequences/);
});
