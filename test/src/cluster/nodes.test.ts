// Several dispatchers as one, each in a process of its own: the provider counts who asks it for what.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FaultyProxy } from '../support/faulty-proxy.js';
import { flowing, LIMIT, ProcessCluster, staleOf } from '../support/process-cluster.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';

const REQUESTS = 30;

test(
  'three nodes ask for each request once; one is killed, and the others ask for what was its own',
  requires('nats-server'),
  async () => {
    await using world = await ProcessCluster.start();
    const [a, , c] = [
      await world.subscribe('a', REQUESTS),
      await world.subscribe('b', REQUESTS),
      await world.subscribe('c', REQUESTS),
    ];
    assert.equal(await world.asked(REQUESTS), REQUESTS);
    const shares = (await world.view('a')).map(({ upstreams }) => upstreams);
    assert.ok(
      shares.every((share) => share > 0),
      `each has a part: ${shares}`,
    );
    assert.equal(
      shares.reduce((sum, share) => sum + share, 0),
      REQUESTS,
    );
    await world.node('b').dispatcher.kill();
    await world.settled(['a', 'c']);
    await flowing([...a, ...c], 'all flow again');
    assert.equal(await world.asked(REQUESTS), REQUESTS + shares[1]!);
    const owned = async () => (await world.view('a')).reduce((sum, { upstreams }) => sum + upstreams, 0);
    await until(async () => (await owned()) === REQUESTS, 'the view counts nothing of the killed node', LIMIT);
    for (const { disorder, ends, errors } of [...a, ...c]) assert.deepEqual([disorder, ends, errors], [0, [], []]);
  },
);

test('a node is restarted, and subscribers of another one are told nothing', requires('nats-server'), async () => {
  await using world = await ProcessCluster.start({ nodes: ['a', 'b'] });
  const seen = await world.subscribe('a', REQUESTS);
  const { dispatcher } = world.node('b');
  dispatcher.signal('SIGTERM');
  assert.deepEqual(await dispatcher.ended(), { code: 0, signal: null });
  await world.settled(['a']);
  await flowing(seen, 'all flow without it');
  await world.node('b').startDispatcher();
  await world.settled();
  await flowing(seen, 'all flow with it');
  await world.asked(REQUESTS);
  assert.equal(staleOf(seen), 0);
  assert.ok((await world.view('a')).every(({ upstreams }) => upstreams > 0));
});

test(
  'a frozen node is replaced when its lease is over, and asks for nothing when it goes on',
  requires('nats-server'),
  async () => {
    await using world = await ProcessCluster.start({ nodes: ['a', 'b'] });
    const seen = await world.subscribe('a', REQUESTS);
    await world.asked(REQUESTS);
    world.node('b').dispatcher.signal('SIGSTOP');
    await world.settled(['a']);
    await flowing(seen, 'all flow without it');
    await world.asked(REQUESTS);
    world.node('b').dispatcher.signal('SIGCONT');
    await world.settled(['a', 'b']);
    await flowing(seen, 'all flow with it');
    await world.asked(REQUESTS);
  },
);

test('the only NATS server is away for a moment: nothing is asked for again', requires('nats-server'), async () => {
  await using world = await ProcessCluster.start({ nodes: ['a', 'b'] });
  const seen = await world.subscribe('a', REQUESTS);
  const before = await world.asked(REQUESTS);
  await world.nats.kill();
  await world.nats.start();
  await world.settled();
  await flowing(seen, 'all flow again');
  assert.equal(await world.asked(REQUESTS), before);
});

test('NATS is away for longer than a lease, and owners keep what they have', requires('nats-server'), async () => {
  await using world = await ProcessCluster.start({ nodes: ['a', 'b'] });
  const seen = [await world.subscribe('a', REQUESTS), await world.subscribe('b', REQUESTS)];
  const before = await world.asked(REQUESTS);
  await world.nats.kill();
  const isAlone = async (name: string) => (await world.view(name)).some(({ state }) => state === 'alone');
  await until(async () => (await isAlone('a')) && (await isAlone('b')), 'both are alone', LIMIT);
  const own = seen[0]!.filter(({ state }) => state === 'live');
  assert.ok(own.length > 0);
  await flowing(own, 'what a node owns itself goes on');
  assert.equal(await world.asked(REQUESTS), before);
  await world.nats.start();
  await world.settled();
  await flowing(seen.flat(), 'all flow again');
  assert.equal(await world.asked(REQUESTS), before);
});

test(
  'with alone "stop" a node without NATS gives up what it owns before others take it',
  requires('nats-server'),
  async () => {
    await using world = await ProcessCluster.start({ nodes: ['a'], cluster: { alone: 'stop' } });
    await using cable = await FaultyProxy.start(world.nats.url);
    await world.add('b', { nats: [cable.address.replace('tcp:', 'nats:')] });
    await world.settled();
    const seen = [await world.subscribe('a', REQUESTS), await world.subscribe('b', REQUESTS)];
    await world.asked(REQUESTS);
    cable.sever(true);
    await world.settled(['a']);
    await flowing(seen[0]!, 'the other node has all of it');
    await until(
      () => seen[1]!.every(({ state }) => state === 'stale'),
      'subscribers of the lonely one are told',
      LIMIT,
    );
    await world.asked(REQUESTS);
    cable.sever(false);
    await world.settled();
    await flowing(seen.flat(), 'all flow again');
    await world.asked(REQUESTS);
  },
);

test('nodes that reach each other need NATS for nothing but changes', requires('nats-server'), async () => {
  await using world = await ProcessCluster.start({ nodes: ['a', 'b'], direct: true });
  const seen = [await world.subscribe('a', REQUESTS), await world.subscribe('b', REQUESTS)].flat();
  const before = await world.asked(REQUESTS);
  const [, b] = await world.view('a');
  assert.match(b!.address, /^tcp:/);
  await world.nats.kill();
  const isAlone = async () => (await world.view('a')).some(({ state }) => state === 'alone');
  await until(isAlone, 'its lease is over', LIMIT);
  await flowing(seen, 'all flow without NATS');
  assert.equal(await world.asked(REQUESTS), before);
  assert.equal(staleOf(seen), 0);
});
