import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { mkdirSync, rmSync, statfsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TrunklineError } from '@trunkline/proto';
import { fill } from '../dispatcher/stores/small-disk.js';
import { LIMIT } from '../support/process-cluster.js';
import { MOUNT_NAMESPACE, requires } from '../support/requirements.js';
import { numbers, queue, ReplicatedCluster } from './replicated-cluster.js';

/** Starts a node whose data directory is a 48 MiB tmpfs, and returns the path at which the test can reach it. */
async function startOnSmallDisk(system: ReplicatedCluster, name: string): Promise<string> {
  const node = await system.configure(name);
  const [directory, execPath] = [system.directory(name), join(node.folder, 'node.sh')];
  mkdirSync(directory);
  const mount = `mount -t tmpfs -o size=48m none "${directory}" && exec "$0" "$@"`;
  const script = `#!/bin/sh\nexec unshare ${MOUNT_NAMESPACE.join(' ')} sh -c '${mount}' '${process.execPath}' "$@"\n`;
  writeFileSync(execPath, script, { mode: 0o755 });
  return `/proc/${(await node.startDispatcher({ execPath })).pid}/root${directory}`;
}

test(
  'a full disk at the home loses no confirmed message',
  requires('nats-server', 'sh', 'mount-namespaces'),
  async (t) => {
    await using system = await ReplicatedCluster.create({ services: [queue(41)] });
    const disk = await startOnSmallDisk(system, 'a');
    await system.roles({ a: 'home' });
    const b = await system.configure('b');
    const addresses = [system.node('a').address, b.address];
    const publisher = await b.publisher({ onWaiting() {} }, addresses);
    const client = await b.client({ onWaiting() {} }, addresses);
    const body = randomBytes(60_000);
    const confirmed: string[] = [];
    const received = new Set<string>();
    let [sent, refusal] = [0, ''];
    const publish = async () => {
      const key = String(++sent);
      try {
        await publisher.publish(41, body, { key, timeoutMs: LIMIT });
        confirmed.push(key);
        return true;
      } catch (error) {
        assert.equal((error as TrunklineError).code, 'STORE_FULL', String(error));
        refusal = (error as TrunklineError).message;
        return false;
      }
    };
    const consumeAll = async () => {
      const consumer = client.consume(41, { group: 'g' }, (message) => {
        if (body.equals(message.body)) received.add(message.key);
      });
      await system.until(() => confirmed.every((key) => received.has(key)), 'every confirmed message is consumed');
      await consumer.close();
    };

    await t.test('a backlog that fills the disk is rejected until consumers have made room', async () => {
      while (await publish());
      assert.match(refusal, /the disk is full/);
      assert.ok(confirmed.length > 50, `${confirmed.length} messages fit`);
      await consumeAll();
      await system.until(publish, 'publishing resumes');
    });

    await t.test('a standby takes over when another program fills the disk during publishing', async () => {
      await system.start('b');
      await system.roles({ a: 'home', b: 'standby' });
      const filler = join(disk, 'filler');
      const publishing = Promise.all(numbers(20).map(publish));
      fill(filler);
      assert.equal(statfsSync(disk).bavail, 0);
      await Promise.all([publishing, ...numbers(100).map(publish)]);
      await system.roles({ b: 'home' });
      assert.ok(await publish());
      await consumeAll();
      rmSync(filler);
      for (let left = 20; left > 0; left--) await system.until(publish, 'publishing resumes');
      await system.stop('b');
      await system.roles({ a: 'home' });
      await consumeAll();
      assert.equal(received.size, confirmed.length, 'no rejected message is stored');
    });
  },
);
