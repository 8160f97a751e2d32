import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import amqplib from 'amqplib';
import { RawHttp, requestText } from '../../../support/raw-http.js';
import { until } from '../../../support/wait.js';
import { namedToken } from '../../access/secured-daemon.js';
import { failure, Site } from './site.js';

const services = [{ code: 21, name: 'orders', kind: 'queue', storage: 'memory', amqp: 'incoming' }];
const queues = [
  { name: 'mail' },
  { name: 'orders' },
  { name: '21' },
  { name: 'a/b é' },
  { name: 'mail', vhost: 'shop' },
  { name: 'orders', vhost: 'shop' },
  { name: 'stock', vhost: 'shop' },
];
const amqp = { address: '127.0.0.1:0', codes: '100-107', definitions: { vhosts: [{ name: 'shop' }], queues } };

async function startWithChannel(t: TestContext) {
  const site = await Site.start(t, services, { amqp });
  const connection = await amqplib.connect(site.local.dispatcher.amqpAddresses[0]!);
  return { site, channel: await connection.on('error', () => {}).createChannel() };
}

test('a post resolves a code, a configured name, and then an AMQP name in one virtual host', async (t) => {
  const { site, channel } = await startWithChannel(t);
  for (const [path, vhost, name] of [
    ['mail', '/', 'mail'],
    ['a%2Fb%20%C3%A9', '/', 'a/b é'],
    ['mail?vhost=shop', 'shop', 'mail'],
    ['orders?vhost=shop', 'shop', 'orders'],
    ['orders', '/', 'incoming'],
    ['orders?vhost=%2F', '/', 'incoming'],
    ['incoming', '/', 'incoming'],
    ['21', '/', 'incoming'],
  ] as const) {
    const { queue } = site.local.dispatcher.queues.named(vhost, name)!;
    const before = queue.last;
    assert.deepEqual([(await site.post(`/queues/${path}`, '1')).status, queue.last], [201, before + 1], path);
  }
  await channel.assertQueue('private', { exclusive: true });
  for (const path of ['private', 'stock', 'mail?vhost=absent']) {
    assert.equal(failure(await site.post(`/queues/${path}`, '1')), '404 UNKNOWN_SERVICE', path);
  }
  assert.equal(failure(await site.post('/queues/21?vhost=shop', '1')), '400 OPTION_INVALID');
});

test('the routing key of a post defaults to the AMQP name in its path', async (t) => {
  const { site, channel } = await startWithChannel(t);
  const { code } = site.local.dispatcher.queues.named('/', 'mail')!.declaration;
  for (const [path, key] of [
    ['mail', 'mail'],
    ['mail?key=urgent', 'urgent'],
    ['mail?key=', ''],
    [code, ''],
  ]) {
    await site.post(`/queues/${path}`, '1');
    const message = await channel.get('mail', { noAck: true });
    assert.ok(message);
    assert.equal(message.fields.routingKey, key);
  }
  for (const path of [code, 'mail']) assert.equal((await site.post(`/queues/${path}?id=retry`, '1')).status, 201);
  assert.equal((await channel.checkQueue('mail')).messageCount, 1);
});

test('an AMQP name has the permissions of its code, and a forbidden name looks like an unknown one', async (t) => {
  const access = { roles: { feed: { provide: 'all', publish: [100] } }, tokens: [namedToken('feed')] };
  const site = await Site.start(t, services, { amqp, access });
  const post = (path: string) => site.post(`/queues/${path}`, '1', undefined, { authorization: 'Bearer feed' });
  assert.equal((await post('mail')).status, 201);
  const [known, unknown] = [await post('mail?vhost=shop'), await post('mail?vhost=absent')];
  assert.deepEqual([known.status, known.text], [403, unknown.text]);
});

test('a post does not reach a queue that takes over the code while the body arrives', async (t) => {
  const { site, channel } = await startWithChannel(t);
  await channel.assertQueue('shipments');
  const post = new RawHttp(
    t,
    Number(new URL(site.url).port),
    requestText('POST /queues/shipments', {}, '12').slice(0, -1),
  );
  await until(() => site.sessions.length === 1, 'the post has begun');
  await channel.deleteQueue('shipments');
  await channel.assertQueue('refunds');
  post.socket.write('2');
  assert.deepEqual(await post.statuses(), [404]);
});
