// AMQP clients reach the cluster's single broker through any node.

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { test } from 'node:test';
import amqplib from 'amqplib';
import { frame, HEADER, RawClient } from '../dispatcher/amqp/raw-client.js';
import { guestLogin } from '../support/admin-token.js';
import { LIMIT, ProcessCluster } from '../support/process-cluster.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';

test('AMQP clients connected to nodes other than the home node', requires('nats-server'), async (t) => {
  const more = { amqp: { address: '127.0.0.1:0' }, http: '127.0.0.1:0', dataDirectory: 'data', drain: '2s' };
  await using system = await ProcessCluster.start({ cluster: { home: 'a' }, more });
  const logged = (node: string, message: string) => system.node(node).logs(message)[0]!;
  const connect = async (node: string) => {
    const connection = await amqplib.connect((logged(node, 'AMQP port open').amqp as string[])[0]!);
    connection.on('error', () => {});
    const closed = new Promise<Error | undefined>((resolve) => connection.once('close', resolve));
    return { connection, closed, channel: await connection.createConfirmChannel() };
  };
  const tool = (path: string) =>
    fetch(`${logged('c', 'HTTP port open').http}/api/${path}`, {
      headers: { authorization: guestLogin(logged('c', 'HTTP port open').http as string) },
    });
  const [b, c] = [await connect('b'), await connect('c')];
  await b.channel.assertQueue('jobs');
  await b.channel.bindQueue('jobs', 'amq.topic', 'job.*');

  await t.test('the management API of another node needs the admin token of that node', async () => {
    const headers = { authorization: `Basic ${btoa('guest:guest')}` };
    assert.equal((await fetch(`${logged('c', 'HTTP port open').http}/api/queues`, { headers })).status, 401);
    assert.equal((await tool('queues')).status, 200);
  });

  await t.test('messages pass between nodes intact and in order', async () => {
    const sent = Array.from({ length: 2000 }, (_, index) => randomBytes(index === 1000 ? 12_000_000 : 1000));
    const got: Buffer[] = [];
    const { consumerTag } = await c.channel.consume('jobs', (message) => got.push(message!.content), { noAck: true });
    for (const body of sent) b.channel.publish('amq.topic', 'job.new', body);
    await b.channel.waitForConfirms();
    await until(() => got.length === sent.length, 'all messages have arrived', LIMIT);
    assert.ok(Buffer.concat(got).equals(Buffer.concat(sent)));
    await c.channel.cancel(consumerTag);
  });

  await t.test("every node serves the broker's admin views and management API", async () => {
    assert.equal((await system.node('b').list('connections')).length, 2);
    assert.equal(((await (await tool('connections/')).json()) as object[]).length, 2);
    assert.equal(((await (await tool('queues/%2F/jobs')).json()) as { name: string }).name, 'jobs');
  });

  await t.test('closing a connection deletes its exclusive queue and its tunnel session', async () => {
    const { connection, channel } = await connect('b');
    await channel.assertQueue('own', { exclusive: true });
    await connection.close();
    const tunnels = async () => (await system.node('a').sessions()).filter(({ name }) => name.includes('AMQP')).length;
    await until(async () => (await tunnels()) === 2, 'the tunnel session has ended');
    assert.equal((await tool('queues/%2F/own')).status, 404);
  });

  await t.test('a stopping node awaits acknowledgements, closes with 320, and the rest is requeued', async () => {
    for (const body of ['finished', 'kept']) b.channel.sendToQueue('jobs', Buffer.from(body), { persistent: true });
    await b.channel.waitForConfirms();
    const finished = await b.channel.get('jobs');
    assert.ok(finished && (await b.channel.get('jobs')));
    const idle = await connect('b');
    system.node('b').dispatcher.signal('SIGTERM');
    await system.node('b').logged('stopping');
    // A running job may publish on another connection than it came from.
    await idle.channel.checkQueue('jobs');
    b.channel.ack(finished);
    assert.match(String(await idle.closed), /320 \(CONNECTION-FORCED\)/);
    assert.match(String(await b.closed), /320 \(CONNECTION-FORCED\)/);
    assert.deepEqual(await system.node('b').dispatcher.ended(), { code: 0, signal: null });
    await until(async () => (await c.channel.checkQueue('jobs')).messageCount === 1, 'the message is requeued');
  });

  await t.test('connections fail while the home node is down and confirmed messages survive its restart', async () => {
    await system.node('a').dispatcher.kill();
    await c.closed;
    await assert.rejects(connect('c'));
    assert.equal((await tool('overview')).status, 503);
    await system.node('a').startDispatcher();
    await system.settled(['a', 'c']);
    const { connection, channel } = await connect('c');
    const message = await channel.get('jobs');
    assert.equal(message && String(message.content), 'kept');
    await connection.close();
  });
});

test('a node that has begun to close its AMQP clients starts no handshake', requires('nats-server'), async (t) => {
  const more = { amqp: { address: '127.0.0.1:0' }, dataDirectory: 'data' };
  await using system = await ProcessCluster.start({ nodes: ['a', 'b'], cluster: { home: ['a'], replicas: 1 }, more });
  await system.node('a').logged('this node is the home of the queues');
  await system.node('b').logged('the queues have a new home node');
  for (const [role, name] of [
    ['a forwarding node', 'b'],
    ['the home', 'a'],
  ] as const) {
    await t.test(role, async () => {
      const node = system.node(name);
      const port = Number(new URL((node.logs('AMQP port open')[0]!.amqp as string[])[0]!).port);
      const [late, first] = [await RawClient.connect(port), await RawClient.open(port)];
      node.dispatcher.signal('SIGTERM');
      await first.expect('connection.close');
      // A heartbeat instead of `close-ok` keeps the node waiting.
      first.send(frame(8, 0, Buffer.alloc(0)));
      late.send(HEADER);
      await until(() => late.closed || late.frames.length > 0, 'the node reacts');
      for (const { socket } of [first, late]) socket.destroy();
      assert.deepEqual(late.methods, []);
    });
  }
});
