import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import amqplib from 'amqplib';
import { startAmqp } from '../../support/amqp-daemon.js';
import { startDaemon, temporaryFolder } from '../../support/cli-daemon.js';

test('exits on SIGTERM while queues and messages wait to expire', async (context) => {
  const { daemon, url } = await startAmqp(context);
  const connection = await amqplib.connect(url);
  const channel = await connection.on('error', () => {}).createConfirmChannel();
  await channel.assertQueue('replies', { expires: 3_600_000, messageTtl: 3_600_000 });
  channel.sendToQueue('replies', Buffer.from('a'));
  await channel.waitForConfirms();
  assert.equal(await daemon.stop(), 0);
});

test('exits on SIGTERM while a handler module keeps a timer running', async (context) => {
  const path = join(temporaryFolder(context), 'handler.mjs');
  writeFileSync(path, 'setInterval(() => {}, 1000);\nexport default () => ({ choose() {} });\n');
  const daemon = await startDaemon(context, { services: [], modules: { sendHandlers: { ticking: { path } } } });
  assert.equal(await daemon.stop(), 0);
});
