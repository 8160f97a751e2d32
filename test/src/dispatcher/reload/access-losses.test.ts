import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { connect as connectProvider } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import amqplib from 'amqplib';
import { InProcessDaemon, quiet } from '../../support/in-process-daemon.js';
import { until } from '../../support/wait.js';
import { sha256 } from './configuration-pairs.js';

const ROOT = 'root-token-0123456789';
const ADA = 'ada-token-0123456789';

const file = (role: object | undefined, properties: object = {}) => ({
  listen: ['tcp://127.0.0.1:0'],
  amqp: { address: '127.0.0.1:0' },
  tokens: [ROOT],
  services: [
    { code: 1, name: 'book', params: { properties: { symbol: { type: 'string' }, ...properties } } },
    { code: 2, name: 'jobs', kind: 'queue', storage: 'memory' },
  ],
  ...(role && { access: { roles: { role }, tokens: [{ name: 'ada', role: 'role', sha256: sha256(ADA) }] } }),
});

async function start(t: TestContext, first: object, providerToken = ROOT) {
  const local = await InProcessDaemon.open(t, first);
  const provider = await connectProvider(local.address, { ...quiet, token: providerToken });
  const client = await connect(local.address, { ...quiet, token: ADA });
  t.after(() => Promise.all([client.close(), provider.close()]));
  provider.on('error', () => {});
  client.on('error', () => {});
  provider.provide(1, (subscription) => void subscription.respond(subscription.params));
  const got: unknown[] = [];
  const subscription = client.subscribe(1, { params: { symbol: 'A' } }, (message) => void got.push(message.json()));
  subscription.on('error', () => {});
  await until(() => got.length === 1, 'the subscription is live');
  const losses = async (next: object, isDryRun = true) => {
    local.write(next);
    const { effects } = await (isDryRun ? local.daemon.planReload() : local.daemon.reloadOrThrow());
    return effects!.filter(({ kind }) => kind === 'ended').map(({ text }) => text);
  };
  return { local, client, subscription, got, losses };
}

const depth = (value: number) => ({ depth: { type: 'integer', default: value } });
const LIMITED = { subscribe: [1], restrict: { 1: 'params.depth <= 10' } };

for (const [change, before] of [
  ['new', {}],
  ['lower', depth(20)],
] as const) {
  test(`a running subscription passes a new restrict rule with a ${change} default`, async (t) => {
    const { got, losses } = await start(t, file({ subscribe: [1] }, before));
    assert.match((await losses(file(LIMITED, depth(5)), false)).join(), /unless "restrict" allows the request/);
    await until(() => got.length === 2, 'the subscription is requested again');
    assert.deepEqual(got[1], { depth: 5, symbol: 'A' });
  });
}

test('a running subscription ends if the new default fails the new rule too', async (t) => {
  const { subscription, losses } = await start(t, file({ subscribe: [1] }));
  await losses(file(LIMITED, depth(20)), false);
  await until(() => subscription.state === 'ended', 'the subscription has ended');
});

test('the plan counts the subscriptions, consumers and provided streams that lose their access', async (t) => {
  const role = { subscribe: [1], provide: [1], consume: [2] };
  const { local, client, losses } = await start(t, file(role), ADA);
  client.consume(2, { group: 'billing' }, () => {}).on('error', () => {});
  await until(() => local.dispatcher.queues.find(2)!.groups.size === 1, 'the consumer has joined');
  assert.deepEqual(await losses(file({ ...role, publish: [2] })), []);
  assert.deepEqual(await losses(file({ ...role, restrict: { 1: "params.symbl == 'A'" }, groups: ['biling'] })), [
    'service book (1): 1 subscription ends with FORBIDDEN',
    'queue jobs (2): 1 consumer ends with FORBIDDEN',
  ]);
  assert.deepEqual(await losses(file(undefined)), [
    'service book (1): 1 stream loses its provider, whose access is revoked',
    'service book (1): 1 subscription ends with UNAUTHENTICATED, unless the client has other credentials',
    'queue jobs (2): 1 consumer ends with UNAUTHENTICATED, unless the client has other credentials',
  ]);
});

test('the plan counts the AMQP consumers on a channel that loses a permission', async (t) => {
  const reading = (read: string) => file({ subscribe: [1], amqp: { '/': { configure: '.*', write: '.*', read } } });
  const { local, losses } = await start(t, reading('.*'));
  const address = local.dispatcher.amqpAddresses[0]!.replace(/^\w+:\/\//, '');
  const connection = await amqplib.connect(`amqp://ada:${ADA}@${address}`);
  const channel = await connection.createChannel();
  for (const name of ['red', 'green']) {
    await channel.assertQueue(name, { durable: false });
    await channel.consume(name, () => {});
  }
  const planned = [await losses(reading('red|green')), await losses(reading('red'))];
  await connection.close();
  assert.deepEqual(planned, [[], ['AMQP: 2 consumers end, because access is revoked']]);
});

const USER = { subscribe: [1], provide: [1], consume: [2] };
const shared = { ...file(undefined), tokens: [ROOT, ADA] };

for (const [change, before, after] of [
  ['a shared token that gets a name', shared, file(USER)],
  ['a named token that becomes shared', file(USER), shared],
  ['a new filter', file(USER), file({ ...USER, filter: 'key != "secret"' })],
] as const) {
  test(`the plan says that clients reconnect and continue after ${change}`, async (t) => {
    const { local, client, got } = await start(t, before);
    client.consume(2, { group: 'billing' }, () => {});
    await until(() => local.dispatcher.queues.find(2)!.groups.size === 1, 'the consumer has joined');
    const { session } = client.connection;
    local.write(after);
    const { effects } = await local.daemon.reloadOrThrow();
    assert.deepEqual(
      effects!.filter(({ code }) => code !== undefined).map(({ kind, text }) => `${kind} ${text}`),
      [
        'restarted service book (1): 1 subscription continues after a reconnect, and may get a gap',
        'restarted queue jobs (2): 1 consumer continues after a reconnect, and unacknowledged messages are redelivered',
      ],
    );
    await until(() => client.connection.session !== session && got.length === 2, 'the subscription continues');
  });
}

test('the plan judges a shared token that gets a name by its new role', async (t) => {
  const { local, subscription } = await start(t, shared, ADA);
  local.write(file({ provide: [1] }));
  const { effects } = await local.daemon.reloadOrThrow();
  assert.deepEqual(
    effects!.filter(({ code }) => code === 1).map(({ text }) => text),
    [
      'service book (1): 1 stream is requested again, because the provider reconnects',
      'service book (1): 1 subscription ends with FORBIDDEN',
    ],
  );
  await until(() => subscription.state === 'ended', 'the subscription has ended');
});
