import assert from 'node:assert/strict';
import { test } from 'node:test';
import { queue, ReplicatedCluster } from '../replication/replicated-cluster.js';
import { requires } from '../support/requirements.js';
import { assertPostsOutlast, postToQueue } from './queue-posts.js';

const settings = { http: '127.0.0.1:0', services: [queue(41)] };

/** A post that waited would outlast the test. */
async function assertNoWaitAfterCrash(system: ReplicatedCluster, home: string, other: string): Promise<void> {
  await system.node(home).dispatcher.kill();
  assert.equal((await postToQueue(system.http(other), '5m')).status, 503);
}

test('posts outlast handovers of replicated queues, but not a crash', requires('nats-server'), async () => {
  await using system = await ReplicatedCluster.create(settings);
  await system.start('a');
  await system.roles({ a: 'home' });
  await system.start('d');
  for (const [home, standby] of ['ab', 'ba', 'ab'] as Iterable<string>[]) {
    await system.start(standby!);
    await system.roles({ [home!]: 'home', [standby!]: 'standby', d: '' });
    await assertPostsOutlast(system, [standby!, 'd'], () => system.stop(home!));
  }
  await assertPostsOutlast(system, ['d'], async () => {
    await system.stop('b');
    await system.start('a');
  });
  await assertNoWaitAfterCrash(system, 'a', 'd');
});

test('posts outlast restarts of a fixed home, but not a crash', requires('nats-server'), async () => {
  await using system = await ReplicatedCluster.create({ ...settings, cluster: { home: 'a' } });
  await Promise.all([system.start('a'), system.start('b')]);
  for (let round = 0; round < 4; round++) {
    await assertPostsOutlast(system, ['b'], async () => {
      await system.stop('a');
      await system.start('a');
    });
  }
  await assertNoWaitAfterCrash(system, 'a', 'b');
});

test('posts to an AMQP name outlast handovers of replicated queues', requires('nats-server'), async () => {
  const amqp = { address: '127.0.0.1:0', codes: '41-50' };
  await using system = await ReplicatedCluster.create({ ...settings, services: [], amqp });
  await system.start('a');
  await system.roles({ a: 'home' });
  await (await system.amqp('a')).channel.assertQueue('mail');
  await system.start('d');
  for (const [home, standby] of ['ab', 'ba'] as Iterable<string>[]) {
    await system.start(standby!);
    await system.roles({ [home!]: 'home', [standby!]: 'standby', d: '' });
    await assertPostsOutlast(system, [standby!, 'd'], () => system.stop(home!), 'mail');
  }
  await system.node('a').dispatcher.kill();
  assert.equal((await postToQueue(system.http('d'), '5m', 1, 'mail')).status, 503);
});
