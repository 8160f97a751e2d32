import assert from 'node:assert/strict';
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { connect as connectPublisher } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import amqplib from 'amqplib';
import { startAmqp } from '../support/amqp-daemon.js';
import { temporaryFolder } from '../support/cli-daemon.js';
import { until } from '../support/wait.js';
import { adminOf, expectRun, JOBS, withStore } from './helpers.js';

const body = (number: number) => `${number} `.padEnd(200, '.');

test('a backup under load restores every confirmed message, the AMQP definitions, groups and acknowledgements', async (t) => {
  const { daemon, url } = await startAmqp(t, withStore);
  const connection = await amqplib.connect(url);
  const channel = await connection.createConfirmChannel();
  await channel.assertExchange('events', 'topic', { durable: true });
  await channel.assertQueue('orders', { durable: true, arguments: { 'x-max-length': 1_000_000 } });
  await channel.bindQueue('orders', 'events', 'order.*');
  const publisher = await connectPublisher(daemon.address);
  const sent = { native: 0, amqp: 0 };
  const confirmed = { native: 0, amqp: 0 };
  let running = true;
  const load = async (kind: 'native' | 'amqp', publish: (text: string) => unknown) => {
    while (running) {
      await Promise.all(Array.from({ length: 20 }, () => publish(body(++sent[kind]))));
      if (kind === 'amqp') await channel.waitForConfirms();
      confirmed[kind] = sent[kind];
    }
  };
  const loads = Promise.all([
    load('native', (text) => publisher.publish(JOBS, text)),
    load('amqp', (text) => channel.publish('events', 'order.new', Buffer.from(text), { persistent: true })),
  ]);
  await until(() => confirmed.native >= 1000 && confirmed.amqp >= 1000, 'both queues have a backlog');
  const consume = ['consume', `${JOBS}`, '--dispatcher', daemon.address];
  await expectRun(t, [...consume, '--group', 'shipping', '--count', '1'], [0, /\b1 /]);
  await (await adminOf(t, daemon.address))({ do: 'pauseGroup', code: JOBS, group: 'shipping' });
  await expectRun(t, [...consume, '--group', 'billing', '--count', '30'], [0, /30 /]);
  const first = await channel.get('orders');
  assert.ok(first);
  channel.ack(first);
  await channel.checkQueue('orders');

  const folder = temporaryFolder(t);
  const file = join(folder, 'queues.backup');
  const before = { ...confirmed };
  await expectRun(t, ['backup', file, '--dispatcher', daemon.address], [0, /^backed up the store as of \d{4}-/]);
  assert.ok(confirmed.native > before.native && confirmed.amqp > before.amqp);
  running = false;
  await loads;
  const definitions = await (await adminOf(t, daemon.address))({ show: 'definitions' });
  await Promise.all([publisher.close(), connection.close()]);
  assert.equal(statSync(file).mode & 0o777, 0o600);

  const dataDirectory = join(folder, 'new', 'data');
  await expectRun(t, ['restore', file, dataDirectory], [0, /queues: 2, .*\n.*are delivered again/]);
  assert.deepEqual([readdirSync(folder).sort(), readdirSync(dataDirectory)], [['new', 'queues.backup'], ['queues.db']]);
  const restored = await startAmqp(t, { ...withStore, dataDirectory });
  const admin = await adminOf(t, restored.daemon.address);
  assert.deepEqual(await admin({ show: 'definitions' }), definitions);
  assert.deepEqual(await admin({ do: 'resumeGroup', code: JOBS, group: 'shipping' }), { changed: true });
  const client = await connect(restored.daemon.address);
  t.after(() => client.close());
  // A group that was created later starts at the oldest message that the earlier group had not acknowledged.
  for (const [group, start] of [
    ['shipping', 2],
    ['billing', 32],
  ] as const) {
    let next: number = start;
    for await (const message of client.consume(JOBS, { group })) {
      assert.equal(message.text(), body(next));
      if (next++ === before.native) break;
    }
  }
  const again = await amqplib.connect(restored.url);
  const reader = await again.createChannel();
  const received: string[] = [];
  await reader.consume('orders', (message) => received.push(message!.content.toString()), { noAck: true });
  await until(() => received.length >= before.amqp - 1, 'all confirmed AMQP messages have arrived');
  assert.ok(received.every((text, index) => text === body(index + 2)));
  await again.close();
});
