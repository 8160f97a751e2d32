// A node of 1.5.0 is never a member beside a current one. mixed-nodes.long.ts has the races and outages.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { requires } from '../support/requirements.js';
import { MixedCluster } from './mixed-cluster.js';
import { logFormats } from './upgraded-cluster.js';
import { buildRelease, current } from './versions.js';

const needs = requires('git', 'git-history', 'nats-server');
// The tests are skipped if the release cannot be built.
const released = needs.skip ? current : await buildRelease('1.5.0');

test(
  'an old node does not join a new one, and takes over all but the queues once that has stopped',
  needs,
  async (t) => {
    const cluster = await MixedCluster.create(t, released);
    await cluster.start('new');
    await cluster.untilHome('new');
    await cluster.start('old');
    await cluster.assertOldIsKeptOut();
    assert.equal(cluster.system.node('old').logs('ignoring an invalid lease')[0]?.node, 'requires-trunkline-2.new');
    assert.equal(await cluster.publish('new'), 1);
    await cluster.system.stop('new');
    await cluster.assertOldServesNoQueue();
  },
);

test('a new node waits while an old one holds a lease, and joins once that has stopped', needs, async (t) => {
  const cluster = await MixedCluster.create(t, released);
  await cluster.start('old');
  assert.equal(await cluster.publish('old'), 1);
  await cluster.start('new');
  await cluster.assertNewWaits();
  const [refusal, ...repeats] = cluster.system.node('new').logs('not joining the cluster');
  assert.match(String(refusal?.error), /^node old runs Trunkline 1\.5\.0, but this node runs 2\./);
  assert.deepEqual(repeats, []);
  await cluster.system.stop('old');
  assert.equal(await cluster.publish('new'), 2);
  assert.deepEqual(await logFormats(cluster.system), [1, 2]);
});
