// A cluster of dispatcher processes. The provider counts the upstream subscriptions that it receives.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FaultyProxy } from '../support/faulty-proxy.js';
import { flowing, LIMIT, ProcessCluster, staleOf } from '../support/process-cluster.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';

const REQUESTS = 30;

test(
  'three nodes share one upstream subscription per stream and take over the streams of a killed node',
  requires('nats-server'),
  async () => {
    await using system = await ProcessCluster.start();
    const [a, , c] = [
      await system.subscribe('a', REQUESTS),
      await system.subscribe('b', REQUESTS),
      await system.subscribe('c', REQUESTS),
    ];
    assert.equal(await system.upstreamCount(REQUESTS), REQUESTS);
    const shares = (await system.view('a')).map(({ upstreams }) => upstreams);
    assert.ok(
      shares.every((share) => share > 0),
      `each node owns some streams: ${shares}`,
    );
    assert.equal(
      shares.reduce((sum, share) => sum + share, 0),
      REQUESTS,
    );
    await system.node('b').dispatcher.kill();
    await system.settled(['a', 'c']);
    await flowing([...a, ...c], 'all streams deliver again');
    assert.equal(await system.upstreamCount(REQUESTS), REQUESTS + shares[1]!);
    const owned = async () => (await system.view('a')).reduce((sum, { upstreams }) => sum + upstreams, 0);
    await until(async () => (await owned()) === REQUESTS, 'the remaining nodes own all streams', LIMIT);
    for (const { disorder, ends, errors } of [...a, ...c]) assert.deepEqual([disorder, ends, errors], [0, [], []]);
  },
);

test('a graceful restart of one node does not make events on another node stale', requires('nats-server'), async () => {
  await using system = await ProcessCluster.start({ nodes: ['a', 'b'], service: { keep: 'none' } });
  const seen = await system.subscribe('a', REQUESTS);
  const { dispatcher } = system.node('b');
  dispatcher.signal('SIGTERM');
  assert.deepEqual(await dispatcher.ended(), { code: 0, signal: null });
  await system.settled(['a']);
  await flowing(seen, 'all streams deliver without node b');
  await system.node('b').startDispatcher();
  await system.settled();
  await flowing(seen, 'all streams deliver with node b');
  await system.upstreamCount(REQUESTS);
  assert.equal(staleOf(seen), 0);
  assert.ok((await system.view('a')).every(({ upstreams }) => upstreams > 0));
});

test(
  'a paused node loses its streams when its lease expires and does not duplicate them on resuming',
  requires('nats-server'),
  async () => {
    await using system = await ProcessCluster.start({ nodes: ['a', 'b'] });
    const seen = await system.subscribe('a', REQUESTS);
    await system.upstreamCount(REQUESTS);
    system.node('b').dispatcher.signal('SIGSTOP');
    await system.settled(['a']);
    await flowing(seen, 'all streams deliver without node b');
    await system.upstreamCount(REQUESTS);
    system.node('b').dispatcher.signal('SIGCONT');
    await system.settled(['a', 'b']);
    await flowing(seen, 'all streams deliver with node b');
    await system.upstreamCount(REQUESTS);
  },
);

test('a brief NATS outage causes no new upstream subscriptions', requires('nats-server'), async () => {
  await using system = await ProcessCluster.start({ nodes: ['a', 'b'] });
  const seen = await system.subscribe('a', REQUESTS);
  const before = await system.upstreamCount(REQUESTS);
  await system.nats.kill();
  await system.nats.start();
  await system.settled();
  await flowing(seen, 'all streams deliver again');
  assert.equal(await system.upstreamCount(REQUESTS), before);
});

test('owners keep their streams during a NATS outage that outlasts the lease', requires('nats-server'), async () => {
  await using system = await ProcessCluster.start({ nodes: ['a', 'b'] });
  const seen = [await system.subscribe('a', REQUESTS), await system.subscribe('b', REQUESTS)];
  const before = await system.upstreamCount(REQUESTS);
  await system.nats.kill();
  const isAlone = async (name: string) => (await system.view(name)).some(({ state }) => state === 'alone');
  await until(async () => (await isAlone('a')) && (await isAlone('b')), 'both nodes report the state "alone"', LIMIT);
  const own = seen[0]!.filter(({ state }) => state === 'live');
  assert.ok(own.length > 0);
  await flowing(own, 'the streams that the node owns keep delivering');
  assert.equal(await system.upstreamCount(REQUESTS), before);
  await system.nats.start();
  await system.settled();
  await flowing(seen.flat(), 'all streams deliver again');
  assert.equal(await system.upstreamCount(REQUESTS), before);
});

test(
  'with alone "stop" a node without NATS releases its streams before other nodes take over',
  requires('nats-server'),
  async () => {
    // The guarantee covers pauses of up to a tenth of `grace`. A busy machine exceeds that of the default.
    const cluster = { alone: 'stop', grace: '6s', lease: '15s' } as const;
    await using system = await ProcessCluster.start({ nodes: ['a'], cluster });
    await using proxy = await FaultyProxy.start(system.nats.url);
    await system.add('b', { nats: [proxy.address.replace('tcp:', 'nats:')] });
    await system.settled();
    const seen = [await system.subscribe('a', REQUESTS), await system.subscribe('b', REQUESTS)];
    await system.upstreamCount(REQUESTS);
    proxy.sever(true);
    await system.settled(['a']);
    await flowing(seen[0]!, 'all streams deliver on node a');
    await until(
      () => seen[1]!.every(({ state }) => state === 'stale'),
      'the subscriptions on the isolated node are stale',
      LIMIT,
    );
    await system.upstreamCount(REQUESTS);
    proxy.sever(false);
    await system.settled();
    await flowing(seen.flat(), 'all streams deliver again');
    await system.upstreamCount(REQUESTS);
  },
);

test('directly connected nodes keep delivering without NATS', requires('nats-server'), async () => {
  await using system = await ProcessCluster.start({ nodes: ['a', 'b'], direct: true });
  const seen = [await system.subscribe('a', REQUESTS), await system.subscribe('b', REQUESTS)].flat();
  const before = await system.upstreamCount(REQUESTS);
  const [, b] = await system.view('a');
  assert.match(b!.address, /^tcp:/);
  await system.nats.kill();
  const isAlone = async () => (await system.view('a')).some(({ state }) => state === 'alone');
  await until(isAlone, 'the lease has expired', LIMIT);
  await flowing(seen, 'all streams deliver without NATS');
  assert.equal(await system.upstreamCount(REQUESTS), before);
  assert.equal(staleOf(seen), 0);
});
