// The options of live services and subscriptions work across nodes.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { flowing, LIMIT, ProcessCluster } from '../support/process-cluster.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { watch } from '../support/watch.js';

const NODES = ['a', 'b', 'c'];

test('service options apply on nodes that do not own the stream', requires('nats-server'), async (t) => {
  const services = [
    { code: 2, returnHandlers: ['group'], overflow: ['disconnect' as const] },
    { code: 3, overflow: ['dropOldest' as const, 'block' as const] },
    { code: 4, upstream: 'each' as const },
  ];
  await using system = await ProcessCluster.start({ direct: true, more: { services } });
  const provider = await system.node('a').provider({ 2: {}, 3: {} });
  const clients = await Promise.all([...NODES, 'c'].map((name) => system.node(name).client()));
  const others = await system.subscribe('b', 30);
  let trips = 0;
  /** Waits until the owner node has processed everything that the other nodes have sent so far. */
  const roundTrip = async () => {
    for (const client of clients) {
      await using subscription = client.subscribe(3, { params: ++trips });
      await subscription.accepted();
    }
  };

  await t.test('each response goes to exactly one group member, on whichever node', async () => {
    let got: number[][] = [];
    const members = clients.map((client, index) =>
      client.subscribe(2, { return: 'group', group: 'g' }, (message) =>
        got[index]!.push((message.json() as { n: number }).n),
      ),
    );
    await Promise.all(members.map((member) => member.accepted()));
    for (const left of [4, 3, 2, 1]) {
      got = clients.map(() => []);
      await roundTrip();
      await provider.call('respond', 2, 1200);
      await roundTrip();
      assert.deepEqual([got.flat().length, new Set(got.flat()).size], [1200, 1200]);
      const atC = got[2]!.length + got[3]!.length;
      assert.ok(
        Math.abs(atC - (1200 * Math.min(2, left)) / left) < 20,
        `the members on node c received ${atC} responses, with ${left} members in total`,
      );
      await members.shift()!.unsubscribe();
    }
  });

  await t.test('a blocking subscriber loses nothing and does not slow down other providers', async () => {
    const own = await system.node('a').provider({ 3: {} });
    await provider.kill();
    const { promise: released, resolve: release } = Promise.withResolvers<void>();
    clients[1]!.on('slow', () => {});
    const subscription = clients[1]!.subscribe(3, { params: 'all', overflow: 'block' }, () => released);
    const seen = watch(subscription);
    await subscription.accepted();
    const sent = own.call('stream', 3, 6000, 10_000, 'all');
    const waits = async () =>
      (await system.node('a').list<{ name: string; heldBytes: number }>('sessions')).some(
        ({ name, heldBytes }) => name === 'node b' && heldBytes > 3_000_000,
      );
    await until(waits, 'the provider is blocked', LIMIT);
    await flowing(others, 'the other streams deliver');
    await flowing(others, 'the other streams keep delivering');
    release();
    await sent;
    await until(() => seen.count === 6000, 'all responses have arrived', LIMIT);
    assert.deepEqual([seen.gaps, seen.holes], [0, 0]);
  });

  await t.test('with "upstream": "each" every node has its own upstream subscription', async () => {
    const everywhere = await system.node('a').publisher({ everywhere: true }, system.addresses('a'));
    everywhere.provide(4, () => {});
    await Promise.all(clients.map((client) => client.subscribe(4).accepted()));
    assert.equal(everywhere.subscriptions, 3);
  });
});

test(
  'clients spread over the nodes and fail over immediately, and a provider on all nodes serves each stream once',
  requires('nats-server'),
  async () => {
    await using system = await ProcessCluster.start({ more: { services: [{ code: 2 }] } });
    const [a, addresses] = [system.node('a'), system.addresses('a')];
    const spread = await Promise.all(Array.from({ length: 60 }, () => a.client({ shuffle: true }, addresses)));
    assert.equal(new Set(spread.map(({ connection }) => connection.address)).size, 3);
    await Promise.all(spread.map((client) => client.close()));

    const provider = await a.publisher({ everywhere: true, onWaiting() {} }, addresses);
    let peak = 0;
    provider.provide(2, (subscription) => {
      peak = Math.max(peak, provider.subscriptions);
      const timer = setInterval(() => subscription.respond(1), 100);
      return () => clearInterval(timer);
    });
    // With an hour per attempt, the test passes only if the client skips a dead address immediately.
    const client = await a.client({ attemptMs: 3_600_000 }, addresses);
    const seen = Array.from({ length: 30 }, (_, id) => watch(client.subscribe(2, { params: { id } })));
    await flowing(seen, 'all streams deliver');
    await until(
      async () => (await system.view('a')).every(({ upstreams }) => upstreams > 0),
      'each node owns some streams',
    );
    await system.node('b').dispatcher.kill();
    await a.dispatcher.kill();
    await system.settled(['c']);
    await flowing(seen, 'all streams deliver on the last node');
    assert.deepEqual([client.connection.address, provider.subscriptions, peak], [addresses[2], 30, 30]);
  },
);
