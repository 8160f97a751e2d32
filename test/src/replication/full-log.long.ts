import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { test } from 'node:test';
import type { TrunklineError } from '@trunkline/proto';
import { LIMIT } from '../support/process-cluster.js';
import { requires } from '../support/requirements.js';
import { queue, ReplicatedCluster } from './replicated-cluster.js';

test(
  'a full log rejects messages until consumers have made room, and is trimmed',
  requires('nats-server'),
  async () => {
    await using system = await ReplicatedCluster.create({
      services: [queue(41)],
      amqp: { address: '127.0.0.1:0' },
      cluster: { maxLogBytes: '64MiB' },
    });
    const a = await system.start('a');
    await system.roles({ a: 'home' });
    const publisher = await a.publisher();
    // Each message is larger than an entry.
    const body = randomBytes(1_500_000);
    const publish = () => publisher.publish(41, body, { timeoutMs: LIMIT }).catch((error: TrunklineError) => error);
    let stored = 0;
    let outcome = await publish();
    for (; typeof outcome === 'number'; outcome = await publish()) stored = outcome;
    assert.equal(outcome.code, 'STORE_FULL');
    assert.match(outcome.message, /cluster.maxLogBytes/);
    assert.ok(stored >= 12 && stored < 22, `${stored} messages fit`);

    // A full log still has room for a claim and for acknowledgements.
    const b = await system.start('b');
    await system.destroy('a');
    await system.roles({ b: 'home' });
    const { connection, channel } = await system.amqp('b');
    let isBlocked = false;
    const blocked = once(connection, 'blocked').then(() => {
      isBlocked = true;
    });
    await channel.assertQueue('large');
    while (!isBlocked) {
      channel.sendToQueue('large', body, { persistent: true });
      await Promise.race([channel.waitForConfirms(), blocked]);
    }
    let received = 0;
    const consumer = (await b.client()).consume(41, { group: 'g' }, (message) => {
      if (body.equals(message.body)) received++;
    });
    await system.until(() => received === stored, 'all messages are consumed');
    await channel.waitForConfirms();
    await channel.deleteQueue('large');
    await connection.close();
    const again = await b.publisher();
    const isStored = () => again.publish(41, body, { timeoutMs: LIMIT }).then(Boolean, () => false);
    // Together, these messages exceed the size of the log.
    for (let count = stored; count < 50; count++) await system.until(isStored, 'the log has room again');
    await system.until(() => received === 50, 'all messages are consumed');
    await consumer.close();
    await system.until(isStored, 'the log has room');

    const c = await system.start('c');
    await system.destroy('b');
    await system.roles({ c: 'home' });
    assert.equal(c.logs('rebuilt the copy of the queues from the log').length, 1);
    assert.equal(await system.depth('c', 41), 1);
  },
);
