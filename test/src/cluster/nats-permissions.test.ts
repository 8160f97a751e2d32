// A cluster runs with exactly the NATS permissions that the manual lists, and they hide it from other users.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { connect } from '@nats-io/transport-node';
import { repository } from '../support/command.js';
import { quiet } from '../support/in-process-daemon.js';
import { NATS_RELEASES, NatsServer } from '../support/nats-server.js';
import { LIMIT, ProcessCluster } from '../support/process-cluster.js';
import { requires } from '../support/requirements.js';

const manual = readFileSync(join(repository, 'docs/cluster.md'), 'utf8');
const [authorization] = /^authorization \{$.*?^\}$/ms.exec(manual)!;

for (const { name, requirement, host } of NATS_RELEASES) {
  test(`${name}: the documented permissions suffice and keep leases secret`, requires(requirement), async () => {
    const passwords = 'NODE_PASSWORD: one\nSHOP_PASSWORD: two';
    const server = await NatsServer.start(`${passwords}\n${authorization.replaceAll('prod', 'test')}`, undefined, host);
    const shop = await connect({ servers: server.url.slice('nats://'.length), user: 'shop', pass: 'two' });
    try {
      const overheard: string[] = [];
      shop.subscribe('>', { callback: (error, message) => void overheard.push(error?.message ?? message.subject) });
      await shop.flush();
      const nodes = ['a', 'b'];
      const cluster = { home: nodes, replicas: 1 };
      const more = { dataDirectory: 'data', services: [{ code: 2, kind: 'queue' as const }] };
      await using system = await ProcessCluster.start({ nodes, cluster, more, nats: server, login: 'trunkline:one' });
      await system.subscribe('b', 10);
      const publisher = await system.node('b').publisher(quiet);
      assert.equal(await publisher.publish(2, 'first', { timeoutMs: LIMIT }), 1);
      const { dispatcher } = system.node('a');
      dispatcher.signal('SIGTERM');
      await dispatcher.ended();
      await system.settled(['b']);
      assert.equal(await publisher.publish(2, 'second', { timeoutMs: LIMIT }), 2);
      await shop.flush();
      assert.deepEqual(overheard, []);
      assert.doesNotMatch(server.log, /violation/i);
    } finally {
      await shop.close();
    }
  });
}
