// The manual's way from one NATS server to three, and the default replica count behind a single URL.
import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { test } from 'node:test';
import { connect } from '@nats-io/transport-node';
import { NATS_RELEASES, NatsServer } from '../support/nats-server.js';
import { LIMIT } from '../support/process-cluster.js';
import { requires } from '../support/requirements.js';
import { bodies, queue, ReplicatedCluster } from './replicated-cluster.js';

/** Whether a stream has three replicas, all of which are up to date. */
async function isReplicated(server: NatsServer, stream: string): Promise<boolean> {
  const nats = await connect({ servers: server.url });
  const reply = await nats.request(`$JS.API.STREAM.INFO.${stream}`).catch(() => undefined);
  await nats.close();
  const info = reply?.json<{ cluster?: { replicas?: { current: boolean }[] } }>();
  return info?.cluster?.replicas?.filter(({ current }) => current).length === 2;
}

const [, { requirement, host }] = NATS_RELEASES;

test('replicated queues move from one NATS server to three', requires(requirement), async (t) => {
  await using system = await ReplicatedCluster.create({ services: [queue(41)] });
  const publish = async (node: string) => {
    const publisher = await system.node(node).publisher({ onWaiting() {} });
    return publisher.publish(41, 'x', { timeoutMs: LIMIT }).finally(() => publisher.close());
  };
  const a = await system.start('a');
  await system.start('b');
  await system.roles({ a: 'home', b: 'standby' });
  await (await a.publisher()).publishMany(41, bodies(100));

  await system.stop('b');
  await system.stop('a');
  await system.nats.kill();
  const servers = await NatsServer.cluster(host);
  for (const server of servers) t.after(() => server[Symbol.asyncDispose]());
  const nats = servers.map(({ url }) => url);

  await t.test('one URL of a NATS cluster gives the lease bucket three replicas', async () => {
    await system.start('a', { nats: nats.slice(0, 1), replicas: undefined as never, home: 'a' });
    await system.until(() => isReplicated(servers[0]!, 'KV_trunkline_test'), 'the bucket has three replicas');
    await system.stop('a');
  });

  rmSync(system.directory('b'), { recursive: true });
  for (const node of ['a', 'b']) await system.start(node, { nats, replicas: undefined as never });
  await system.roles({ a: 'home', b: 'standby' });
  await system.until(() => isReplicated(servers[0]!, 'trunkline_test_log'), 'the log has three replicas');

  await servers[0]!.kill();
  await system.destroy('a');
  assert.equal(await publish('b'), 101);
  assert.equal(await system.depth('b', 41), 101);
});
