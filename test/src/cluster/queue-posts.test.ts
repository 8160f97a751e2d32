import assert from 'node:assert/strict';
import { test } from 'node:test';
import { queue, ReplicatedCluster } from '../replication/replicated-cluster.js';
import { requires } from '../support/requirements.js';
import { assertPostsOutlast, postToQueue } from './queue-posts.js';

test('posts to a queue wait within their timeout while its home restarts', requires('nats-server'), async () => {
  await using system = await ReplicatedCluster.create({
    http: '127.0.0.1:0',
    services: [queue(41)],
    cluster: { home: 'a' },
  });
  await Promise.all([system.start('a'), system.start('b')]);
  await assertPostsOutlast(system, ['b'], async () => {
    await system.stop('a');
    const { status, text } = await postToQueue(system.http('b'), '1500ms');
    assert.match(`${status} ${text}`, /^503 .*node a, which stores queue 41, is unavailable/);
    await system.start('a');
  });
});
