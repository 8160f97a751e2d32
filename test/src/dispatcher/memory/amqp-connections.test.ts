import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { guestLogin } from '../../support/admin-token.js';
import { InProcessDaemon } from '../../support/in-process-daemon.js';
import { until } from '../../support/wait.js';
import { method, publish, RawClient } from '../amqp/raw-client.js';

const MIB = 1024 * 1024;
const QUEUE = { passive: false, durable: false, exclusive: false, autoDelete: false, noWait: false };
const declare = (queue: string) => method(1, 'queue.declare', { ...QUEUE, queue, arguments: new Map() });
const BODY = 'x'.repeat(100_000);

/** Starts a dispatcher whose limit is so low that in-memory queues are blocked once they hold 1 MiB. */
async function start(context: TestContext) {
  const clients: RawClient[] = [];
  // Registered first, so that the dispatcher does not wait for the clients when it stops.
  context.after(() => {
    for (const { socket } of clients) socket.destroy();
  });
  const listeners = { amqp: { address: '127.0.0.1:0' }, http: '127.0.0.1:0' };
  const local = await InProcessDaemon.start(context, [], listeners);
  const { memory } = local.dispatcher.core;
  memory.setLimit(8 * MIB);
  const port = Number(new URL(local.logged.flatMap(({ amqp }) => (amqp as string[]) ?? [])[0]!).port);
  const http = String(local.logged.find(({ msg }) => msg === 'HTTP port open')!.http);
  const connect = async () => {
    const client = await RawClient.open(port, ['connection.blocked']);
    clients.push(client);
    client.send(declare('backlog'));
    await client.expect('queue.declare-ok');
    return client;
  };
  const flood = async (client: RawClient) => {
    for (let count = 0; count < 40; count++) client.send(publish(1, 'backlog', BODY));
    await client.expect('connection.blocked');
  };
  const api = async (path: string, body?: object) => {
    const headers = { authorization: guestLogin(http), 'content-type': 'application/json' };
    const more = body && { method: 'POST', body: JSON.stringify(body) };
    const response = await fetch(new URL(`/api/${path}`, http), { headers, ...more });
    return { status: response.status, json: (await response.json()) as unknown };
  };
  return { memory, connect, flood, api, queues: local.dispatcher.queues };
}

const waits = {
  'a paused socket': [],
  'a method that waits for blocked publishes': [publish(1, 'backlog', BODY), declare('backlog')],
  'a blocked commit': [method(1, 'tx.select', {}), publish(1, 'backlog', BODY), method(1, 'tx.commit', {})],
};
for (const [what, frames] of Object.entries(waits)) {
  test(`the messages of a killed worker are requeued in spite of ${what}`, async (context) => {
    const { connect, flood, queues, memory } = await start(context);
    const [worker, producer] = [await connect(), await connect()];
    worker.send(publish(1, 'backlog', 'job'), method(1, 'basic.get', { queue: 'backlog', noAck: false }));
    await worker.expect('basic.get-ok');
    await flood(frames.length === 0 ? worker : producer);
    if (frames.length > 0) {
      worker.send(...frames);
      await worker.expect('connection.blocked');
    }
    assert.equal(queues.inFlightCount, 1);
    worker.socket.destroy();
    await until(() => queues.inFlightCount === 0, 'the job is requeued', 9000);
    assert.equal(memory.alarm, true);
  });
}

test('a transaction that needs more than its share of the memory limit closes only its channel', async (context) => {
  const { connect, memory } = await start(context);
  const client = await connect();
  client.send(method(1, 'tx.select', {}));
  for (let count = 0; count < 350; count++) client.send(publish(1, 'backlog', BODY));
  const { replyCode, replyText } = await client.expect('channel.close');
  assert.deepEqual([replyCode, memory.incoming.bytes], [406, 0]);
  assert.match(replyText, /commit more often, or raise memory\.limit/);
});

test('the management API rejects a publish to a blocked queue, and fails the node health check', async (context) => {
  const { connect, flood, api } = await start(context);
  assert.deepEqual(await api('healthchecks/node'), { status: 200, json: { status: 'ok' } });
  await flood(await connect());
  const message = { routing_key: 'backlog', payload: 'one more' };
  assert.equal((await api('exchanges/%2F/amq.default/publish', message)).status, 503);
  const failed = { status: 503, json: { status: 'failed', reason: 'resource alarm(s) in effect:[memory]' } };
  for (const node of ['', '/trunkline@localhost']) assert.deepEqual(await api(`healthchecks/node${node}`), failed);
  assert.equal((await api('healthchecks/node/other')).status, 404);
});
