import assert from 'node:assert/strict';
import { test } from 'node:test';
import amqplib from 'amqplib';
import { startAmqp } from '../support/amqp-daemon.js';
import { logOf } from '../support/cli-daemon.js';
import { until } from '../support/wait.js';

test('declares the configured definitions before the first client connects', async (context) => {
  const definitions = {
    exchanges: [{ name: 'orders', type: 'topic' }],
    queues: [
      { name: 'invoices', arguments: { 'x-max-length': 100 } },
      { name: 'lost', vhost: 'nowhere' },
    ],
    bindings: [{ source: 'orders', destination: 'invoices', routing_key: 'order.*.paid' }],
  };
  const jobs = { code: 4001, kind: 'queue', amqp: 'jobs' };
  const { url, daemon } = await startAmqp(context, { amqp: { address: '127.0.0.1:0', definitions }, services: [jobs] });
  const connection = await amqplib.connect(url);
  const channel = await connection.createConfirmChannel();
  channel.publish('orders', 'order.7.paid', Buffer.from('7'));
  channel.sendToQueue('jobs', Buffer.from('by its name'));
  await channel.waitForConfirms();
  const got = await channel.get('invoices', { noAck: true });
  assert.ok(got);
  assert.equal(got.content.toString(), '7');
  await channel.assertQueue('jobs', { durable: true });
  const job = await channel.get('jobs', { noAck: true });
  assert.ok(job);
  assert.equal(job.content.toString(), 'by its name');
  await connection.close();
  await until(
    () => logOf(daemon.process).some(({ definition }) => /"lost".*no vhost/.test(String(definition))),
    'the skipped definition is logged',
  );
});
