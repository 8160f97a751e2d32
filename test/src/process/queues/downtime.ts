// Stores every kind of deadline in a dispatcher process, and checks its outcome after a downtime that spans it.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { isDeepStrictEqual } from 'node:util';
import type { ConfigurationInput } from '@trunkline/dispatcher';
import amqplib, { type ConfirmChannel, type GetMessage } from 'amqplib';
import { guestLogin } from '../../support/admin-token.js';
import { ProcessSystem } from '../../support/process-system.js';
import { QUICK_RETRY } from '../../support/quick-retry.js';
import { until } from '../../support/wait.js';

const DEADLINE = 600_000;
const JOBS = ['a', 'b', 'c'];
/** Starts a dispatcher after all deadlines. */
export const LATER = {
  entry: new URL('../../../../lib/dispatcher.js', import.meta.url).href,
  node: ['--import', new URL(`../../support/processes/later-clock.js?${3 * DEADLINE}`, import.meta.url).href],
};

const deadline = `${DEADLINE}ms`;
const NATIVE = {
  messageTtl: { messageTtl: deadline },
  ttl: {},
  delay: {},
  nackDelay: {},
  backoff: { retry: { immediateRetries: 0, initialDelay: deadline, maxDelay: deadline } },
  ackTimeout: { ackTimeout: deadline },
  maxDeliveries: { maxDeliveries: 2 },
  maxAge: { maxAge: deadline },
  retain: { retain: deadline },
  deduplication: { deduplication: { window: deadline } },
};
/** Each rule has a configured and a declared queue. The next code is its dead letter queue. */
const natives = [1000, 2000].flatMap((base) =>
  Object.entries(NATIVE).map(([rule, options], index) => {
    const code = base + 2 * index;
    return { rule, code, isConfigured: base === 1000, options: { ...options, deadLetter: code + 1 } };
  }),
);
/** The limits of these queues are raised during the downtime, so the stored ones must not apply. */
const RAISED = { messageTtl: 3001, maxAge: 3002, retain: 3003, deduplication: 3004 };

const TTL = { 'x-message-ttl': DEADLINE };
const toDead = (name: string) => ({ 'x-dead-letter-exchange': 'dead', 'x-dead-letter-routing-key': name });
const QUORUM = { 'x-queue-type': 'quorum' };
const BY_ARGUMENTS = {
  arguments: TTL,
  expiration: {},
  priority: { ...TTL, 'x-max-priority': 3 },
  expires: { ...TTL, 'x-expires': 2 * DEADLINE },
  length: { ...TTL, 'x-max-length': 2 },
  bytes: { ...TTL, 'x-max-length-bytes': 2 },
  operatorPolicy: {},
};
const QUORUM_QUEUES = {
  atLeastOnce: { ...TTL, ...QUORUM, 'x-dead-letter-strategy': 'at-least-once', 'x-overflow': 'reject-publish' },
  deliveryLimit: { ...QUORUM, 'x-delivery-limit': 1 },
};
const declaredOn = ({ configuration: { cluster } }: ProcessSystem) =>
  typeof cluster?.home === 'string' ? BY_ARGUMENTS : { ...BY_ARGUMENTS, ...QUORUM_QUEUES };
const waitQueuesOn = (system: ProcessSystem) => [
  ...Object.keys(declaredOn(system)),
  ...['policy', 'latePolicy', 'management', 'imported', 'configured'],
];
const definitionOf = (name: string) => ({ name, durable: true, arguments: { ...TTL, ...toDead(name) } });

export function settings(limit = deadline) {
  const queues = [
    ...natives.flatMap(({ code, options, isConfigured }) =>
      isConfigured ? [{ code, ...options }, { code: code + 1 }] : [],
    ),
    ...Object.entries(RAISED).map(([rule, code]) => ({
      code,
      [rule]: rule === 'deduplication' ? { window: limit } : limit,
    })),
  ];
  return {
    dataDirectory: 'data',
    drain: '100ms',
    http: { address: '127.0.0.1:0' },
    amqp: { address: '127.0.0.1:0', definitions: { queues: [definitionOf('configured')] } },
    services: queues.map((queue) => ({ kind: 'queue' as const, retry: QUICK_RETRY, ...queue })),
  };
}

export const raiseLimits = (system: ProcessSystem) => system.write({ ...system.configuration, ...settings('1d') });

async function openChannel(system: ProcessSystem): Promise<ConfirmChannel> {
  const connection = await amqplib.connect((system.logs('AMQP port open')[0]!.amqp as string[])[0]!, { noDelay: true });
  return connection.on('error', () => {}).createConfirmChannel();
}

async function storeAmqp(system: ProcessSystem): Promise<void> {
  const channel = await openChannel(system);
  const manage = async (method: string, path: string, body?: object) => {
    const url = `${system.logs('HTTP port open')[0]!.http}/api/${path}`;
    const headers = { 'content-type': 'application/json', authorization: guestLogin(url) };
    const response = await fetch(url, { method, headers, ...(body && { body: JSON.stringify(body) }) });
    assert.ok(response.ok, `${path}: ${await response.text()}`);
  };
  const setPolicy = (name: string, more = {}, kind = 'policies') =>
    manage('PUT', `${kind}/%2F/${name}`, {
      pattern: `^${name}$`,
      'apply-to': 'queues',
      definition: { 'message-ttl': DEADLINE, ...more },
    });
  const route = (name: string) => ({ 'dead-letter-exchange': 'dead', 'dead-letter-routing-key': name });
  await channel.assertExchange('dead', 'direct');
  for (const [name, args] of Object.entries(declaredOn(system)))
    await channel.assertQueue(name, { arguments: { ...args, ...toDead(name) } });
  await setPolicy('policy', route('policy'));
  await setPolicy('removedPolicy');
  for (const name of ['policy', 'latePolicy', 'removedPolicy', 'noExchange']) await channel.assertQueue(name);
  await setPolicy('latePolicy', route('latePolicy'));
  await setPolicy('noExchange');
  await setPolicy('operatorPolicy', {}, 'operator-policies');
  await manage('DELETE', 'policies/%2F/removedPolicy');
  await manage('PUT', 'queues/%2F/management', definitionOf('management'));
  await manage('POST', 'definitions', { queues: [definitionOf('imported')] });
  for (const name of waitQueuesOn(system)) {
    await channel.assertQueue(`${name}.dead`);
    await channel.bindQueue(`${name}.dead`, 'dead', name);
  }
  for (const name of [...waitQueuesOn(system), 'removedPolicy', 'noExchange']) {
    for (const [priority, job] of JOBS.entries())
      channel.sendToQueue(name, Buffer.from(job), {
        persistent: true,
        priority,
        ...(name === 'expiration' && { expiration: DEADLINE }),
      });
  }
  await channel.waitForConfirms();
  if ('deliveryLimit' in declaredOn(system)) await failAll(channel, 'deliveryLimit');
}

async function getAll(channel: ConfirmChannel, name: string): Promise<GetMessage[]> {
  const messages = [];
  for (let next = await channel.get(name); next; next = await channel.get(name)) messages.push(next);
  return messages;
}

async function failAll(channel: ConfirmChannel, name: string): Promise<void> {
  for (const message of await getAll(channel, name)) channel.nack(message);
  await channel.checkQueue(name);
}

const raised = Object.entries(RAISED).map(([rule, code]) => ({ rule, code }));
const MANUAL = { group: 'work', ack: 'manual' } as const;

/** Stores the deadlines, and stops the dispatcher with the signal. */
export async function storeAndStop(system: ProcessSystem, signal: 'SIGTERM' | 'SIGKILL'): Promise<void> {
  await storeAmqp(system);
  const [client, publisher] = [await system.client(), await system.publisher()];
  for (const { code, options } of natives.filter(({ isConfigured }) => !isConfigured)) {
    await client.queues.declare(code + 1, {});
    await client.queues.declare(code, options);
  }
  const store = async ({ rule, code }: (typeof raised)[number]) => {
    const consumer = client.consume(code, MANUAL);
    await consumer.accepted();
    const isDelivered = ['nackDelay', 'backoff', 'ackTimeout', 'maxDeliveries', 'retain'].includes(rule);
    if (!isDelivered) await consumer.stop();
    const times = rule === 'ttl' ? { ttlMs: DEADLINE } : rule === 'delay' ? { delayMs: DEADLINE } : {};
    await publisher.publish(code, 'job', { id: 'job', ...times });
    if (!isDelivered) return;
    const { value: message } = await consumer[Symbol.asyncIterator]().next();
    if (rule === 'retain') await message!.ack();
    else if (rule !== 'ackTimeout') await message!.nack(rule === 'backoff' ? {} : { delayMs: DEADLINE });
  };
  await Promise.all([...natives, ...raised].map(store));
  // This commit includes all earlier changes.
  await client.queues.declare(9000, {});
  system.dispatcher.signal(signal);
  await system.dispatcher.ended();
  await Promise.all([client.close(), publisher.close()]);
}

/** Waits until the queues with these names or codes have these numbers of messages. */
async function depthsBecome(system: ProcessSystem, wanted: Record<string, number>): Promise<void> {
  const client = await system.client();
  let seen = {};
  await until(async () => {
    const rows = await client.queues.list();
    const depthOf = (key: string) => rows.find(({ code, name }) => name === key || `${code}` === key)?.messages;
    seen = Object.fromEntries(Object.keys(wanted).map((key) => [key, depthOf(key)]));
    return isDeepStrictEqual(seen, wanted);
  }, 'the queues have their depths').catch(() => assert.deepEqual(seen, wanted));
  await client.close();
}

async function checkAmqp(system: ProcessSystem): Promise<void> {
  const channel = await openChannel(system);
  if ('deliveryLimit' in declaredOn(system)) await failAll(channel, 'deliveryLimit');
  const moved = waitQueuesOn(system).flatMap((name) => [
    [name, 0],
    [`${name}.dead`, JOBS.length],
  ]);
  await depthsBecome(system, { ...Object.fromEntries(moved), removedPolicy: JOBS.length, noExchange: 0 });
  for (const name of [...waitQueuesOn(system).map((each) => `${each}.dead`), 'removedPolicy'])
    assert.deepEqual((await getAll(channel, name)).map(({ content }) => `${content}`).sort(), JOBS, name);
}

export async function checkOutcomes(system: ProcessSystem): Promise<void> {
  await checkAmqp(system);
  const [client, publisher] = [await system.client(), await system.publisher()];
  const depths = Object.fromEntries(raised.map(({ code }) => [code, 1]));
  for (const { rule, code } of natives) {
    depths[code] = rule === 'deduplication' ? 2 : 0;
    depths[code + 1] = ['messageTtl', 'ttl', 'maxDeliveries'].includes(rule) ? 1 : 0;
    if (rule === 'deduplication') await publisher.publish(code, 'job', { id: 'job' });
    else if (rule === 'maxDeliveries') client.consume(code, MANUAL, (message) => message.nack({ delayMs: DEADLINE }));
    else if (rule === 'maxAge') client.consume(code, MANUAL, () => {});
    else if (['delay', 'nackDelay', 'backoff', 'ackTimeout'].includes(rule)) {
      let body = '';
      client.consume(code, { group: 'work' }, (message) => {
        body = message.text();
      });
      await until(() => body === 'job', `the job is delivered after its ${rule}`);
    }
  }
  assert.equal(await publisher.publish(RAISED.deduplication, 'job', { id: 'job' }), 1);
  await depthsBecome(system, depths);
}

/** Starts and stops a dispatcher without `amqp`. An SDK consumer passes over expired messages, and a reload adds `amqp`. */
export async function runWithoutAmqp(system: ProcessSystem): Promise<void> {
  const { configuration } = system;
  const { amqp: _, ...rest } = configuration;
  system.write(rest);
  await system.startDispatcher(LATER);
  await until(() => system.dispatcher.stderr.includes('AMQP queues keep their expired'), 'the dispatcher warns');
  const [client, publisher] = [await system.client(), await system.publisher()];
  const { code } = (await client.queues.list()).find(({ name }) => name === 'latePolicy')!;
  await publisher.publish(code, 'fresh');
  for await (const message of client.consume(code, { group: 'amqp', ack: 'manual' })) {
    assert.equal(message.text(), 'fresh');
    await message.ack();
    break;
  }
  system.write(configuration);
  system.dispatcher.signal('SIGHUP');
  await system.logged('reload: some changes need a restart');
  await depthsBecome(system, { noExchange: 0, arguments: JOBS.length, latePolicy: JOBS.length });
  await Promise.all([client.close(), publisher.close()]);
  system.dispatcher.signal('SIGTERM');
  await system.dispatcher.ended();
}

/** Starts a dispatcher that cannot bind one of its listeners. */
export async function failToBind(system: ProcessSystem, listener: 'amqp' | 'listen' | 'http'): Promise<void> {
  const { configuration } = system;
  const server = createServer().listen(0, '127.0.0.1').unref();
  await once(server, 'listening');
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  system.write({
    ...configuration,
    [listener]: listener === 'listen' ? [`tcp://${address}`] : { address },
  } as ConfigurationInput);
  const failed = system.spawnDispatcher(LATER);
  assert.notEqual((await failed.ended()).code, 0);
  assert.match(failed.stderr, /in use/);
  server.close();
  system.write(configuration);
}

export async function spanDeadlines(
  signal: 'SIGTERM' | 'SIGKILL',
  meanwhile?: (system: ProcessSystem) => Promise<void>,
): Promise<void> {
  await using system = await ProcessSystem.start(settings());
  await storeAndStop(system, signal);
  raiseLimits(system);
  await meanwhile?.(system);
  await system.startDispatcher(LATER);
  await checkOutcomes(system);
}
