// Operator actions against real processes. The simulator draws many more, and faults.long.ts performs them under load.

import assert from 'node:assert/strict';
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { adminFetch } from '../support/admin-token.js';
import { trunkline } from '../support/command.js';
import { LIMIT } from '../support/process-cluster.js';
import { requires } from '../support/requirements.js';
import { bodies, FAULTY_DISK, queue, ReplicatedCluster } from './replicated-cluster.js';

test('replicated queues survive their operators', requires('nats-server'), async (t) => {
  const cluster = { home: ['a', 'b'], lease: '4s', grace: '300ms' };
  const settings = { services: [queue(41)], http: '127.0.0.1:0', session: { heartbeat: '500ms' }, cluster };
  await using system = await ReplicatedCluster.create(settings);
  const a = await system.configure('a');
  await a.startDispatcher({ node: FAULTY_DISK });
  await system.roles({ a: 'home' });
  const b = await system.start('b');
  await system.roles({ a: 'home', b: 'standby' });
  const publisher = await b.publisher({ onWaiting() {} });
  await publisher.publishMany(41, bodies(5));
  const readiness = async (node: string) => (await fetch(`${system.http(node)}/readyz`)).status;
  const run = async (...args: string[]) => {
    const command = trunkline(t, [...args, '--dispatcher', b.address]);
    return { code: await command.exited, out: command.out, err: command.err };
  };

  await t.test('a home whose disk stalls yields, and is not ready until the disk answers', async () => {
    const flag = join(a.folder, 'stalled');
    writeFileSync(flag, '');
    assert.equal(await publisher.publish(41, 6, { timeoutMs: LIMIT }), 6);
    await system.problem('b', /node a has failed: the disk does not answer/);
    assert.deepEqual([await readiness('a'), await readiness('b')], [503, 200]);
    rmSync(flag);
    await system.roles({ a: 'standby', b: 'home' });
    assert.equal(await readiness('a'), 200);
  });

  await t.test('the home rebuilds a purged log', async () => {
    await system.destroy('a');
    await system.onLog('PURGE');
    await system.start('a');
    await system.roles({ a: 'standby', b: 'home' });
    await system.stop('b');
    await system.until(async () => (await system.depth('a', 41)) === 6, 'the new home has all messages');
  });

  await t.test('without a home, a loading node is not ready, and the lists say what they lack', async () => {
    await system.destroy('a');
    await system.onLog('PURGE');
    await system.start('b');
    await system.problem('b', /no complete base.*move the newest copy into a new log/);
    assert.equal(await readiness('b'), 503);
    await system.until(async () => (await fetch(`${system.http('b')}/readyz?streams`)).ok, 'b is ready for streams');
    const client = await b.client();
    await assert.rejects(client.queues.list(), { code: 'DISCONNECTED', message: /have no home node/ });
    const [queues, services] = await Promise.all([run('queues'), run('services')]);
    assert.deepEqual([queues.code, queues.out, services.code], [3, '', 1]);
    for (const { err } of [queues, services]) assert.match(err, /the replicated queues have no home node/);
  });

  await t.test('a node that is no longer listed reports that it does not use its former copy', async () => {
    await system.stop('b');
    await system.configure('b', { home: ['a'] });
    await b.startDispatcher();
    await system.problem('b', /data directory is not used/);
    const metrics = await (await adminFetch(`${system.http('b')}/metrics`)).text();
    assert.match(metrics, /^trunkline_configuration_problems\{kind="unused_store"\} 1$/m);
    await system.stop('b');
    await system.start('b');
  });

  await t.test('a copy is backed up while NATS is down, but only for a client that accepts its age', async () => {
    await system.nats.kill();
    await assert.rejects(b.query({ do: 'startBackup' }), { code: 'STORE_LOCKED', message: /may be behind/ });
    const file = join(b.folder, 'queues.backup');
    const { code, err } = await run('backup', file);
    assert.equal(code, 0, err);
    assert.match(err, /the copy may be behind/);
    const restored = trunkline(t, ['restore', file, '--dry-run', '--json']);
    assert.equal(await restored.exited, 0, restored.err);
    assert.equal(JSON.parse(restored.out).messages, 6);
  });

  await t.test('a node that needs a store of its own refuses to start on a former copy', async () => {
    await b.dispatcher.kill();
    await system.configure('b', { home: ['a'] });
    b.write({ ...b.configuration, services: [queue(42, { home: 'b' })] });
    const child = b.spawnDispatcher();
    await system.until(() => child.exit !== undefined, 'the node exits');
    assert.match(child.stderr, /contains a copy of replicated queues.*empty the data directory/);
  });
});
