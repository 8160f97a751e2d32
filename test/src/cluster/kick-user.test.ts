import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connect } from '@trunkline/subscriber';
import { startDaemon } from '../support/cli-daemon.js';
import { trunklineInProcess } from '../support/in-process-command.js';
import { quiet } from '../support/in-process-daemon.js';
import { NatsServer } from '../support/nats-server.js';
import { LIMIT } from '../support/process-cluster.js';
import { requires } from '../support/requirements.js';
import { SECRET, signWithSecret } from '../support/shared-secret.js';
import { until } from '../support/wait.js';

test(
  'kick --user closes sessions on every node, and names a node that does not confirm',
  requires('nats-server'),
  async (t) => {
    await using nats = await NatsServer.start();
    const access = { roles: { user: {} }, jwt: { secret: SECRET, defaultRole: 'user', user: 'id' } };
    const nodes = await Promise.all(
      ['a', 'b'].map((node) =>
        startDaemon(t, { services: [], access, tokens: [SECRET], cluster: { name: 'test', node, nats: [nats.url] } }),
      ),
    );
    const run = async (...args: string[]) => {
      const command = trunklineInProcess(t, [...args, '--dispatcher', nodes[0]!.address, '--token', SECRET]);
      return `${await command.exited} ${command.out}${command.err}`;
    };
    const open = async ({ address }: { address: string }) => {
      const client = await connect(address, { ...quiet, token: signWithSecret({ id: 42 }) });
      t.after(() => client.close());
      return client;
    };
    const clients = await Promise.all(nodes.map(open));
    await until(async () => (await run('status', '--node', 'b')).startsWith('0'), 'b has joined', LIMIT);
    assert.equal(await run('kick', '--user', '42'), '0 closed 2 sessions\n');
    await until(() => clients.every(({ state }) => state === 'closed'), 'both clients have closed');
    assert.match(await run('kick', '--user', '42'), /^1 .*found no session/);
    await open(nodes[0]!);
    await nodes[1]!.kill();
    assert.match(await run('kick', '--user', '42'), /^1 closed 1 session\n.*\bb\b/);
  },
);
