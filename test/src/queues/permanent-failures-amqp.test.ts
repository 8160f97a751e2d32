import assert from 'node:assert/strict';
import { test } from 'node:test';
import { PermanentError } from '@trunkline/subscriber';
import amqplib from 'amqplib';
import { connectClient } from '../sources/harness.js';
import { InProcessDaemon } from '../support/in-process-daemon.js';
import { until } from '../support/wait.js';

test('a dead letter exchange gets a permanent failure as a rejection', async (t) => {
  const { address, dispatcher } = await InProcessDaemon.start(t, [], { amqp: { address: '127.0.0.1:0' } });
  const connection = await amqplib.connect(dispatcher.amqpAddresses[0]!);
  const channel = await connection.createChannel();
  await channel.assertQueue('dead', { durable: false });
  await channel.assertQueue('jobs', { durable: false, deadLetterExchange: '', deadLetterRoutingKey: 'dead' });
  channel.sendToQueue('jobs', Buffer.from('job'));
  const client = await connectClient(t, address);
  const { code } = (await client.queues.list()).find(({ name }) => name === 'jobs')!;
  const consumer = client.consume(code, { group: 'amqp' }, () => Promise.reject(new PermanentError('expired')));
  consumer.on('error', () => {});
  const letter = await new Promise<amqplib.Message | null>((resolve) => channel.consume('dead', resolve));
  assert.equal(letter!.properties.headers!['x-first-death-reason'], 'rejected');
  await connection.close();
});

test('a rejection is kept by a shared queue, and deleted by a queue that an AMQP client has declared', async (t) => {
  const shared = { code: 1, name: 'shared', kind: 'queue', storage: 'memory', amqp: 'shared' };
  const { address, dispatcher } = await InProcessDaemon.start(t, [shared], { amqp: { address: '127.0.0.1:0' } });
  const connection = await amqplib.connect(dispatcher.amqpAddresses[0]!);
  const channel = await connection.createConfirmChannel();
  await channel.assertQueue('own', { durable: false });
  for (const queue of ['own', 'shared']) {
    channel.sendToQueue(queue, Buffer.from('job'), { correlationId: 'c' });
    await channel.waitForConfirms();
    channel.reject((await channel.get(queue)) as amqplib.GetMessage, false);
  }
  const client = await connectClient(t, address);
  const listed = async () => (await client.queues.list()).map(({ name, messages }) => `${name}: ${messages}`).join();
  await until(async () => (await listed()) === 'shared: 0,own: 0,shared (dead letters): 1', 'only one job is kept');
  await client.queues.redrive(1);
  const again = (await channel.get('shared')) as amqplib.GetMessage;
  assert.deepEqual([String(again.content), again.properties.correlationId], ['job', 'c']);
  await connection.close();
});
