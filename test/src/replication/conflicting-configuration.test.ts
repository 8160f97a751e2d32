import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connect } from '@trunkline/publisher';
import { adminFetch } from '../support/admin-token.js';
import { quiet } from '../support/in-process-daemon.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { bodies, queue, ReplicatedCluster } from './replicated-cluster.js';

test(
  'a standby refuses a reload that its home refuses, and a takeover keeps the stored queues',
  requires('nats-server'),
  async () => {
    const listeners = { http: '127.0.0.1:0', amqp: { address: '127.0.0.1:0' } };
    const settings = { ...listeners, services: [queue(1)], cluster: { home: ['a', 'b'] } };
    await using cluster = await ReplicatedCluster.create(settings);
    const a = await cluster.start('a');
    await cluster.roles({ a: 'home' });
    const b = await cluster.configure('b');
    const { configuration } = b;
    const conflicting = [queue(1, { storage: 'memory' }), queue(2, { amqp: 'jobs' })];
    const publisher = await connect(a.address, quiet);
    await publisher.publishMany(1, bodies(5));
    await publisher.close();
    const { connection, channel } = await cluster.amqp('a');
    await channel.assertQueue('jobs', { durable: true });
    await connection.close();
    // A standby starts with any configuration, because its copy may be outdated.
    b.write({ ...configuration, services: conflicting });
    await b.startDispatcher();
    await cluster.roles({ a: 'home', b: 'standby' });

    b.write({ ...configuration, services: [queue(1, { full: 'dropOldest', maxMessages: 1 })] });
    await assert.rejects(b.query({ do: 'reload' }), { code: 'CONFIG_INVALID', message: /"maxMessages" of queue 1/ });

    await cluster.stop('a');
    await cluster.roles({ b: 'home' });
    await cluster.problem('b', /code 1 is not fully applied/);
    await cluster.problem('b', /code 2 is not fully applied/);
    const metrics = await (await adminFetch(`${cluster.http('b')}/metrics`)).text();
    assert.match(metrics, /^trunkline_configuration_problems\{kind="conflict"\} 2$/m);
    assert.deepEqual([await cluster.depth('b', 1), await cluster.depth('b', 2)], [5, 0]);
  },
);

test('a takeover applies another storage to an empty queue, with a warning', requires('nats-server'), async () => {
  await using cluster = await ReplicatedCluster.create({ services: [queue(1)], cluster: { home: ['a', 'b'] } });
  const a = await cluster.start('a');
  await cluster.roles({ a: 'home' });
  await (await a.publisher()).publish(1, 'first');
  await (await a.client()).queues.purge(1);
  const b = await cluster.configure('b');
  b.write({ ...b.configuration, services: [queue(1, { storage: 'memory' })] });
  await b.startDispatcher();
  await cluster.roles({ a: 'home', b: 'standby' });
  await cluster.problem('a', /node b has different/);

  await cluster.stop('a');
  await cluster.roles({ b: 'home' });
  await until(() => /queue 1 gets another .*storage/.test(b.dispatcher.stderr), 'the new home logs the change');
  assert.equal(await (await b.publisher()).publish(1, 'second'), 1);
});
