// A cluster runs with exactly the NATS permissions that the manual lists, and they hide it from other users.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { connect } from '@nats-io/transport-node';
import { repository } from '../support/command.js';
import { NATS_RELEASES, NatsServer } from '../support/nats-server.js';
import { ProcessCluster } from '../support/process-cluster.js';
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
      await using system = await ProcessCluster.start({ nodes: ['a', 'b'], nats: server, login: 'trunkline:one' });
      await system.subscribe('a', 10);
      const { dispatcher } = system.node('b');
      dispatcher.signal('SIGTERM');
      await dispatcher.ended();
      await system.settled(['a']);
      await shop.flush();
      assert.deepEqual(overheard, []);
      assert.doesNotMatch(server.log, /violation/i);
    } finally {
      await shop.close();
    }
  });
}
