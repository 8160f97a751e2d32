// Long variants of nodes.test.ts: rolling restarts, and a cluster of NATS servers.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { NatsServer } from '../support/nats-server.js';
import { flowing, ProcessCluster } from '../support/process-cluster.js';
import { freePort } from '../support/process-system.js';
import { requires } from '../support/requirements.js';
import { watch } from '../support/watch.js';

const REQUESTS = 300;
const EVERY_MS = 20;

test('subscriptions survive three rolling restarts of all nodes', requires('nats-server'), async () => {
  await using system = await ProcessCluster.start({ every: EVERY_MS });
  const addresses = ['a', 'b', 'c'].map((name) => system.node(name).address);
  const client = await system.node('a').client({}, addresses);
  const seen = Array.from({ length: REQUESTS }, (_, id) => watch(client.subscribe(1, { params: { id } })));
  await flowing(seen, 'all streams deliver');
  for (let round = 0; round < 3; round++) {
    for (const name of ['a', 'b', 'c']) {
      const node = system.node(name);
      node.dispatcher.signal('SIGTERM');
      assert.deepEqual(await node.dispatcher.ended(), { code: 0, signal: null });
      await system.settled(['a', 'b', 'c'].filter((other) => other !== name));
      await node.startDispatcher();
      await system.settled();
      await flowing(seen, `all streams deliver after the restart of ${name}`);
      await system.upstreamCount(REQUESTS);
    }
  }
  for (const { ends, errors, disorder } of seen) assert.deepEqual([ends, errors, disorder], [[], [], 0]);
});

test('nodes fail over to another NATS server without resubscribing upstream', requires('nats-server'), async () => {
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
    await using system = await ProcessCluster.start({ every: EVERY_MS, cluster: { nats }, nats: servers[2]! });
    const seen = await system.subscribe('a', REQUESTS);
    const before = await system.upstreamCount(REQUESTS);
    for (const index of [0, 1]) {
      await servers[index]!.kill();
      await flowing(seen, 'all streams deliver without the killed server');
      await servers[index]!.start();
      await system.settled();
    }
    assert.equal(await system.upstreamCount(REQUESTS), before);
  } finally {
    await Promise.all(servers.map((server) => server[Symbol.asyncDispose]()));
  }
});
