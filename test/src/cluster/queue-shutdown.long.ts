// The shutdown of any node lets workers finish their jobs, and costs no job an attempt.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { QueueMessage } from '@trunkline/subscriber';
import amqplib from 'amqplib';
import { LIMIT, ProcessCluster } from '../support/process-cluster.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';

const services = [{ code: 41, kind: 'queue' as const, amqp: 'jobs', maxDeliveries: 1, ackTimeout: '5m' }];

const cases: [string, { home: string | string[]; replicas?: 1 }, string[]][] = [
  ['the node of the workers', { home: 'a' }, ['a', 'c']],
  ['the only home', { home: 'a' }, ['a', 'c']],
  ['a replicated home', { home: ['a', 'b'], replicas: 1 }, ['a', 'b', 'c']],
];

for (const [role, cluster, nodes] of cases) {
  test(`the shutdown of ${role} drains SDK and AMQP workers`, requires('nats-server'), async (t) => {
    const more = { services, amqp: { address: '127.0.0.1:0' }, dataDirectory: 'data', drain: '5s' };
    await using system = await ProcessCluster.start({ nodes, cluster, more });
    const entry = system.node('c');
    const connect = async () => {
      const connection = await amqplib.connect((entry.logs('AMQP port open').at(-1)!.amqp as string[])[0]!);
      connection.on('error', () => {});
      t.after(() => connection.close().catch(() => {}));
      const closed = new Promise((resolve) => connection.once('close', resolve));
      return { closed, channel: await connection.createChannel() };
    };
    const client = await entry.client();
    const started: QueueMessage[] = [];
    const options = { group: 'g', ack: 'manual', concurrency: 2 } as const;
    const consumer = client.consume(41, options, (message) => new Promise(() => started.push(message)));
    await consumer.accepted();
    const { channel, closed } = await connect();
    const held: amqplib.Message[] = [];
    await channel.prefetch(2);
    await channel.consume('jobs', (message) => held.push(message!));
    await (await entry.publisher()).publishMany(41, [{ body: '1' }, { body: '2' }, { body: '3' }]);
    await until(() => held.length === 2 && consumer.buffered === 1, 'the workers have their jobs', LIMIT);

    const rows = await entry.list<{ node: string; queues?: string }>('nodes');
    const home = system.node(rows.find(({ queues }) => queues === 'home')?.node ?? 'a');
    const node = role === 'the node of the workers' ? entry : home;
    node.dispatcher.signal('SIGTERM');
    await until(() => consumer.buffered === 0, 'the prefetched job is handed back', LIMIT);
    channel.ack(held[0]!);
    await started[0]!.ack();
    assert.match(String(await closed), /320 \(CONNECTION-FORCED\)/);
    await node.dispatcher.ended();
    await consumer.close();
    assert.equal(held.length, 2);

    await node.startDispatcher();
    for (const group of ['g', 'amqp']) {
      const left: string[] = [];
      (await entry.client()).consume(41, { group }, (message) => void left.push(message.text()));
      await until(() => left.includes('3'), `the group ${group} gets its remaining jobs`, LIMIT);
      assert.deepEqual(left, ['2', '3']);
    }
  });
}

for (const [role, cluster, nodes] of cases) {
  test(`no job is lost to a failure during the shutdown of ${role}`, requires('nats-server'), async (t) => {
    const more = { services, amqp: { address: '127.0.0.1:0' }, dataDirectory: 'data', drain: '20s' };
    await using system = await ProcessCluster.start({ nodes, cluster, more });
    const entry = system.node('c');
    const open = async () => {
      const connection = await amqplib.connect((entry.logs('AMQP port open').at(-1)!.amqp as string[])[0]!);
      t.after(() => connection.close().catch(() => {}));
      return connection.on('error', () => {}).createConfirmChannel();
    };
    const started: QueueMessage[] = [];
    const consumer = (await entry.client()).consume(
      41,
      { group: 'g' },
      (message) => new Promise(() => started.push(message)),
    );
    await consumer.accepted();
    const [worker, idle] = [await open(), await open()];
    const held: amqplib.Message[] = [];
    await worker.consume('jobs', (message) => held.push(message!));
    await (await entry.publisher()).publishMany(41, [{ body: '1' }, { body: '2' }]);
    await until(() => held.length === 2 && consumer.buffered === 1, 'the workers have their jobs', LIMIT);

    const rows = await entry.list<{ node: string; queues?: string }>('nodes');
    const home = system.node(rows.find(({ queues }) => queues === 'home')?.node ?? 'a');
    const node = role === 'the node of the workers' ? entry : home;
    node.dispatcher.signal('SIGTERM');
    await until(() => consumer.buffered === 0, 'the prefetched job is handed back', LIMIT);
    worker.reject(held[0]!, false);
    idle.sendToQueue('jobs', Buffer.from('3'));
    await idle.waitForConfirms();
    await (await open()).checkQueue('jobs');
    worker.reject(held[1]!, false);
    await started[0]!.nack();
    await node.dispatcher.ended();
    await consumer.close();

    await node.startDispatcher();
    for (const group of ['g', 'amqp']) {
      const left: string[] = [];
      (await entry.client()).consume(41, { group }, (message) => void left.push(message.text()));
      await until(() => left.includes('3'), `the group ${group} gets its jobs`, LIMIT);
      assert.deepEqual(left, ['1', '2', '3']);
    }
  });
}
