// Stores enter and leave a replicated cluster: by configuration, by backup, and after NATS has lost the log.

import assert from 'node:assert/strict';
import { cpSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { trunkline } from '../support/command.js';
import { LIMIT } from '../support/process-cluster.js';
import { requires } from '../support/requirements.js';
import { bodies, queue, ReplicatedCluster } from './replicated-cluster.js';

test('a store moves into and out of the log', requires('nats-server'), async (t) => {
  await using system = await ReplicatedCluster.create({ services: [queue(41)] });
  const publish = async (node: string) => {
    const publisher = await system.node(node).publisher({ onWaiting() {} });
    return publisher.publish(41, 'x', { timeoutMs: LIMIT }).finally(() => publisher.close());
  };
  const b = await system.start('b', { home: 'b' });
  const file = join(b.folder, 'queues.backup');

  await t.test('an empty node waits for the old home, and then loads its store from the log', async () => {
    await (await b.publisher()).publishMany(41, bodies(100));
    await system.stop('b');
    await system.start('b');
    await (await system.start('a')).logged('rebuilt the copy of the queues from the log');
    await system.roles({ a: 'standby', b: 'home' });
    assert.equal(await publish('a'), 101);
  });

  await t.test('a backup comes from a standby and has every confirmed message', async () => {
    assert.equal(await publish('b'), 102);
    const backup = trunkline(t, ['backup', file, '--json', '--dispatcher', b.address]);
    assert.equal(await backup.exited, 0, backup.err);
    assert.equal(JSON.parse(backup.out).node, 'a');
    const c = await system.configure('c');
    const restored = trunkline(t, ['restore', file, system.directory('c'), '--json']);
    assert.equal(await restored.exited, 0, restored.err);
    assert.equal(JSON.parse(restored.out).messages, 102);
    // The restored store is an ordinary store again, which must not be mixed with the log.
    const child = c.spawnDispatcher();
    await system.until(() => child.exit !== undefined, 'the node exits');
    assert.notEqual(child.exit!.code, 0);
    assert.match(child.stderr, /a store of its own, but the log already holds a different store/);
  });

  await t.test('a copy does not leave the log while another node is the home', async () => {
    await system.stop('a');
    const child = (await system.configure('a', { home: 'a' })).spawnDispatcher();
    await system.until(() => child.exit !== undefined, 'the node exits');
    assert.match(child.stderr, /other nodes still replicate the queues \(b: home\)/);
  });

  await t.test('a list of one node serves its queues', async () => {
    await system.destroy('b');
    await system.start('a', { home: ['a'] });
    assert.equal(await publish('a'), 103);
  });

  await t.test('the copy of the last home is an ordinary store, and is no longer taken for a copy', async () => {
    await system.stop('a');
    cpSync(system.directory('a'), system.directory('b'), { recursive: true });
    await system.start('a', { home: 'a' });
    assert.equal(await publish('a'), 104);
    await system.stop('a');
    const child = (await system.configure('a')).spawnDispatcher();
    await system.until(() => child.exit !== undefined, 'the node exits');
    assert.notEqual(child.exit!.code, 0);
    assert.match(child.stderr, /a store of its own/);
  });

  await t.test('no node serves a log that is shorter than a copy', async () => {
    await system.onLog('DELETE');
    await system.start('b');
    await system.problem(
      'b',
      /the copy of the queues at node b has failed: the log ends at entry 0.* if "cluster.name" has changed/,
    );
    rmSync(system.directory('a'), { recursive: true });
    await system.start('a');
    await system.roles({ a: 'standby', b: 'failed' });
    await system.problem('a', /the replicated queues have no home node/);
    assert.equal(b.logs('this node cannot keep its copy of the queues')[0]!.code, 'STORE_DAMAGED');
  });

  await t.test('a restored backup moves into a new log', async () => {
    await system.start('c');
    await system.roles({ a: 'standby', c: 'home' });
    assert.equal(await publish('a'), 103);
    await system.problem('a', /the copy of the queues at node b has failed: .* a copy of another log/);
  });
});
