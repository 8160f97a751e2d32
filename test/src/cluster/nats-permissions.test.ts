// A cluster runs with exactly the NATS permissions that the manual lists, and they hide it from other users.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { connect } from '@nats-io/transport-node';
import { command } from '@trunkline/subscriber';
import { repository } from '../support/command.js';
import { quiet } from '../support/in-process-daemon.js';
import { NATS_RELEASES, NatsServer } from '../support/nats-server.js';
import { LIMIT, ProcessCluster } from '../support/process-cluster.js';
import { ProcessSystem } from '../support/process-system.js';
import { requires } from '../support/requirements.js';

const manual = readFileSync(join(repository, 'docs/cluster.md'), 'utf8');
const [authorization] = /^authorization \{$.*?^\}$/ms.exec(manual)!;
const ORDERS = { code: 3, serves: 'commands', deadline: '20s' } as const;

for (const { name, requirement, host } of NATS_RELEASES) {
  test(`${name}: the documented permissions suffice and keep leases secret`, requires(requirement), async () => {
    const passwords = 'NODE_PASSWORD: one\nSHOP_PASSWORD: two';
    const settings = `${passwords}\n${authorization.replaceAll('prod', 'test')}`;
    const server = await NatsServer.start(settings, undefined, host, undefined, '150MB');
    const shop = await connect({ servers: server.url.slice('nats://'.length), user: 'shop', pass: 'two' });
    try {
      const overheard: string[] = [];
      shop.subscribe('>', { callback: (error, message) => void overheard.push(error?.message ?? message.subject) });
      await shop.flush();
      const nodes = ['a', 'b'];
      const cluster = { home: nodes, replicas: 1 };
      const more = { dataDirectory: 'data', services: [{ code: 2, kind: 'queue' as const }, ORDERS] };
      await using system = await ProcessCluster.start({ nodes, cluster, more, nats: server, login: 'trunkline:one' });
      await system.subscribe('b', 10);
      const publisher = await system.node('b').publisher(quiet);
      assert.equal(await publisher.publish(2, 'first', { timeoutMs: LIMIT }), 1);
      publisher.provideCall(ORDERS.code, () => 'placed');
      for (const node of ['b', 'a']) {
        const answer = await command(await system.node(node).client(), ORDERS.code, { execution: 'order-7' });
        assert.equal(answer.text(), 'placed');
      }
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

  test(`${name}: a node with commands does not start without the bucket of keys`, requires(requirement), async () => {
    const subjects = [
      '$KV.trunkline-keys_test.>',
      ...['INFO', 'CREATE', 'MSG.GET'].map((request) => `$JS.API.STREAM.${request}.KV_trunkline-keys_test`),
    ];
    for (const subject of subjects) {
      const denied = authorization.replaceAll('prod', 'test').replace(`"${subject}"\n`, '\n');
      await using server = await NatsServer.start(`NODE_PASSWORD: one\nSHOP_PASSWORD: two\n${denied}`, undefined, host);
      const cluster = { name: 'test', node: 'a', nats: [server.url.replace('//', '//trunkline:one@')] };
      const start = async (service: typeof ORDERS | { code: number }) => {
        await using _node = await ProcessSystem.start({ session: {}, cluster, services: [service] });
      };
      await assert.rejects(start(ORDERS), ({ message }: Error) => {
        const [, advice = ''] = message.split('allow the nodes to publish to');
        return message.startsWith('the dispatcher exited') && advice.includes(subject);
      });
      if (subject === subjects[0]) await start({ code: 1 });
    }
  });
}
