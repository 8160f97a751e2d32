import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import amqplib from 'amqplib';
import { root } from '../docs/repository.js';
import { adminFetch, adminTokenAt, guestLogin } from '../support/admin-token.js';
import { startAmqp, startClient } from '../support/amqp-daemon.js';
import { logOf } from '../support/cli-daemon.js';
import { findPrograms, findPython, requires } from '../support/requirements.js';

const fixture = join(root, 'test', 'fixtures', 'rabbitmq-3.10.json');

async function start(context: TestContext, more: object = {}) {
  const { daemon, url } = await startAmqp(context, { http: '127.0.0.1:0', ...more });
  const http = String(logOf(daemon.process).find(({ msg }) => msg === 'HTTP port open')!.http);
  const port = new URL(http).port;
  const admin = async (...args: readonly string[]) => {
    const run = startClient(context, findPython()!, [
      findPrograms('rabbitmqadmin')[0]!,
      '-H',
      '127.0.0.1',
      '-P',
      port,
      ...['-p', adminTokenAt(http) ?? 'guest'],
      ...args,
    ]);
    assert.equal(await run.done, 0, `${args.join(' ')}: ${run.output}`);
    return run.output;
  };
  const list = async (...args: readonly string[]) =>
    JSON.parse(await admin('-f', 'raw_json', 'list', ...args)) as Row[];
  return { daemon, url, http, port, admin, list };
}

type Row = Readonly<Record<string, unknown>>;
const basic = (http: string) => ({ authorization: guestLogin(http) });

test(
  'rabbitmqadmin declares, lists, publishes, gets, purges and deletes',
  requires('rabbitmqadmin', 'python'),
  async (context) => {
    const { admin, list } = await start(context);
    await admin('declare', 'vhost', 'name=a/b');
    await admin('declare', 'exchange', 'name=orders', 'type=topic');
    await admin('declare', 'queue', 'name=jobs %1', 'durable=true', 'arguments={"x-max-length": 3}');
    await admin('declare', 'binding', 'source=orders', 'destination=jobs %1', 'routing_key=order.#');
    await admin('declare', 'policy', 'name=short', 'pattern=^jobs', 'definition={"max-length": 2}', 'priority=1');
    assert.match(
      await admin('publish', 'exchange=orders', 'routing_key=order.1', 'payload=one'),
      /Message published\n/,
    );
    assert.match(await admin('publish', 'exchange=orders', 'routing_key=other', 'payload=none'), /NOT routed/);
    await admin(
      'publish',
      'routing_key=jobs %1',
      'payload=two',
      'properties={"headers": {"a": 1}, "delivery_mode": 2}',
    );
    await admin('publish', 'routing_key=jobs %1', 'payload=three');

    const got = JSON.parse(await admin('-f', 'raw_json', 'get', 'queue=jobs %1', 'count=5')) as Row[];
    assert.deepEqual(
      got.map(({ payload, routing_key: key, exchange }) => [payload, key, exchange]),
      [
        ['two', 'jobs %1', ''],
        ['three', 'jobs %1', ''],
      ],
    );
    assert.deepEqual(got[0]!.properties, { headers: { a: 1 }, delivery_mode: 2 });
    const [queue] = await list('queues');
    assert.deepEqual([queue?.name, queue?.messages, queue?.policy, queue?.vhost], ['jobs %1', 2, 'short', '/']);
    await admin('get', 'queue=jobs %1', 'ackmode=ack_requeue_false');
    assert.deepEqual(await list('queues', 'name', 'messages'), [{ name: 'jobs %1', messages: 1 }]);
    assert.match(await admin('list', 'exchanges'), /orders +\| topic/);
    assert.match(await admin('show', 'overview'), /3\.13/);
    await admin('purge', 'queue', 'name=jobs %1');

    const bindings = (await list('bindings')).filter(({ source }) => source === 'orders');
    assert.equal(bindings.length, 1);
    const { properties_key: key } = bindings[0]!;
    const ends = ['source=orders', 'destination_type=queue', 'destination=jobs %1'];
    await admin('delete', 'binding', ...ends, `properties_key=${String(key)}`);
    await admin('delete', 'policy', 'name=short');
    await admin('delete', 'queue', 'name=jobs %1');
    await admin('delete', 'exchange', 'name=orders');
    await admin('delete', 'vhost', 'name=a/b');
    assert.deepEqual(await list('queues'), []);
    assert.deepEqual(await list('vhosts', 'name'), [{ name: '/' }]);
  },
);

test(
  'rabbitmqadmin imports a RabbitMQ 3.10 export and exports it again',
  requires('rabbitmqadmin', 'python'),
  async (context) => {
    const { admin, list, daemon } = await start(context);
    await admin('import', fixture);
    assert.deepEqual((await list('queues', 'name')).length, 6);
    assert.equal((await list('policies')).length, 3);
    assert.ok(logOf(daemon.process).some(({ definition }) => /ha-mode/.test(String(definition))));
    const file = join(daemon.folder, 'exported.json');
    await admin('export', file);
    const exported = JSON.parse(readFileSync(file, 'utf8')) as Readonly<Record<string, readonly Row[]>>;
    assert.equal(exported.bindings!.length, 6);
    await admin('-V', 'staging', 'import', file);
  },
);

test(
  'rabbitmqadmin lists AMQP clients and closes a connection',
  requires('rabbitmqadmin', 'python'),
  async (context) => {
    const { admin, list, url } = await start(context);
    const connection = await amqplib.connect(url);
    const closed = new Promise((resolve) => connection.on('close', resolve));
    connection.on('error', () => {});
    const channel = await connection.createChannel();
    const { queue } = await channel.assertQueue('', { exclusive: true });
    await channel.prefetch(7);
    await channel.consume(queue, () => {});
    const [shown] = await list('connections');
    assert.deepEqual([shown?.user, shown?.channels, shown?.state], ['guest', 1, 'running']);
    assert.equal((await list('channels'))[0]?.consumer_count, 1);
    assert.equal((await list('consumers'))[0]?.prefetch_count, 7);
    await admin('close', 'connection', `name=${String(shown?.name)}`);
    await closed;
  },
);

test(
  'serves the management API to requests with Basic authentication, and the admin views to all others',
  requires('rabbitmqadmin', 'python'),
  async (context) => {
    const { http, admin } = await start(context);
    for (const name of ['a', 'b', 'c']) await admin('declare', 'queue', `name=${name}`);
    const ask = async (path: string, init: RequestInit = {}) => {
      const response = await adminFetch(`${http}/api/${path}`, init);
      const text = await response.text();
      return { status: response.status, body: text === '' ? undefined : (JSON.parse(text) as Row) };
    };
    assert.equal(((await ask('queues')).body!.items as Row[]).length, 3);
    assert.ok(Array.isArray((await ask('queues', { headers: basic(http) })).body));
    const page = (await ask('queues?page=2&page_size=2&sort=name&columns=name', { headers: basic(http) })).body!;
    assert.deepEqual([page.items, page.page_count, page.total_count], [[{ name: 'c' }], 2, 3]);

    const wrong = { authorization: `Basic ${Buffer.from('guest:wrong').toString('base64')}` };
    assert.equal((await ask('queues', { headers: wrong })).status, 401);
    assert.equal((await ask('queues/%2F/none', { headers: basic(http) })).status, 404);
    assert.equal((await ask('nothing', { headers: basic(http) })).status, 404);
    const put = (body: string, headers = {}) =>
      ask('queues/%2F/a', { method: 'PUT', body, headers: { ...basic(http), ...headers } });
    const json = { 'content-type': 'application/json' };
    assert.equal((await put('{}')).status, 415);
    assert.equal((await put('{}', { ...json, origin: 'http://elsewhere.example' })).status, 403);
    assert.equal((await put('{}', json)).status, 204);
    assert.match(String((await put('{"durable": false}', json)).body?.reason), /inequivalent arg 'durable'/);
    assert.equal((await put('{', json)).status, 400);
  },
);

test('the management API enforces role permissions', async (context) => {
  const sha256 = '2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b'; // SHA-256 of "secret".
  const access = {
    roles: {
      watcher: { admin: ['view'], amqp: { '/': 'all' } },
      worker: { admin: ['view', 'queues'], amqp: { '/': { configure: '^tasks', write: '^tasks', read: '' } } },
    },
    tokens: [{ name: 'ann', sha256, role: 'worker' }],
    anonymous: 'watcher',
  };
  const { http } = await start(context, { access });
  const declare = async (login: string, name: string) => {
    const authorization = `Basic ${Buffer.from(login).toString('base64')}`;
    const headers = { authorization, 'content-type': 'application/json' };
    return (await fetch(`${http}/api/queues/%2F/${name}`, { method: 'PUT', body: '{}', headers })).status;
  };
  assert.equal(await declare('guest:guest', 'tasks'), 401);
  assert.equal(await declare('ann:secret', 'tasks'), 201);
  assert.equal(await declare('ann:secret', 'other'), 401);
  assert.equal(await declare('bob:secret', 'tasks'), 401);
});
