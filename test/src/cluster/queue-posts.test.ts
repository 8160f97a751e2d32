import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connect as connectPublisher } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { queue, ReplicatedCluster } from '../replication/replicated-cluster.js';
import { quiet } from '../support/in-process-daemon.js';
import { RawHttp, requestText } from '../support/raw-http.js';
import { requires } from '../support/requirements.js';
import { assertPostsOutlast, postToQueue } from './queue-posts.js';

test('posts to a queue wait within their timeout while its home restarts', requires('nats-server'), async () => {
  await using system = await ReplicatedCluster.create({
    http: '127.0.0.1:0',
    services: [queue(41)],
    cluster: { home: 'a' },
  });
  await Promise.all([system.start('a'), system.start('b')]);
  await assertPostsOutlast(system, ['b'], async () => {
    await system.stop('a');
    const { status, text } = await postToQueue(system.http('b'), '1500ms');
    assert.match(`${status} ${text}`, /^503 .*node a, which stores queue 41, is unavailable/);
    await system.start('a');
  });
});

test('a post to an AMQP name never follows the code to another queue', requires('nats-server'), async (t) => {
  const listeners = { http: '127.0.0.1:0', amqp: { address: '127.0.0.1:0' } };
  await using system = await ReplicatedCluster.create({ ...listeners, services: [], cluster: { home: 'a' } });
  await Promise.all([system.start('a'), system.start('b')]);
  const post = async (name: string, timeout = '1m') => (await postToQueue(system.http('b'), timeout, 1, name)).status;
  const declare = async (...names: string[]) => {
    const { channel } = await system.amqp('a');
    for (const name of names) await channel.assertQueue(name, { durable: false, exclusive: name === 'private' });
    return channel;
  };
  await (await declare('shipments', 'refunds', 'private')).consume('shipments', () => {}, { noAck: true });
  const port = Number(new URL(system.http('b')).port);
  const slow = new RawHttp(t, port, requestText('POST /queues/shipments', {}, '12').slice(0, -1));
  assert.deepEqual([await post('shipments'), await post('private'), await post('absent')], [201, 404, 404]);
  await system.stop('a');
  assert.equal(await post('shipments', '200ms'), 503);
  await system.start('a');
  const channel = await declare('refunds', 'shipments');
  assert.equal(await post('shipments'), 201);
  slow.socket.write('2');
  assert.deepEqual(await slow.statuses(), [503]);
  assert.equal((await channel.checkQueue('refunds')).messageCount, 0);
});

test('the home refuses forwarded posts and SDK publishes beyond reject-publish', requires('nats-server'), async () => {
  const listeners = { http: '127.0.0.1:0', amqp: { address: '127.0.0.1:0' } };
  await using system = await ReplicatedCluster.create({ ...listeners, services: [], cluster: { home: 'a' } });
  const [home, other] = await Promise.all([system.start('a'), system.start('b')]);
  const { channel } = await system.amqp('a');
  for (const name of ['posted', 'published'])
    await channel.assertQueue(name, { maxLength: 1, arguments: { 'x-overflow': 'reject-publish' } });
  assert.equal((await postToQueue(system.http('b'), '1m', 2, 'posted')).status, 503);
  await using client = await connect(home.address, quiet);
  const { code } = (await client.queues.list()).find(({ name }) => name === 'published')!;
  await using publisher = await connectPublisher(other.address, quiet);
  await assert.rejects(publisher.publishMany(code, [{ body: 1 }, { body: 2 }]), { code: 'QUEUE_FULL' });
  for (const name of ['posted', 'published']) assert.equal((await channel.checkQueue(name)).messageCount, 1);
});
