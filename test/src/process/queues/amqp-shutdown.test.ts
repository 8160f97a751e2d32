import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog } from '@trunkline/proto/internal';
import { connect as connectPublisher } from '@trunkline/publisher';
import { connect as connectSubscriber } from '@trunkline/subscriber';
import amqplib from 'amqplib';
import { startAmqp } from '../../support/amqp-daemon.js';
import { logOf } from '../../support/cli-daemon.js';
import { until } from '../../support/wait.js';

test('a shutdown lets an AMQP worker publish its result and acknowledge, and then closes the connection', async (t) => {
  const { daemon, url } = await startAmqp(t, { drain: '5m' });
  const connection = await amqplib.connect(url);
  connection.on('error', () => {});
  const closed = new Promise((resolve) => connection.once('close', resolve));
  const channel = await connection.createConfirmChannel();
  await channel.assertQueue('jobs');
  const got: amqplib.Message[] = [];
  await channel.consume('jobs', (message) => got.push(message!));
  channel.sendToQueue('jobs', Buffer.from('first'));
  await until(() => got.length === 1, 'the job arrives');

  daemon.process.child.kill('SIGTERM');
  const logged = (text: string) => logOf(daemon.process).find(({ msg }) => msg === text);
  await until(() => logged('stopping') !== undefined, 'the shutdown begins');
  channel.sendToQueue('jobs', Buffer.from('follow-up'));
  await channel.waitForConfirms();
  channel.ack(got[0]!);
  assert.match(String(await closed), /320 \(CONNECTION-FORCED\)/);
  await until(() => logged('dispatcher stopped') !== undefined, 'the shutdown ends');
  assert.deepEqual([got.length, logged('dispatcher stopped')!.unacknowledged], [1, 0]);
});

test('during a shutdown, a job can publish on a new connection, and a rejected job is kept', async (t) => {
  const broker = await startAmqp(t, { drain: '5m' });
  const open = async () => (await amqplib.connect(broker.url)).on('error', () => {}).createConfirmChannel();
  const worker = await open();
  await worker.assertQueue('jobs');
  const got: amqplib.Message[] = [];
  await worker.consume('jobs', (message) => got.push(message!));
  worker.sendToQueue('jobs', Buffer.from('job'), { persistent: true });
  await until(() => got.length === 1, 'the job arrives');

  const stopped = broker.daemon.stop();
  await until(() => logOf(broker.daemon.process).some(({ msg }) => msg === 'stopping'), 'the shutdown begins');
  const late = await open();
  await late.consume('jobs', (message) => got.push(message!));
  late.sendToQueue('jobs', Buffer.from('follow-up'), { persistent: true });
  await late.waitForConfirms();
  worker.reject(got[0]!, false);
  await stopped;
  await broker.daemon.start();
  assert.deepEqual([got.length, (await (await open()).checkQueue('jobs')).messageCount], [1, 2]);
});

test('a shutdown delivers all confirmed messages of a non-durable queue, and ends despite steady traffic', async (t) => {
  const { daemon, url } = await startAmqp(t, { drain: '5m' });
  const open = async () => (await amqplib.connect(url)).on('error', () => {}).createConfirmChannel();
  const [worker, service, sender] = [await open(), await open(), await open()];
  await worker.assertQueue('jobs');
  worker.sendToQueue('jobs', Buffer.from('job'));
  await worker.waitForConfirms();
  const job = (await worker.get('jobs')) as amqplib.GetMessage;
  let [confirmed, received] = [0, 0];
  const send = () => sender.sendToQueue('events', Buffer.from('event'), {}, (error) => error ?? confirmed++);
  await service.assertQueue('events', { durable: false });
  await service.prefetch(2);
  await service.consume('events', async (message) => {
    received++;
    send();
    await sender.checkQueue('events');
    service.ack(message!);
  });
  for (let count = 0; count < 10; count++) send();

  const stopped = daemon.stop();
  await until(() => logOf(daemon.process).some(({ msg }) => msg === 'stopping'), 'the shutdown begins');
  const before = received;
  send();
  await until(() => received > before + 10, 'the events still arrive');
  worker.ack(job);
  await stopped;
  assert.equal(received, confirmed);
  assert.deepEqual(
    logOf(daemon.process).filter(({ msg }) => /closed by the server|deleted|discarded/.test(String(msg))),
    [],
  );
});

test('a non-durable queue keeps delivering while a shutdown waits for a call', async (t) => {
  const { daemon, url } = await startAmqp(t, { drain: '5m', services: [{ code: 1001 }] });
  const provider = await connectPublisher(daemon.address, { log: silentLog });
  const caller = await connectSubscriber(daemon.address, { log: silentLog });
  let answer: ((value: object) => void) | undefined;
  t.after(() => {
    answer?.({});
    return Promise.all([provider.close(), caller.close()]);
  });
  provider.provide(
    1001,
    () =>
      new Promise<object>((resolve) => {
        answer = resolve;
      }),
  );
  const call = caller.request(1001);
  await until(() => answer !== undefined, 'the call runs');
  const channel = await (await amqplib.connect(url)).on('error', () => {}).createChannel();
  await channel.assertQueue('events', { durable: false });
  let received = 0;
  await channel.consume('events', (message) => {
    received++;
    channel.ack(message!);
  });

  const stopped = daemon.stop();
  await until(() => logOf(daemon.process).some(({ msg }) => msg === 'stopping'), 'the shutdown begins');
  for (let sent = 1; sent <= 50; sent++) {
    channel.sendToQueue('events', Buffer.from('event'));
    await until(() => received === sent, `event ${sent} arrives`);
  }
  answer!({});
  await Promise.all([call, stopped]);
});
