import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connect as connectPublisher } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import amqplib from 'amqplib';
import { startAmqp } from '../../support/amqp-daemon.js';
import { trunklineInProcess } from '../../support/in-process-command.js';
import { quiet } from '../../support/in-process-daemon.js';
import { until } from '../../support/wait.js';

test('a redrive of an original AMQP queue follows its dead letter exchange', async (context) => {
  const { daemon, url } = await startAmqp(context);
  const connection = await amqplib.connect(url);
  const channel = await connection.on('error', () => {}).createConfirmChannel();
  const countOf = async (name: string) => (await channel.checkQueue(name)).messageCount;
  await channel.assertExchange('dlx', 'fanout');
  for (const name of ['dead', 'audit']) await channel.assertQueue(name);
  await channel.bindQueue('dead', 'dlx', '');
  for (const name of ['mail', 'other']) {
    await channel.assertQueue(name, { deadLetterExchange: 'dlx' });
    channel.sendToQueue(name, Buffer.from(name));
    await channel.waitForConfirms();
    const message = await channel.get(name);
    assert.ok(message);
    channel.nack(message, false, false);
  }
  await until(async () => (await countOf('dead')) === 2, 'two dead letters');
  await using client = await connect(daemon.address);
  const { code } = (await client.queues.list()).find(({ name }) => name === 'mail')!;
  assert.equal((await client.queues.redrive(code)).redriven, 1);
  assert.deepEqual([await countOf('mail'), await countOf('other')], [1, 0]);
  await channel.bindQueue('audit', 'dlx', '');
  await assert.rejects(client.queues.redrive(code), /several queues/);
  await connection.close();
});

test('a redrive warns of a wait queue, and moves a parked job to the given queue', async (context) => {
  const { daemon, url } = await startAmqp(context);
  const connection = await amqplib.connect(url);
  const channel = await connection.on('error', () => {}).createConfirmChannel();
  await channel.assertQueue('work', { maxPriority: 5 });
  await channel.assertQueue('parked');
  await channel.assertQueue('wait', { deadLetterExchange: '', deadLetterRoutingKey: 'parked' });
  channel.sendToQueue('wait', Buffer.from('job'), { expiration: 1, priority: 3, headers: { attempts: 3 } });
  await until(async () => (await channel.checkQueue('parked')).messageCount === 1, 'the job is parked');
  await using client = await connect(daemon.address, quiet);
  const { code } = (await client.queues.list()).find(({ name }) => name === 'parked')!;
  assert.match(String((await client.queues.redrive(code, { dryRun: true })).warnings), /\(wait\), which has no TTL/);
  assert.equal((await client.queues.redrive(code, { to: 'work' })).warnings, undefined);
  const { content, fields, properties } = (await channel.get('work')) as amqplib.GetMessage;
  assert.deepEqual(
    [String(content), fields.routingKey, properties.priority, properties.headers!.attempts],
    ['job', 'work', 3, 3],
  );
  await connection.close();
});

test('a redrive does not warn of a wait queue if the expired messages return to a connected consumer', async (context) => {
  const services = [
    { code: 4001, kind: 'queue', deadLetter: 4002 },
    { code: 4002, kind: 'queue' },
  ];
  const { daemon } = await startAmqp(context, { services });
  await using client = await connect(daemon.address, quiet);
  await using publisher = await connectPublisher(daemon.address, quiet);
  const consume = async () => {
    const consumer = client.consume(4001, { group: 'workers' }, () => {});
    await consumer.accepted();
    return consumer;
  };
  const dryRun = () => client.queues.redrive(4002, { dryRun: true });
  await (await consume()).stop();
  await publisher.publish(4001, 'job', { ttlMs: 1 });
  await until(async () => (await dryRun()).redriven === 1, 'the job has expired');
  assert.match(String((await dryRun()).warnings), /which has no TTL/);
  await consume();
  assert.equal((await dryRun()).warnings, undefined);
});

test('a redrive warns that it edits x-death, and keeps the header on request', async (context) => {
  const { daemon, url } = await startAmqp(context);
  const connection = await amqplib.connect(url);
  const channel = await connection.on('error', () => {}).createConfirmChannel();
  await channel.assertQueue('dead');
  await channel.assertQueue('work', { deadLetterExchange: '', deadLetterRoutingKey: 'dead' });
  await channel.assertQueue('wait', { messageTtl: 1, deadLetterExchange: '', deadLetterRoutingKey: 'work' });
  const arrival = (name: string) => until(async () => (await channel.checkQueue(name)).messageCount === 1, name);
  const failAndRedrive = async (...flags: string[]) => {
    channel.sendToQueue('wait', Buffer.from('job'));
    await arrival('work');
    channel.reject((await channel.get('work')) as amqplib.GetMessage, false);
    await arrival('dead');
    const command = trunklineInProcess(context, ['redrive', 'dead', '--dispatcher', daemon.address, ...flags]);
    assert.equal(await command.exited, 0);
    const { properties } = (await channel.get('work', { noAck: true })) as amqplib.GetMessage;
    return { stderr: command.err, deaths: properties.headers!['x-death']!.map(({ queue }) => queue) };
  };
  const edited = await failAndRedrive();
  assert.deepEqual(edited.deaths, ['wait']);
  assert.match(edited.stderr, /warning: .*--keep-x-death/);
  const kept = { stderr: '', deaths: ['work', 'wait'] };
  assert.deepEqual(await failAndRedrive('--keep-x-death'), kept);
  assert.deepEqual(await failAndRedrive('--keep-x-death', '--to', 'work'), kept);
  await connection.close();
});
