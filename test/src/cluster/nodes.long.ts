// The long forms of nodes.test.ts: all nodes one after the other, and several NATS servers.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { NatsServer } from '../support/nats-server.js';
import { flowing, ProcessCluster } from '../support/process-cluster.js';
import { freePort } from '../support/process-system.js';
import { requires } from '../support/requirements.js';
import { watch } from '../support/watch.js';

const REQUESTS = 300;

test(
  'all nodes are restarted one after the other, three times, under subscribers that know all of them',
  requires('nats-server'),
  async () => {
    await using world = await ProcessCluster.start();
    const addresses = ['a', 'b', 'c'].map((name) => world.node(name).address);
    const client = await world.node('a').client({}, addresses);
    const seen = Array.from({ length: REQUESTS }, (_, id) => watch(client.subscribe(1, { params: { id } })));
    await flowing(seen, 'all flow');
    for (let round = 0; round < 3; round++) {
      for (const name of ['a', 'b', 'c']) {
        const node = world.node(name);
        node.dispatcher.signal('SIGTERM');
        assert.deepEqual(await node.dispatcher.ended(), { code: 0, signal: null });
        await world.settled(['a', 'b', 'c'].filter((other) => other !== name));
        await node.startDispatcher();
        await world.settled();
        await flowing(seen, `all flow after the restart of ${name}`);
        await world.asked(REQUESTS);
      }
    }
    for (const { ends, errors, disorder } of seen) assert.deepEqual([ends, errors, disorder], [[], [], 0]);
  },
);

test(
  'one of three NATS servers is killed: its nodes go to another one, and nothing is asked for again',
  requires('nats-server'),
  async () => {
    const ports = [await freePort(), await freePort(), await freePort()];
    const routes = ports.map((port) => `nats://127.0.0.1:${port}`).join(', ');
    const servers = await Promise.all(
      ports.map((port, index) =>
        NatsServer.start(
          `server_name: s${index}\ncluster { name: test, listen: "127.0.0.1:${port}", routes: [${routes}] }`,
        ),
      ),
    );
    try {
      const nats = servers.map(({ url }) => url);
      await using world = await ProcessCluster.start({ cluster: { nats }, nats: servers[2]! });
      const seen = await world.subscribe('a', REQUESTS);
      const before = await world.asked(REQUESTS);
      for (const index of [0, 1]) {
        await servers[index]!.kill();
        await flowing(seen, 'all flow without it');
        await servers[index]!.start();
        await world.settled();
      }
      assert.equal(await world.asked(REQUESTS), before);
    } finally {
      await Promise.all(servers.map((server) => server[Symbol.asyncDispose]()));
    }
  },
);
