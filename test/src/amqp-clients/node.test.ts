import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import amqplib, { type ConsumeMessage } from 'amqplib';
import { Connection } from 'rabbitmq-client';
import { startAmqp } from '../support/amqp-daemon.js';
import { until } from '../support/wait.js';

test("amqplib runs RabbitMQ's first tutorial", async (context) => {
  const { url } = await startAmqp(context);
  const [sender, receiver] = [await amqplib.connect(url), await amqplib.connect(url)];
  const channel = await sender.createChannel();
  await channel.assertQueue('hello', { durable: false });
  channel.sendToQueue('hello', Buffer.from('Hello World!'));
  const got: string[] = [];
  const other = await receiver.createChannel();
  await other.assertQueue('hello', { durable: false });
  await other.consume('hello', (message) => void got.push(message!.content.toString()), { noAck: true });
  await until(() => got.length === 1, 'the message arrives');
  assert.deepEqual(got, ['Hello World!']);
  await Promise.all([sender.close(), receiver.close()]);
});

test('amqplib: confirmed messages survive a kill, and unacknowledged messages are redelivered', async (context) => {
  const amqp = await startAmqp(context);
  const connection = await amqplib.connect(amqp.url);
  connection.on('error', () => {});
  const channel = await connection.createConfirmChannel();
  await channel.assertExchange('orders', 'topic', { durable: true });
  await channel.assertQueue('paid', { durable: true });
  await channel.bindQueue('paid', 'orders', '*.paid');
  for (let index = 0; index < 100; index++) {
    channel.publish('orders', `${index}.paid`, Buffer.from(`${index}`), { persistent: true, headers: { index } });
    channel.publish('orders', `${index}.sent`, Buffer.from('not for the queue'), { persistent: true });
  }
  await channel.waitForConfirms();
  await channel.prefetch(10);
  const first: ConsumeMessage[] = [];
  await channel.consume('paid', (message) => void first.push(message!));
  await until(() => first.length === 10, 'the prefetch limit is reached');
  // `events.once` would reject with the error that precedes the close event.
  const closed = new Promise((resolve) => connection.on('close', resolve));
  await amqp.daemon.kill();
  await closed;
  await amqp.daemon.start();
  const again = await amqplib.connect(amqp.url);
  const reader = await again.createChannel();
  const got: ConsumeMessage[] = [];
  await reader.consume('paid', (message) => {
    got.push(message!);
    reader.ack(message!);
  });
  await until(() => got.length === 100, 'all messages arrive');
  assert.deepEqual(
    got.map(({ content, properties, fields }) => [`${content}`, properties.headers?.index, fields.routingKey]),
    Array.from({ length: 100 }, (_, index) => [`${index}`, index, `${index}.paid`]),
  );
  assert.ok(got.slice(0, 10).every(({ fields }) => fields.redelivered));
  await again.close();
});

test("amqplib: broker errors have RabbitMQ's reply codes", async (context) => {
  const { url } = await startAmqp(context);
  const connection = await amqplib.connect(url);
  const failing = async (use: (channel: amqplib.Channel) => Promise<unknown>) => {
    const channel = await connection.createChannel();
    const error = once(channel, 'error');
    await assert.rejects(use(channel));
    return ((await error)[0] as { code: number }).code;
  };
  assert.equal(await failing((channel) => channel.checkQueue('nowhere')), 404);
  assert.equal(await failing((channel) => channel.assertQueue('amq.mine')), 403);
  await (await connection.createChannel()).assertQueue('q', { durable: false });
  assert.equal(await failing((channel) => channel.assertQueue('q', { durable: true })), 406);
  await connection.close();
  await assert.rejects(amqplib.connect(url.replace('amqp://', 'amqp://guest:wrong@')), /403/);
});

test('rabbitmq-client publishes with confirms, consumes and makes RPC calls', async (context) => {
  const { url } = await startAmqp(context);
  const connection = new Connection(url.replace('amqp://', 'amqp://guest:guest@'));
  const publisher = connection.createPublisher({
    confirm: true,
    maxAttempts: 2,
    exchanges: [{ exchange: 'events', type: 'topic' }],
  });
  const got: unknown[] = [];
  const consumer = connection.createConsumer(
    {
      queue: 'user-events',
      queueOptions: { durable: true },
      qos: { prefetchCount: 2 },
      exchanges: [{ exchange: 'events', type: 'topic' }],
      queueBindings: [{ exchange: 'events', routingKey: 'users.*' }],
    },
    async ({ body }) => void got.push(body),
  );
  await once(consumer, 'ready');
  for (let id = 0; id < 5; id++) await publisher.send({ exchange: 'events', routingKey: 'users.visit' }, { id });
  await until(() => got.length === 5, 'all events arrive');
  assert.deepEqual(
    got,
    [0, 1, 2, 3, 4].map((id) => ({ id })),
  );
  const server = connection.createConsumer({ queue: 'double' }, async ({ body }, reply) => reply((body as number) * 2));
  await once(server, 'ready');
  const client = connection.createRPCClient({ confirm: true });
  assert.equal((await client.send('double', 21)).body, 42);
  await Promise.all([client.close(), server.close(), consumer.close(), publisher.close()]);
  await connection.close();
});
