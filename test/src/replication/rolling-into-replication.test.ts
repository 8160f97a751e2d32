import assert from 'node:assert/strict';
import { test } from 'node:test';
import { requires } from '../support/requirements.js';
import { bodies, queue, ReplicatedCluster } from './replicated-cluster.js';

test('a node that has seen the named home waits for its store while it restarts', requires('nats-server'), async () => {
  const cluster = { home: ['b', 'a'], grace: '200ms' };
  await using system = await ReplicatedCluster.create({ services: [queue(1)], cluster });
  const a = await system.start('a', { home: 'a' });
  await (await a.publisher()).publishMany(1, bodies(10));
  const b = await system.start('b');
  await b.logged('waiting for nodes that may have a store to move into the log');
  await system.stop('a');
  assert.match(JSON.stringify(await b.query({ show: 'overview' })), /start or restart a with the list/);
  await system.start('a');
  await system.roles({ a: 'home', b: 'standby' });
  assert.equal(await system.depth('b', 1), 10);
});
