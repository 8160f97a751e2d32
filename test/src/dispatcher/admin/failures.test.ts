import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Overview } from '@trunkline/dispatcher/internal';
import { payload, Type } from '@trunkline/proto/internal';
import { mergeProblems } from '../../../../dispatcher/dist/admin/views/merged-problems.js';
import { int, MemoryAmqpBroker, table, text } from '../../support/memory-amqp-broker.js';
import { MemoryCluster } from '../../support/memory-cluster.js';
import { configure, MemoryDispatcher, noHandlers } from '../../support/memory-dispatcher.js';
import { QUEUE, settled, startQueueSystem, stored } from '../../support/memory-queue-system.js';
import type { MemorySystem } from '../../support/memory-system.js';
import { acceptAll, ask } from './operator.js';

const rows = ({ items }: Overview) => items.map(({ severity, text }) => `${severity}: ${text}`);

async function failuresOf(system: MemorySystem): Promise<string[]> {
  const answer = await settled(system, system.client().request(0, { params: { show: 'overview' } }));
  const overview = answer.json() as Overview;
  return rows({ ...overview, items: overview.items.filter(({ kind }) => kind === 'failure') });
}

async function publish(system: MemorySystem, count: number): Promise<void> {
  const provider = system.provider();
  for (let index = 0; index < count; index++) {
    await settled(system, provider.publish(QUEUE, 'job')).catch(() => {});
  }
}

test('a full queue is a critical problem until it has rejected nothing for a minute', async () => {
  const system = await startQueueSystem({ name: 'jobs', maxMessages: 2 });
  await publish(system, 2);
  assert.deepEqual(await failuresOf(system), []);
  await publish(system, 3);
  const [problem, ...others] = await failuresOf(system);
  assert.match(
    problem!,
    /^critical: jobs \(4001\): 3 publishes rejected by a full queue \(latest: .* first named group/,
  );
  assert.deepEqual(others, []);
  await system.advance(61_000);
  assert.deepEqual(await failuresOf(system), []);
});

test('dropping the oldest messages is a problem only if they are unread', async () => {
  const system = await startQueueSystem({ name: 'jobs', maxMessages: 2, full: 'dropOldest' });
  const reader = system.client().consume(QUEUE, { group: null }, () => {});
  await stored(system);
  await publish(system, 5);
  assert.deepEqual(await failuresOf(system), []);
  void reader.close();
  system.client().consume(QUEUE, { group: 'stuck', ack: 'manual', start: 'latest' }, () => {});
  await stored(system);
  await publish(system, 5);
  assert.deepEqual(await failuresOf(system), ['critical: jobs (4001): 3 unread messages dropped by a full queue']);
});

test('messages that expire or fail without a dead letter queue are reported', async () => {
  const expiring = await startQueueSystem({ name: 'jobs', maxAge: '1s' });
  await publish(expiring, 2);
  await expiring.advance(2000);
  assert.deepEqual(await failuresOf(expiring), ['warning: jobs (4001): 2 messages expired unread']);
  const failing = await startQueueSystem({ name: 'jobs', maxDeliveries: 1, deadLetter: 'drop' });
  failing.client().consume(QUEUE, { group: 'g', ack: 'manual' }, (message) => void message.nack());
  await publish(failing, 1);
  await failing.advance(2000);
  assert.deepEqual(await failuresOf(failing), ['warning: jobs (4001): 1 failed message discarded']);
});

test('AMQP length limits and unroutable messages are counted', async () => {
  const world = await MemoryAmqpBroker.start();
  const channel = world.connect();
  await channel.queue('rejects', { args: table({ 'x-max-length': int(1), 'x-overflow': text('reject-publish') }) });
  await channel.queue('drops', { args: table({ 'x-max-length': int(1) }) });
  for (const key of ['rejects', 'rejects', 'drops', 'drops', 'drops', 'nowhere']) {
    await channel.fill(key, 'job');
  }
  const counted = world.queues.queues.failures.all().filter(({ total }) => total > 0);
  assert.deepEqual(Object.fromEntries(counted.map(({ name, total }) => [name, total])), {
    queue_full: 1,
    queue_overflow: 2,
    unroutable: 1,
  });
});

test('a few refused requests leave a dispatcher healthy, and a series of them does not', async () => {
  const made = await MemoryDispatcher.start([{ code: 100 }]);
  const peer = await made.peer();
  const stateAfter = async (from: number, to: number) => {
    for (let id = from; id <= to; id++) peer.request(100, id, { filter: '((' });
    await made.settle();
    return (await ask<Overview>(made, { show: 'overview' })).state;
  };
  assert.deepEqual([await stateAfter(1, 9), await stateAfter(10, 10)], ['info', 'warning']);
});

test('one lost provider is one problem, however many services it served', async () => {
  const codes = [100, 101, 102, 103, 104];
  const made = await MemoryDispatcher.start(codes.map((code) => ({ code, name: `s${code}` })));
  const provider = await made.provider(...codes);
  const peer = await made.peer();
  for (const code of codes) peer.request(code, code);
  await acceptAll(made, provider);
  provider.session.close();
  await made.settle();
  peer.request(100, 1, { params: 'later' });
  await made.advance(3000);
  const overview = await ask<Overview>(made, { show: 'overview' });
  assert.equal(overview.total, 1);
  const { text, subscribers, where } = overview.items[0]!;
  assert.match(text, /^5 streams of s100 \(100\), s101 \(101\), s102 \(102\) and 2 more are stale, provider left: /);
  assert.match(text, /; 1 more stream waits for it$/);
  assert.deepEqual([subscribers, (await ask(made, { show: 'streams', where })).items.length], [6, 6]);
});

const totals = ({ dispatcher }: MemoryDispatcher) =>
  Object.fromEntries(dispatcher.core.failures.all().flatMap(({ name, total }) => (total > 0 ? [[name, total]] : [])));

test("a provider's gap and its error are problems", async () => {
  const made = await MemoryDispatcher.start([{ code: 100, name: 'quotes' }]);
  const provider = await made.provider(100);
  (await made.peer()).request(100, 1);
  await made.settle();
  const [request] = provider.take('REQUEST');
  provider.answer(request!);
  provider.answer(request!, Type.GAP, payload.gap.encode({ reason: 'source' }));
  provider.end(request!, { code: 'HANDLER_FAILED' });
  await made.settle();
  const overview = await ask<Overview>(made, { show: 'overview' });
  assert.deepEqual(rows(overview), [
    'warning: quotes (100): 1 loss of responses before this dispatcher (source)',
    'info: quotes (100): 1 stream ended by an error of its provider (HANDLER_FAILED)',
  ]);
  assert.match(overview.sentence, /last gap 0 s ago/);
});

test('malformed messages and sessions closed at a limit are counted', async () => {
  const made = await MemoryDispatcher.start([{ code: 100 }]);
  const peer = await made.peer();
  peer.session.send({ type: Type.REQUEST, code: 100 }, Uint8Array.of(0xff));
  await made.settle();
  made.sessions[0]!.session.close('LIMIT_EXCEEDED', 'too much', true);
  await made.settle();
  assert.deepEqual(totals(made), { connection: 1, limit: 1 });
});

async function startCluster(services: object[]): Promise<MemoryCluster> {
  const cluster = new MemoryCluster(configure(services), noHandlers);
  await (cluster as unknown as { launch(): Promise<void> }).launch();
  return cluster;
}

/** Returns the overview of a cluster, whose nodes exchange messages to build it. */
async function overviewOf(cluster: MemoryCluster): Promise<Overview> {
  const answer = ask<Overview>(cluster, { show: 'overview' });
  await cluster.advance(100);
  return answer;
}

test('a silent provider is one problem in a cluster, with the subscribers of all nodes', async () => {
  const codes = [100, 101];
  const cluster = await startCluster(codes.map((code) => ({ code, name: `s${code}`, probeAfter: '1s' })));
  const provider = await cluster.provider(...codes);
  for (const peer of [await cluster.peer(), await cluster.providerPeer()]) {
    for (const code of codes) peer.request(code, code);
  }
  await acceptAll(cluster, provider);
  await cluster.advance(20_000);
  const { items, total } = await overviewOf(cluster);
  assert.deepEqual([total, items.length, items[0]!.subscribers], [1, 1, 4]);
  assert.match(items[0]!.text, /^on owner: 2 streams of s100 \(100\) and s101 \(101\) are stale, provider silent: /);
});

test('a cluster lists a cause once, and counts a refusal only at the node of the client', async () => {
  const cluster = await startCluster([
    { code: 100, name: 'quotes' },
    { code: 101, providers: ['tcp://127.0.0.1:7999'] },
  ]);
  const provider = await cluster.provider(100);
  for (const peer of [await cluster.peer(), await cluster.providerPeer()]) peer.request(100, 1);
  await cluster.settle();
  provider.refuse(provider.take('REQUEST')[0]!);
  await cluster.settle();
  assert.deepEqual(rows(await overviewOf(cluster)), [
    'warning: on edge and owner: provider tcp://127.0.0.1:7999 is not connected',
    'info: on edge and owner: quotes (100): 2 requests refused (latest: REFUSED)',
  ]);
});

test('a configuration problem of several nodes is one row', () => {
  const on = (node: string, text: string) => {
    const problem = {
      kind: 'configuration',
      text,
      since: 0,
      subscribers: 0,
      messages: 0,
      advice: '',
      command: '',
    } as const;
    return { node, problems: [problem], omitted: 0, failures: [], services: [], streams: [], lostProviders: [] };
  };
  const { items } = mergeProblems([on('a', 'restart'), on('b', 'conflict'), on('c', 'restart')]);
  assert.deepEqual(
    items.map(({ text }) => text),
    ['on a and c: restart', 'on b: conflict'],
  );
});

test('the streams of a lost provider stay in its row when another node takes them over', () => {
  const stale = (code: number, provider: string) => ({
    provider,
    isRelayed: false,
    subscribers: 1,
    counts: { stale: 1, unanswered: 0, unserved: 0 },
    slowCalls: 0,
    queued: 0,
    services: [{ name: `s${code}`, from: code, to: code }],
    first: { stale: { code, line: 1, params: '', since: 5, reason: 'provider lost', isSourceStale: false } },
  });
  const nothing = { problems: [], omitted: 0, failures: [], services: [] };
  const { items } = mergeProblems([
    { ...nothing, node: 'a', streams: [stale(1, 'feed')], lostProviders: [[2, 'feed', 5]] },
    { ...nothing, node: 'b', streams: [stale(2, '')], lostProviders: [[2, 'earlier', 1]] },
  ]);
  assert.deepEqual(
    items.map(({ text }) => text),
    ['on a and b: 2 streams of s1 (1) and s2 (2) are stale, provider lost: feed'],
  );
});

test('a failure is attributed only to the queue that it concerns', async () => {
  const system = await startQueueSystem({ name: 'jobs' });
  const { failures } = system.server.dispatcher.core;
  failures.note('publish', 'too large', QUEUE);
  failures.note('publish', 'UNKNOWN_SERVICE');
  assert.deepEqual(await failuresOf(system), [
    'warning: jobs (4001) and others: 2 publishes rejected (latest: UNKNOWN_SERVICE)',
  ]);
  failures.note('publish', 'too large', QUEUE);
  assert.deepEqual(await failuresOf(system), [
    'warning: jobs (4001) and others: 3 publishes rejected (latest, for jobs (4001): too large)',
  ]);
});
