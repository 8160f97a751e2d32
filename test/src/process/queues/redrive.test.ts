import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connect as connectAmqp, type GetMessage } from 'amqplib';
import { startAmqp } from '../../support/amqp-daemon.js';
import { trunklineInProcess } from '../../support/in-process-command.js';
import { ProcessSystem } from '../../support/process-system.js';
import { until } from '../../support/wait.js';
import { publisher } from './members.js';

test('a redrive that kill -9 interrupts can be repeated, and delivers each message once', async () => {
  const count = 4000;
  const services = [
    { code: 1, kind: 'queue' as const, maxDeliveries: 1, deadLetter: 2 },
    { code: 2, kind: 'queue' as const },
  ];
  await using system = await ProcessSystem.start({ services, dataDirectory: 'data' });
  await using provider = await publisher(system);
  const client = await system.client();
  const depths = async () => (await client.queues.list()).map(({ messages }) => messages);
  const failing = client.consume(1, { group: 'g', ack: 'manual' }, (message) => void message.nack());
  await provider.publishMany(
    1,
    Array.from({ length: count }, (_, body) => ({ body })),
  );
  await until(async () => (await depths())[1] === count, 'all messages are dead letters');
  await failing.close();

  const operator = await system.client();
  const interrupted = operator.queues.redrive(2).catch(() => {});
  await until(async () => (await depths())[0]! > 0, 'the redrive has begun');
  await Promise.all([operator.close(), system.restartDispatcher(), interrupted]);
  const [moved, left] = await depths();
  assert.equal(moved! + left!, count);
  assert.equal((await client.queues.redrive(2)).redriven, left);
  const got: unknown[] = [];
  client.consume(1, { group: 'g' }, (message) => void got.push(message.json()));
  await until(async () => (await depths())[0] === 0, 'all messages are processed');
  assert.deepEqual([got.length, new Set(got).size], [count, count]);
});

test('trunkline redrive returns AMQP dead letters to their queue only, with their routing key and priority', async (context) => {
  const { daemon, url } = await startAmqp(context);
  const connection = await connectAmqp(url);
  connection.on('error', () => {});
  const channel = await connection.createConfirmChannel();
  const run = async (...args: string[]) => {
    const command = trunklineInProcess(context, [...args, '--dispatcher', daemon.address]);
    return { exit: await command.exited, out: command.out };
  };
  await channel.assertQueue('dead');
  const limit = { maxLength: 2, overflow: 'reject-publish-dlx' };
  await channel.assertQueue('jobs', { deadLetterExchange: '', deadLetterRoutingKey: 'dead', maxPriority: 5, ...limit });
  await channel.assertQueue('audit');
  for (const queue of ['jobs', 'audit']) await channel.bindQueue(queue, 'amq.topic', 'job.*');
  const get = async (queue: string) => (await channel.get(queue)) as GetMessage;
  const depth = async (queue: string) => (await channel.checkQueue(queue)).messageCount;
  for (const priority of [0, 3, 0]) {
    channel.publish('amq.topic', 'job.mail', Buffer.from(`job ${priority}`), { priority });
    await channel.waitForConfirms();
    channel.reject(await get('jobs'), false);
  }
  await until(async () => (await depth('dead')) === 3, 'the messages are dead letters');
  const items = JSON.parse((await run('queues', '--json')).out) as { code: number; name: string }[];
  const [dead, jobs] = ['dead', 'jobs'].map((name) => String(items.find((queue) => queue.name === name)!.code));

  assert.match(
    (await run('redrive', dead!, '--group', 'ampq')).out,
    /^0 messages .*\n {2}3 examined, but none matches/,
  );
  const preview = await run('redrive', dead!, '--dry-run');
  assert.equal(
    preview.out,
    `3 messages would be redriven from queue ${dead} (dead)\n  3 to queue ${jobs} (jobs), group amqp\n`,
  );
  assert.equal((await run('redrive', dead!)).exit, 3, 'the third message exceeds the length limit');
  assert.deepEqual([await depth('jobs'), await depth('dead'), await depth('audit')], [2, 1, 3]);
  const { content, fields, properties } = await get('jobs');
  assert.deepEqual([String(content), fields.exchange, fields.routingKey], ['job 3', 'amq.topic', 'job.mail']);
  assert.equal(properties.headers!['x-death']![0]!.queue, 'jobs');

  channel.sendToQueue('dead', Buffer.from('other'));
  await channel.waitForConfirms();
  const rest = await run('redrive', dead!, '--json');
  const { redriven, skipped } = JSON.parse(rest.out);
  assert.deepEqual([rest.exit, redriven, skipped], [1, 1, 1]);
  await connection.close();
});
