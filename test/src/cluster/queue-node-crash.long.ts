import assert from 'node:assert/strict';
import { test } from 'node:test';
import amqplib from 'amqplib';
import { LIMIT, ProcessCluster } from '../support/process-cluster.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';

test('the crash of a forwarding node costs SDK and AMQP workers no attempt', requires('nats-server'), async () => {
  const services = [{ code: 41, kind: 'queue' as const, amqp: 'jobs', maxDeliveries: 1, ackTimeout: '5m' }];
  const more = { services, amqp: { address: '127.0.0.1:0' }, dataDirectory: 'data' };
  await using system = await ProcessCluster.start({ nodes: ['a', 'c'], cluster: { home: 'a' }, more });
  const [home, entry] = [system.node('a'), system.node('c')];
  let started = 0;
  const client = await entry.client({ onWaiting() {} });
  await client.consume(41, { group: 'g' }, () => new Promise(() => started++)).accepted();
  const connection = await amqplib.connect((entry.logs('AMQP port open').at(-1)!.amqp as string[])[0]!);
  connection.on('error', () => {});
  await (await connection.createChannel()).consume('jobs', () => started++);
  await (await home.publisher()).publish(41, 'job');
  await until(() => started === 2, 'the workers have their jobs', LIMIT);

  entry.dispatcher.signal('SIGKILL');
  await entry.dispatcher.ended();
  for (const group of ['g', 'amqp']) {
    const deliveries: number[] = [];
    (await home.client()).consume(41, { group }, (message) => void deliveries.push(message.deliveries));
    await until(() => deliveries.length > 0, `the group ${group} gets the job again`, LIMIT);
    assert.deepEqual(deliveries, [2]);
  }
});
