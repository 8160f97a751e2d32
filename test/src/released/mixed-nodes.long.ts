// A node of 1.5.0 is never a member beside a current one, also after races and outages.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FaultyProxy } from '../support/faulty-proxy.js';
import { NATS_RELEASES } from '../support/nats-server.js';
import { requires } from '../support/requirements.js';
import { MixedCluster } from './mixed-cluster.js';
import { countLeases, deleteBucket, releaseBucket } from './upgraded-cluster.js';
import { buildRelease, current } from './versions.js';

// The tests are skipped if the release cannot be built.
const released = requires('git', 'git-history').skip ? current : await buildRelease('1.5.0');

for (const { name, requirement, host } of NATS_RELEASES) {
  const needs = requires('git', 'git-history', requirement);

  test(
    `${name}: after a crash of the new nodes, an old one forms no cluster until the bucket is released`,
    needs,
    async (t) => {
      const cluster = await MixedCluster.create(t, released, host);
      await cluster.start('new');
      assert.equal(await cluster.publish('new'), 1);
      await cluster.start('old');
      cluster.system.node('new').dispatcher.signal('SIGKILL');
      await cluster.assertOldIsKeptOut();
      await releaseBucket(cluster.system);
      await cluster.assertOldServesNoQueue();
    },
  );

  for (const [member, stray] of [
    ['new', 'old'],
    ['old', 'new'],
  ] as const) {
    test(`${name}: the ${member} node keeps the cluster if NATS loses the bucket`, needs, async (t) => {
      const cluster = await MixedCluster.create(t, released, host);
      await cluster.start(member);
      await cluster.untilHome(member);
      await cluster.start(stray);
      const assertStrayIsOut = () => (stray === 'old' ? cluster.assertOldIsKeptOut() : cluster.assertNewWaits());
      await assertStrayIsOut();
      // The stray node reaches the empty bucket first.
      const { dispatcher } = cluster.system.node(member);
      dispatcher.signal('SIGSTOP');
      await deleteBucket(cluster.system);
      const isRecreated = () =>
        cluster.system.bucket().then(
          ({ state }) => stray === 'new' || state.messages > 0,
          () => false,
        );
      await cluster.system.until(isRecreated, 'the stray node has created the bucket');
      dispatcher.signal('SIGCONT');
      const isRenewing = async () => member === 'old' || (await countLeases(cluster.system, member)) > 3;
      await cluster.system.until(isRenewing, 'the member renews its lease in the new bucket');
      assert.equal(await cluster.publish(member), 1);
      await assertStrayIsOut();
    });
  }

  test(`${name}: only one version joins if both reach NATS at the same moment`, needs, async (t) => {
    const cluster = await MixedCluster.create(t, released, host);
    cluster.system.nats.freeze(true);
    await Promise.all([cluster.start('old'), cluster.start('new')]);
    cluster.system.nats.freeze(false);
    const isHome = async (node: 'old' | 'new') => (await cluster.stateOf(node)) === 'up home';
    await cluster.system.until(async () => (await isHome('old')) || isHome('new'), 'one node is the home');
    const hasOldWon = await isHome('old');
    await (hasOldWon ? cluster.assertNewWaits() : cluster.assertOldIsKeptOut());
    t.diagnostic(`the ${hasOldWon ? 'old' : 'new'} node joined`);
  });

  for (const outage of ['frozen', 'partitioned']) {
    test(`${name}: a ${outage} old home expires, and stays out when it returns`, needs, async (t) => {
      const cluster = await MixedCluster.create(t, released, host);
      await using proxy = await FaultyProxy.start(cluster.system.nats.url);
      await cluster.start('old', proxy.address.replace('tcp', 'nats'));
      assert.equal(await cluster.publish('old'), 1);
      const { dispatcher } = cluster.system.node('old');
      const interrupt = (isOut: boolean) =>
        outage === 'frozen' ? dispatcher.signal(isOut ? 'SIGSTOP' : 'SIGCONT') : proxy.sever(isOut);
      interrupt(true);
      await cluster.start('new');
      assert.equal(await cluster.publish('new'), 2);
      interrupt(false);
      await cluster.assertOldIsKeptOut();
      assert.equal(await cluster.publish('new'), 3);
    });
  }

  test(`${name}: a new node steps down if an old one gets a lease after all`, needs, async (t) => {
    const cluster = await MixedCluster.create(t, released, host);
    await cluster.start('new');
    await cluster.untilHome('new');
    await cluster.start('old');
    await releaseBucket(cluster.system);
    // The old node cannot displace the home with a claim, so the home must give up the queues by itself.
    await cluster.untilState('new', 'joining standby');
    await cluster.assertNewIsKeptOut();
    await cluster.assertOldServesNoQueue();
  });
}
