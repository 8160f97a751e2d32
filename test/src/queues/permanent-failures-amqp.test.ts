import assert from 'node:assert/strict';
import { test } from 'node:test';
import { PermanentError } from '@trunkline/subscriber';
import amqplib from 'amqplib';
import { connectClient } from '../sources/harness.js';
import { InProcessDaemon } from '../support/in-process-daemon.js';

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
