import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { type TestContext, test } from 'node:test';
import { buildCommit, dispatcherVersion } from '@trunkline/dispatcher/internal/cli';
import { connect as connectPublisher } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import amqplib from 'amqplib';
import { adminFetch } from '../support/admin-token.js';
import { startAmqp } from '../support/amqp-daemon.js';
import { logOf } from '../support/cli-daemon.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';

/** Starts a dispatcher and an AMQP client. Every scrape checks that no counter is lower than in any earlier scrape. */
async function start(t: TestContext, more: object = {}) {
  const { daemon, url } = await startAmqp(t, { http: '127.0.0.1:0', ...more });
  const http = String(logOf(daemon.process).find(({ msg }) => msg === 'HTTP port open')!.http);
  const connection = await amqplib.connect(url);
  connection.on('error', () => {});
  const channel = await connection.createConfirmChannel();
  const get = (path: string) =>
    adminFetch(`${http}${path}`, {
      headers: path.includes('health/') ? { authorization: `Basic ${btoa('guest:guest')}` } : {},
    });
  const view = async <T>(name: string) => (await (await get(`/api/${name}`)).json()) as T;
  const highest = new Map<string, number>();
  const scrape = async () => {
    const samples = new Map<string, number>();
    for (const [, name, value] of (await (await get('/metrics')).text()).matchAll(/^trunkline_(.+) (\S+)$/gm)) {
      assert.ok(!samples.has(name!), `${name} occurs twice`);
      samples.set(name!, Number(value));
      if (!/^\w+_(total|sum|count)\b/.test(name!)) continue;
      assert.ok(Number(value) >= (highest.get(name!) ?? 0), `${name} fell to ${value}`);
      highest.set(name!, Number(value));
    }
    return samples;
  };
  const send = (names: readonly string[]) => {
    for (const name of names) channel.sendToQueue(name, Buffer.from('x'));
    return channel.waitForConfirms();
  };
  return { daemon, channel, get, view, scrape, send };
}

const published = (queue: string) => `queue_published_total{queue="${queue}"}`;

test('temporary queues share one label and lasting queues get the labels first, and no counter falls', async (t) => {
  const { channel, scrape, send } = await start(t);
  const replies = [await channel.assertQueue(''), await channel.assertQueue('mine', { exclusive: true })].map(
    ({ queue }) => queue,
  );
  const many = Array.from({ length: 1010 }, (_, index) => `watcher-${index}`);
  for (const name of many) await channel.assertQueue(name, { durable: false, autoDelete: true });
  await send([...replies, ...many]);
  assert.equal((await scrape()).get(published('(others)')), 10);
  for (const name of ['orders', '(others)']) await channel.assertQueue(name);
  await send(['orders', 'orders', '(others)', ...replies]);
  await channel.deleteQueue('mine');
  let samples = await scrape();
  assert.deepEqual(
    [published('orders'), published('(temporary)'), published('(others)')].map((name) => samples.get(name)),
    [2, 4, 10],
  );
  assert.ok(samples.has('queue_oldest_age_seconds{queue="orders"}'));
  assert.ok(![...samples.keys()].some((name) => /amq\.gen|mine/.test(name)));

  for (const name of [replies[0]!, 'orders', ...many.slice(0, 40)]) await channel.deleteQueue(name);
  samples = await scrape();
  assert.deepEqual(
    [published('orders'), published('(others)'), 'queue_messages{queue="(others)"}'].map((name) => samples.get(name)),
    [undefined, 10, 0],
  );
  await channel.assertQueue('orders');
  await send(['orders']);
  assert.equal((await scrape()).get(published('orders')), 3);
});

test('counters continue when a reload gives a name to another code', async (t) => {
  const jobs = (code: number) => ({ services: [{ code, name: 'jobs', kind: 'queue', storage: 'memory' }] });
  const { daemon, scrape } = await start(t, jobs(4001));
  const publisher = await connectPublisher(daemon.address);
  t.after(() => publisher.close());
  await Promise.all([publisher.publish(4001, 'a'), publisher.publish(4001, 'b')]);
  await scrape();
  daemon.configure({ http: '127.0.0.1:0', amqp: { address: '127.0.0.1:0' }, dataDirectory: 'data', ...jobs(4002) });
  daemon.process.child.kill('SIGHUP');
  await daemon.process.until(() => daemon.process.err.includes('reload: applied'), 'the reload is applied');
  await publisher.publish(4002, 'c');
  assert.equal((await scrape()).get(published('jobs')), 3);
});

test('metrics and status show the store, AMQP clients, parked dead letters and the version', async (t) => {
  const { channel, scrape, send, view } = await start(t);
  await channel.assertExchange('dead', 'fanout');
  await channel.assertQueue('parked');
  await channel.bindQueue('parked', 'dead', '');
  await channel.assertQueue('work', { deadLetterExchange: 'dead', maxLength: 1 });
  await channel.assertQueue('retry', { deadLetterExchange: '', deadLetterRoutingKey: 'work', messageTtl: 0 });
  await send(['retry', 'retry', 'retry']);
  await until(async () => (await scrape()).get('queue_dead_letters{queue="parked"}') === 2, 'two messages are parked');
  const samples = await scrape();
  assert.ok(!samples.has('queue_dead_letters{queue="work"}'));
  for (const name of ['amqp_connections', 'amqp_channels', 'store_state{state="ok"}'])
    assert.equal(samples.get(name), 1, name);
  assert.ok(samples.get('store_free_bytes')! > 0 && samples.get('store_size_bytes')! > 0);
  const { version, commit, deadLetters, store, broker } = await view<{
    version: string;
    commit?: string;
    deadLetters: number;
    store: { state: string };
    broker: object;
  }>('status');
  assert.deepEqual([version, commit], [dispatcherVersion, buildCommit]);
  assert.equal(samples.get(`info{version="${version}",node="${process.versions.node}",commit="${commit ?? ''}"}`), 1);
  assert.deepEqual(
    [deadLetters, store.state, broker],
    [2, 'ok', { connections: 1, blocked: 0, channels: 1, consumers: 0, opened: 1 }],
  );
});

test('the work queue behind a delay queue is no dead letter queue when its consumer leaves', async (t) => {
  const { channel, scrape, send } = await start(t);
  await channel.assertQueue('jobs');
  await channel.assertQueue('later', { messageTtl: 500, deadLetterExchange: '', deadLetterRoutingKey: 'jobs' });
  await channel.cancel((await channel.consume('jobs', () => {})).consumerTag);
  await send(['jobs']);
  assert.ok(!(await scrape()).has('queue_dead_letters{queue="jobs"}'));
});

test('a full store is reported without further publishes, until it has space again', requires('prlimit'), async (t) => {
  const { daemon, scrape, get, view } = await start(t, { services: [{ code: 4001, kind: 'queue' }] });
  const limit = (bytes: string) =>
    execFileSync('prlimit', [`--pid=${daemon.process.pid}`, `--fsize=${bytes}:unlimited`]);
  const reports = async () => [
    (await scrape()).get('store_state{state="full"}') === 1,
    (await view<{ sentence: string }>('overview')).sentence.includes('store cannot write'),
    (await get('/api/health/checks/alarms')).status === 503,
  ];
  limit('400000');
  const publisher = await connectPublisher(daemon.address);
  t.after(() => publisher.close());
  await assert.rejects(publisher.publish(4001, new Uint8Array(500_000)), { code: 'STORE_FULL' });
  // Sample for longer than the committer's retry interval and the time for which a failed commit alone is reported.
  for (const end = performance.now() + 3000; performance.now() < end;)
    assert.deepEqual(await reports(), [true, true, true]);
  limit('unlimited');
  await until(async () => !(await reports()).includes(true), 'the store is reported as healthy');
});

test("a group's waiting messages exclude scheduled ones", async (t) => {
  const { daemon, channel, scrape } = await start(t, {
    services: [{ code: 41, name: 'jobs', kind: 'queue', amqp: 'jobs', storage: 'memory' }],
  });
  await channel.consume('jobs', () => {});
  await using publisher = await connectPublisher(daemon.address);
  await publisher.publish(41, 'job', { delayMs: 3_600_000 });
  await until(async () => (await scrape()).get('queue_delayed_messages{queue="jobs"}') === 1, 'the delay is known');
  assert.equal((await scrape()).get('queue_group_waiting{queue="jobs",group="amqp"}'), 0);
});

test('the age of due jobs and the backlog count prefetched jobs, but no scheduled or running ones', async (t) => {
  const { daemon, scrape } = await start(t, { services: [{ code: 41, name: 'jobs', kind: 'queue' }] });
  await using publisher = await connectPublisher(daemon.address);
  await using client = await connect(daemon.address);
  const age = async () => (await scrape()).get('queue_oldest_due_age_seconds{queue="jobs"}');
  await publisher.publishMany(41, [{ body: 'scheduled', delayMs: 3_600_000 }, { body: 'running' }]);
  await new Promise((started) => client.consume(41, { group: 'g' }, () => new Promise(() => started(true))));
  assert.equal(await age(), 0);
  await publisher.publish(41, 'prefetched');
  await until(async () => (await client.queues.list())[0]!.groups[0]!.prefetched === 1, 'the job is prefetched');
  await until(async () => (await age())! > 0, 'the job has an age');
  assert.equal((await scrape()).get('queue_group_waiting{queue="jobs",group="g"}'), 0);
});
