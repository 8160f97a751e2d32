import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import { method, publish, RawClient } from '../amqp/raw-client.js';
import { namedToken, SecuredDaemon, SigningKey, trusting } from './secured-daemon.js';

const key = new SigningKey();
const BODY = Buffer.from('text');
const withApp = (allowed: object | string) => ({
  access: {
    roles: { app: { amqp: { '/': allowed } }, admin: { admin: ['view', 'kick'], amqp: 'all' } },
    tokens: [namedToken('app'), namedToken('admin')],
  },
});

test('a lost read permission closes only the channels that need it, and requeues their messages', async (t) => {
  const daemon = await SecuredDaemon.start(t, [], withApp('all'));
  const { channel } = await daemon.amqp('app');
  const [secret, open] = [await channel(), await channel()];
  for (const [name, each] of Object.entries({ secret, open })) {
    await each.assertQueue(name);
    each.sendToQueue(name, BODY);
    await new Promise((resolve) => each.consume(name, resolve));
  }
  await open.consume('amq.rabbitmq.reply-to', () => {}, { noAck: true });
  const failed = once(secret, 'error');
  await daemon.reload(withApp({ read: '^open$' }));
  assert.match(String((await failed)[0]), /403.*read access to queue 'secret' in vhost '\/' refused for user 'app'/);
  assert.deepEqual(await open.checkQueue('secret'), { queue: 'secret', messageCount: 1, consumerCount: 0 });
  assert.equal((await open.checkQueue('open')).consumerCount, 1);
  assert.deepEqual(daemon.audited, ["app | read | queue 'secret' in vhost '/' | FORBIDDEN"]);
});

test('a transaction cannot be committed after its write permission is lost', async (t) => {
  const daemon = await SecuredDaemon.start(t, [], withApp('all'));
  const admin = await (await daemon.amqp('admin')).channel();
  await admin.assertQueue('orders');
  const client = await RawClient.connect(Number(new URL(daemon.local.dispatcher.amqpAddresses[0]!).port));
  t.after(() => client.socket.destroy());
  await client.login('app', 'app');
  await client.expect('connection.tune');
  client.send(
    method(0, 'connection.tune-ok', { channelMax: 1, frameMax: 4096, heartbeat: 0 }),
    method(0, 'connection.open', { virtualHost: '/' }),
    method(1, 'channel.open', {}),
    method(1, 'tx.select', {}),
    publish(1, 'orders', 'text'),
    method(1, 'tx.select', {}),
  );
  for (const name of ['connection.open-ok', 'channel.open-ok', 'tx.select-ok', 'tx.select-ok'] as const)
    await client.expect(name);
  await daemon.reload(withApp({ read: '.*' }));
  client.send(method(1, 'tx.commit', {}));
  assert.equal((await client.expect('channel.close')).replyCode, 403);
  assert.equal((await admin.checkQueue('orders')).messageCount, 0);
});

test('user_id must be the subject of a JWT, whatever user name the client gave', async (t) => {
  const roles = { app: { amqp: 'all', admin: ['queues'] } };
  const daemon = await SecuredDaemon.start(t, [], {
    access: { roles, jwt: { ...trusting(t, key), roles: Object.keys(roles) } },
  });
  const token = key.sign({ sub: 'shop', role: 'app' });
  const channel = await (await daemon.amqp('billing', token)).channel();
  channel.publish('amq.direct', '', BODY, { userId: 'shop' });
  await channel.waitForConfirms();
  channel.publish('amq.direct', '', BODY, { userId: 'billing' });
  assert.match(String((await once(channel, 'error'))[0]), /406.*authenticated user was 'shop'/);
  for (const [id, status] of [
    ['shop', 200],
    ['billing', 400],
  ]) {
    const message = { routing_key: '', payload: '', properties: { user_id: id } };
    assert.equal(
      (await daemon.manage(`billing:${token}`, 'POST', 'exchanges/%2F/amq.direct/publish', message)).status,
      status,
    );
  }
  assert.equal(daemon.audited[0], 'shop | user_id | billing | FORBIDDEN');
});

test("update-secret grants the new token's permissions, and refuses the token of another subject", async (t) => {
  const roles = { writer: { amqp: 'all' }, reader: { amqp: { '/': { read: '.*' } } } };
  const daemon = await SecuredDaemon.start(t, [], {
    access: { roles, jwt: { ...trusting(t, key), roles: Object.keys(roles) } },
  });
  const { connection, channel } = await daemon.amqp('', key.sign({ sub: 'app', role: 'reader' }));
  await assert.rejects((await channel()).assertQueue('jobs'), /403/);
  await connection.updateSecret(Buffer.from(key.sign({ sub: 'app', role: 'writer' })), '');
  await (await channel()).assertQueue('jobs');
  const failed = once(connection, 'error');
  connection.updateSecret(Buffer.from(key.sign({ sub: 'other', role: 'writer' })), '').catch(() => {});
  assert.match(String((await failed)[0]), /530.*belongs to a different user/);
});

test('AMQP logins count against sessionsPerSecond, whether or not they succeed', async (t) => {
  const daemon = await SecuredDaemon.start(t, [], { ...withApp('all'), limits: { sessionsPerSecond: 1 } });
  const logins = Array.from({ length: 100 }, (_, index) => daemon.amqp('app', index % 2 === 0 ? 'app' : 'wrong'));
  const errors = (await Promise.allSettled(logins)).map((each) =>
    each.status === 'rejected' ? String(each.reason) : '',
  );
  const limited = errors.filter((text) => /320.*more than 1 sessions per second from one address/.test(text)).length;
  assert.ok(limited >= 60 && limited <= 90, `${limited} logins were limited`);
  assert.equal(daemon.local.dispatcher.core.limits.reached.sessions, limited);
});

test('failed HTTP logins count against sessionsPerSecond, and successful ones do not', async (t) => {
  for (const isBasic of [true, false]) {
    const daemon = await SecuredDaemon.start(t, [], { ...withApp('all'), limits: { sessionsPerSecond: 1 } });
    // The quota must not refill between the requests, however long they take.
    const { core } = daemon.local.dispatcher;
    const now = core.now();
    Reflect.set(core.limits, 'clock', { now: () => now });
    const statuses = async (password: string) => {
      const request = () =>
        isBasic ? daemon.manage(`admin:${password}`, 'GET', 'whoami') : daemon.get(password, '/api/me');
      return new Set((await Promise.all(Array.from({ length: 40 }, request))).map(({ status }) => status));
    };
    assert.deepEqual(await statuses('admin'), new Set([200]));
    assert.deepEqual(await statuses('wrong'), new Set([401, 429]));
    assert.ok((await statuses('admin')).has(429), 'the limit does not reveal a correct password');
  }
});

test('the management API passes X-Reason to the client whose connection it closes', async (t) => {
  const daemon = await SecuredDaemon.start(t, [], withApp('all'));
  const { connection } = await daemon.amqp('app');
  const closed = new Promise((resolve) => connection.once('close', resolve));
  const [{ name }] = JSON.parse((await daemon.manage('admin', 'GET', 'connections')).text);
  const reason = Buffer.from('Wartung für db-1').toString('latin1');
  await daemon.manage('admin', 'DELETE', `connections/${encodeURIComponent(name)}`, undefined, { 'x-reason': reason });
  assert.match(String(await closed), /CONNECTION_FORCED - Wartung für db-1/);
});
