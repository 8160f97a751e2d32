// Virtual host permissions and role filters restrict admin actions on every admin surface.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { request } from 'node:http';
import { type TestContext, test } from 'node:test';
import { connect as connectPublisher } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { quiet } from '../../support/in-process-daemon.js';
import { until } from '../../support/wait.js';
import { namedToken, SecuredDaemon } from './secured-daemon.js';

const admin = ['view', 'queues'];
const roles = {
  root: { admin, amqp: 'all', publish: 'all', consume: 'all' },
  tenant: { admin, amqp: { a: 'all', shared: { configure: '^own', write: '^own', read: '^own' } } },
  operator: { admin },
  excluded: { admin, amqp: {} },
  eu: { admin, amqp: 'all', filter: 'tag == "eu"' },
};
const access = { roles, tokens: [...Object.keys(roles).map((name) => namedToken(name)), namedToken('second', 'root')] };
const [JOBS, DEAD] = [1, 2];

/** Starts a dispatcher in which each virtual host has a queue `orders`. */
async function withVhosts(t: TestContext): Promise<SecuredDaemon> {
  const daemon = await SecuredDaemon.start(t, [], { access });
  const names = ['a', 'b', 'shared'];
  const definitions = {
    vhosts: names.map((name) => ({ name })),
    queues: names.map((vhost) => ({ vhost, name: 'orders' })),
  };
  assert.equal((await daemon.manage('root', 'POST', 'definitions', definitions)).status, 200);
  return daemon;
}

const exported = async (daemon: SecuredDaemon) => (await daemon.manage('root', 'GET', 'definitions')).text;

test('admin actions require the virtual host permissions of the role, by name and by service code', async (t) => {
  const daemon = await withVhosts(t);
  const before = await exported(daemon);
  const codeOf = (vhost: string) =>
    [...daemon.local.dispatcher.queues.all()].find(({ declaration }) => declaration.amqp?.vhost === vhost)!.declaration
      .code;
  const actionsIn = (vhost: string) => [
    { do: 'declareExchange', vhost, name: 'new' },
    { do: 'declareAmqpQueue', vhost, name: 'new' },
    ...['bind', 'unbind'].map((name) => ({ do: name, vhost, source: 'amq.direct', destination: 'orders' })),
    { do: 'publishTo', vhost, key: 'orders' },
    { do: 'takeDefinitions', vhost, definitions: { queues: [{ name: 'imported' }] } },
    ...['peek', 'purge', 'redrive'].map((name) => ({ do: name, code: codeOf(vhost) })),
    { do: 'purgeMatching', code: codeOf(vhost), filter: 'true' },
    { do: 'remove', code: codeOf(vhost), sequence: 1 },
    { do: 'deleteExchange', vhost, name: 'new' },
    { do: 'deleteAmqpQueue', vhost, name: 'orders' },
    { do: 'deleteVhost', name: vhost },
  ];
  const refused = [
    ...actionsIn('b'),
    ...actionsIn('shared'),
    { do: 'declareVhost', name: 'c' },
    { do: 'setPolicy', vhost: 'b', name: 'p', pattern: '.*', definition: { 'max-length': 0 } },
    { do: 'deletePolicy', vhost: 'b', name: 'p' },
    ...['deleteQueue', 'declareQueue', 'redeliver', 'pauseGroup', 'deleteGroup'].map((name) => ({
      do: name,
      code: codeOf('b'),
      group: 'g',
    })),
  ];
  for (const action of refused) assert.equal((await daemon.act('tenant', action)).status, 403, JSON.stringify(action));
  assert.equal(await exported(daemon), before);
  for (const action of actionsIn('a'))
    assert.equal((await daemon.act('tenant', action)).status, 200, JSON.stringify(action));
});

test('an operator role without an amqp setting keeps its admin actions, and an empty setting removes them', async (t) => {
  const daemon = await withVhosts(t);
  const action = { do: 'deleteVhost', name: 'b' };
  assert.equal((await daemon.act('excluded', action)).status, 403);
  assert.equal((await daemon.manage('operator', 'DELETE', 'vhosts/b')).status, 401);
  assert.equal((await daemon.act('operator', action)).status, 200);
});

test('virtual host permissions cover virtual hosts and definitions in the management API', async (t) => {
  const daemon = await withVhosts(t);
  const before = await exported(daemon);
  const own = { vhost: 'shared', name: 'own' };
  const imports = [
    { vhosts: [{ name: 'c' }] },
    { queues: [own, { vhost: 'b', name: 'planted' }] },
    { queues: [own, { vhost: 'shared', name: 'foreign' }] },
    { queues: [{ ...own, arguments: { 'x-dead-letter-exchange': 'amq.fanout' } }] },
    { exchanges: [{ vhost: 'shared', name: 'foreign', type: 'direct' }] },
    { queues: [own], bindings: [{ vhost: 'shared', source: 'amq.topic', destination: 'own', routing_key: '#' }] },
    { policies: [{ vhost: 'b', name: 'p', pattern: '.*', definition: { 'max-length': 0 } }] },
    { parameters: [{ vhost: 'b', component: 'operator_policy', name: 'p', value: {} }] },
  ];
  for (const body of imports) {
    assert.equal((await daemon.manage('tenant', 'POST', 'definitions/a', body)).status, 401, JSON.stringify(body));
  }
  for (const line of [
    'PUT vhosts/c',
    'DELETE vhosts/b',
    'DELETE vhosts/shared',
    'GET definitions',
    'GET definitions/b',
  ]) {
    const [method, path] = line.split(' ');
    assert.equal((await daemon.manage('tenant', method!, path!)).status, 401, line);
  }
  for (const [query, status] of [
    ['', 403],
    ['?vhost=b', 403],
    ['?vhost=a', 200],
  ] as const) {
    assert.equal((await daemon.get('tenant', `/api/definitions${query}`)).status, status);
  }
  assert.equal(await exported(daemon), before);
  assert.equal((await daemon.manage('tenant', 'POST', 'definitions', { queues: [own] })).status, 200);
  assert.equal((await daemon.manage('tenant', 'DELETE', 'vhosts/a')).status, 204);
});

test('a role filter limits peek, remove and redrive, and rules out the actions on a whole queue', async (t) => {
  const services = [
    { code: JOBS, kind: 'queue', maxDeliveries: 1, deadLetter: DEAD },
    { code: DEAD, kind: 'queue' },
  ];
  const daemon = await SecuredDaemon.start(t, services, { access });
  const options = { ...quiet, token: 'root' };
  const [publisher, client] = [
    await connectPublisher(daemon.local.address, options),
    await connect(daemon.local.address, options),
  ];
  t.after(() => Promise.all([publisher.close(), client.close()]));
  const consumer = client.consume(JOBS, { group: 'g' }, (message) => message.nack());
  await consumer.accepted();
  for (const tag of ['us', 'eu', 'us', 'eu', 'eu']) await publisher.publish(JOBS, 'text', { tag });
  await until(async () => (await client.queues.peek(DEAD)).length === 5, 'all messages are dead letters');
  await consumer.close();
  const run = async (action: object) => JSON.parse((await daemon.act('eu', { code: DEAD, ...action })).text);
  const dead = await client.queues.peek(DEAD);
  const [us, eu] = ['us', 'eu'].map((wanted) => dead.find(({ tag }) => tag === wanted)!.sequence);
  assert.deepEqual(
    (await run({ do: 'peek', limit: 2 })).items.map(({ tag }: { tag: string }) => tag),
    ['eu', 'eu'],
  );
  assert.deepEqual(await run({ do: 'remove', sequence: us }), { removed: false });
  assert.deepEqual(await run({ do: 'remove', sequence: eu }), { removed: true });
  assert.equal((await run({ do: 'purgeMatching', filter: 'true', dryRun: true })).purged, 2);
  assert.equal((await run({ do: 'purgeMatching', filter: 'tag == "us"' })).purged, 0);
  const narrowed = await daemon.act('root', { do: 'purge', code: DEAD, filter: 'false' });
  assert.equal(JSON.parse(narrowed.text).error.code, 'PARAMS_INVALID');
  assert.equal((await run({ do: 'purgeMatching', filter: '' })).error.code, 'FILTER_INVALID');
  assert.equal((await run({ do: 'redrive', filter: 'tag == "us" || true' })).redriven, 2);
  for (const name of [
    'purge',
    'deleteQueue',
    'declareQueue',
    'redeliver',
    'deleteGroup',
    'deleteAmqpQueue',
    'deleteVhost',
    'setPolicy',
  ]) {
    assert.equal((await run({ do: name, group: 'g', name: 'q' })).error.code, 'FORBIDDEN', name);
  }
  assert.equal((await daemon.manage('eu', 'PUT', 'queues/%2F/q', {})).status, 201);
  for (const line of ['POST queues/%2F/q/get', 'DELETE queues/%2F/q/contents', 'DELETE queues/%2F/q']) {
    const [method, path] = line.split(' ');
    assert.equal((await daemon.manage('eu', method!, path!, {})).status, 401, line);
  }
  assert.deepEqual(
    (await client.queues.peek(DEAD)).map(({ tag }) => tag),
    ['us', 'us'],
  );

  await publisher.publishMany(
    DEAD,
    Array.from({ length: 3000 }, () => ({ tag: 'us' })),
  );
  await publisher.publish(DEAD, 'text', { tag: 'eu' });
  assert.equal((await run({ do: 'peek' })).items.length, 1);
});

test('a request whose body arrives after its token was removed is refused', async (t) => {
  for (const [path, authorization] of [
    ['/api/do', 'Bearer second'],
    ['/api/definitions', `Basic ${btoa('second:second')}`],
  ]) {
    const daemon = await SecuredDaemon.start(t, [], { access });
    const headers = { authorization, 'content-type': 'application/json' };
    const slow = request(daemon.url + path, { method: 'POST', headers, agent: false });
    const identify = t.mock.method(
      daemon.local.dispatcher.authenticator,
      path === '/api/do' ? 'identify' : 'identifyUser',
    );
    slow.write('{');
    await until(() => identify.mock.callCount() > 0, 'the request is authenticated');
    await daemon.reload({ access: { roles, tokens: [namedToken('root')] } });
    slow.end('"do":"declareVhost","name":"late","vhosts":[{"name":"late"}]}');
    assert.equal((await once(slow, 'response'))[0].resume().statusCode, 401);
    assert.doesNotMatch(await exported(daemon), /late/);
  }
});

test('the audit log names the actor and the target of each action and denial', async (t) => {
  const daemon = await withVhosts(t);
  for (const token of ['root', 'second']) await daemon.act(token, { do: 'deleteVhost', name: 'b', code: 7 });
  await daemon.act('root', { do: 'bind', source: 'amq.direct', destination: 'orders', key: 'k', vhost: 'a' });
  await daemon.manage('tenant', 'DELETE', 'queues/shared/orders');
  await daemon.manage('tenant', 'GET', 'definitions/%2F');
  await daemon.get('tenant', '/metrics');
  await assert.rejects(daemon.amqp('tenant'));
  await assert.rejects(daemon.amqp('root', 'tenant'));
  await assert.rejects((await (await daemon.amqp('tenant', 'tenant', 'shared')).channel()).deleteQueue('orders'));
  assert.deepEqual(daemon.audited.slice(1), [
    'root | deleteVhost | name "b" | ok',
    'second | deleteVhost | name "b" | ok',
    'root | bind | source "amq.direct" destination "orders" key "k" vhost "a" | ok',
    'tenant | DELETE queues/*/* | shared orders | FORBIDDEN',
    'tenant | GET definitions/* | / | FORBIDDEN',
    'tenant | show metrics |  | FORBIDDEN',
    "tenant | open | vhost '/' | FORBIDDEN",
    ' | enter | root | UNAUTHENTICATED',
    "tenant | configure | queue 'orders' in vhost 'shared' | FORBIDDEN",
  ]);
});

test('the destination of a redrive needs the permission to publish, within the same virtual host', async (t) => {
  const daemon = await SecuredDaemon.start(
    t,
    [JOBS, DEAD].map((code) => ({ code, kind: 'queue' })),
    { access },
  );
  const queues = ['own dead', 'own work', 'foreign'].map((name) => ({ vhost: 'shared', name }));
  await daemon.manage('root', 'POST', 'definitions', { vhosts: [{ name: 'shared' }], queues });
  await using client = await connect(daemon.local.address, { ...quiet, token: 'root' });
  const parked = (await client.queues.list()).find(({ name }) => name === 'own dead')!.code;
  for (const [role, code, to, expected] of [
    ['operator', DEAD, JOBS, /FORBIDDEN/],
    ['root', DEAD, JOBS, /"redriven"/],
    ['tenant', parked, 'foreign', /FORBIDDEN/],
    ['tenant', parked, 'own work', /"redriven"/],
    ['root', parked, JOBS, /must be in the virtual host/],
  ] as const) {
    for (const name of ['redrive', 'redriveTo'])
      assert.match((await daemon.act(role, { do: name, code, to })).text, expected);
  }
});
