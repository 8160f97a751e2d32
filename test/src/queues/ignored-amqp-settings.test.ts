import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import amqplib from 'amqplib';
import { guestLogin } from '../support/admin-token.js';
import { InProcessDaemon } from '../support/in-process-daemon.js';

async function start(t: TestContext, definitions = {}) {
  const more = { dataDirectory: 'data', http: '127.0.0.1:0', amqp: { address: '127.0.0.1:0', definitions } };
  const local = await InProcessDaemon.start(t, [{ code: 1, kind: 'queue', amqp: 'orders' }], more);
  /** Returns the warnings since the last call. */
  const warnings = () =>
    local.logged
      .splice(0)
      .filter(({ queue }) => queue === 'orders')
      .map(({ msg }) => String(msg).replace(' has no effect on a queue in the configuration', ''));
  return { local, warnings };
}

test('a declaration of a configured queue warns once of each ignored argument', async (t) => {
  const { local, warnings } = await start(t);
  const connection = await amqplib.connect(local.dispatcher.amqpAddresses[0]!);
  const channel = await connection.on('error', () => {}).createChannel();
  await channel.assertQueue('orders', { arguments: { 'x-queue-type': 'classic' } });
  assert.deepEqual(warnings(), []);
  for (let round = 0; round < 20; round++) await channel.assertQueue('orders', { arguments: { [`own-${round}`]: 1 } });
  assert.equal(warnings().length, 16);
  for (const maxPriority of [1, 2]) {
    await channel.assertQueue('orders', { autoDelete: true, deadLetterExchange: '', maxPriority });
  }
  assert.deepEqual(warnings(), [
    'the auto-delete flag: there is no equivalent option',
    `the argument "x-dead-letter-exchange": use the queue's option "deadLetter" instead`,
    'the argument "x-max-priority": there is no equivalent option',
  ]);
  await connection.close();
});

test('definitions, the management API and policies warn too, and a stored policy at every startup', async (t) => {
  const { local, warnings } = await start(t, { queues: [{ name: 'orders', arguments: { 'x-message-ttl': 5 } }] });
  const put = async (path: string, body: object) => {
    const headers = { 'content-type': 'application/json', authorization: guestLogin(local.dispatcher.httpAddress!) };
    const request = { method: 'PUT', headers, body: JSON.stringify(body) };
    const response = await fetch(`${local.dispatcher.httpAddress}/api/${path}`, request);
    assert.ok(response.ok, await response.text());
  };
  assert.match(warnings().join(), /"x-message-ttl".*"messageTtl"/);
  await put('queues/%2F/orders', { durable: true, arguments: { 'x-overflow': 'drop-head' } });
  assert.match(warnings().join(), /"x-overflow".*"full"/);
  await put('policies/%2F/other', { pattern: '^mail', definition: { expires: 5 } });
  await put('policies/%2F/cap', { pattern: '^orders', definition: { 'max-length': 5, 'alternate-exchange': 'x' } });
  const ofPolicy = `the policy key "max-length": use the queue's option "maxMessages" instead`;
  assert.deepEqual(warnings(), [ofPolicy]);
  await local.daemon.stop();
  await local.run();
  assert.ok(warnings().includes(ofPolicy));
});
