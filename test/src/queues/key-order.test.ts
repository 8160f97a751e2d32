import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import type { Overview } from '@trunkline/dispatcher/internal';
import { Connection, silentLog } from '@trunkline/proto/internal';
import { Client } from '@trunkline/subscriber/core';
import { configure } from '../support/memory-dispatcher.js';
import { DEAD, QUEUE, settled, stored } from '../support/memory-queue-system.js';
import { FRONT } from '../support/memory-system.js';
import { repeated, startTenants } from './tenants.js';

const ORDERED = { order: 'key' };

for (const storage of ['disk', 'memory']) {
  test(`runs one job per key at a time, and jobs without a key at once, with storage ${storage}`, async () => {
    const { publish, worker, group, system } = await startTenants({ ...ORDERED, storage });
    await publish('a1 a2 b1 1 2 a3 b2');
    const { started, ack, last } = await worker();
    assert.equal(started(), 'a1 b1 1 2');
    const { held, waiting, blockedKey } = await group();
    assert.deepEqual([held, waiting, blockedKey?.key, blockedKey?.sequence], [3, 3, 'a', 1]);
    await ack('a1');
    assert.equal(started(), 'a2');
    assert.deepEqual([last('a2').redelivered, last('a2').deliveries], [false, 1]);
    assert.equal((await group()).blockedKey?.key, 'b');
    for (const name of ['a2', 'b1', 'a3', 'b2']) await ack(name);
    assert.equal(started(), 'a3 b2');
    await system.advance(100);
    assert.deepEqual([(await group()).held, (await group()).blockedKey], [0, undefined]);
    assert.equal(system.server.owner.core.memory.usage().accounts.held, 0);
  });

  test(`a held job expires in its turn, with storage ${storage}`, async () => {
    const { publish, worker, group, system } = await startTenants({ ...ORDERED, storage });
    await publish('a1');
    await publish('a2 a3', { ttlMs: 1000 });
    await publish('a4');
    const { started, ack } = await worker();
    await system.advance(2000);
    assert.deepEqual([started(), (await group()).expired], ['a1', 0]);
    await ack('a1');
    await system.advance(100);
    assert.deepEqual([started(), (await group()).expired], ['a4', 2]);
  });
}

test('a failing job blocks only its key, until it is a dead letter, and a redrive joins the end', async () => {
  const options = {
    ...ORDERED,
    maxDeliveries: 2,
    deadLetter: DEAD,
    retry: { immediateRetries: 0, initialDelay: '1s' },
  };
  const { publish, worker, system, admin } = await startTenants(options);
  await publish('a1 a2 a3 b1 b2');
  const [one, other] = [await worker(), await worker()];
  await one.nack('a1');
  await one.ack('b1');
  assert.deepEqual([one.started(), other.started()].join(' ').trim().split(/ +/), ['a1', 'b1', 'b2']);
  await settled(system, other.client.close());
  await system.advance(1300);
  assert.match(one.started(), /^(b2 )?a1( b2)?$/);
  await one.nack('a1');
  assert.equal(one.started(), 'a2');
  await settled(system, admin.queues.redrive(DEAD));
  await stored(system);
  assert.equal(one.started(), '');
  await one.ack('a2');
  await one.ack('a3');
  assert.equal(one.started(), 'a3 a1');
});

test('a postponed job keeps its place', async () => {
  const { publish, worker, system } = await startTenants(ORDERED);
  await publish('a1 a2');
  const { started, ack, nack } = await worker();
  await nack('a1', 1000);
  await system.advance(1100);
  assert.equal(started(), 'a1 a1');
  await ack('a1');
  assert.equal(started(), 'a2');
});

test('a job starts only when the acknowledgement of its predecessor is stored', async () => {
  const { publish, worker, system } = await startTenants(ORDERED);
  await publish('a1 a2');
  const { started, last } = await worker();
  await system.advance(100);
  system.server.disk.behaviour.flush = [500, 500];
  void last('a1').ack();
  await system.advance(400);
  assert.equal(started(), 'a1');
  await system.advance(200);
  assert.equal(started(), 'a2');
});

test('keeps the order across a crash, and knows the held jobs before a consumer returns', async () => {
  const { publish, worker, system, group } = await startTenants(ORDERED);
  await publish('a1 a2 b1 a3 b2');
  const first = await worker();
  await first.ack('a1');
  await first.nack('b1', 5000);
  await system.advance(100);
  system.kill(first.client.connection, false);
  await system.server.restart();
  await system.advance(2000);
  assert.equal((await group()).held, 2);
  const { started, ack } = await worker();
  assert.equal(started(), 'a2');
  await ack('a2');
  await system.advance(4000);
  await ack('b1');
  assert.equal(started(), 'a3 b1 b2');
});

test('the successor of a deleted job waits until that job has ended', async () => {
  const { publish, worker, system, admin } = await startTenants(ORDERED);
  await publish('a1 a2 a3 a4');
  const { started, ack } = await worker();
  for (const sequence of [1, 2]) await settled(system, admin.queues.remove(QUEUE, sequence));
  await system.advance(1000);
  assert.equal(started(), 'a1');
  await ack('a1');
  assert.equal(started(), 'a3');
  await settled(system, admin.queues.purge(QUEUE));
  await publish('a5');
  assert.equal(started(), '');
  await ack('a3');
  await system.advance(100);
  assert.equal(started(), 'a5');
});

test('removing the held jobs of a key that stays blocked frees their memory', async () => {
  const { publish, worker, system, group } = await startTenants(ORDERED);
  await publish(repeated(500, (index) => `a${index}`));
  await worker();
  const { queues, core } = system.server.owner;
  assert.ok(core.memory.held.bytes > 4000);
  for (let sequence = 2; sequence <= 500; sequence++) queues.find(QUEUE)!.remove(sequence);
  assert.deepEqual([(await group()).held, (await group()).blockedKey], [0, undefined]);
  assert.ok(core.memory.held.bytes < 1000);
});

test('a reload adds the order, even for prefetched jobs, and removes it', async () => {
  const { publish, system, reload, group } = await startTenants();
  await publish('a1 a2 a3 b1 a4');
  const started: string[] = [];
  const finishers: (() => void)[] = [];
  system.client().consume(QUEUE, { group: 'g' }, (job) => {
    started.push(job.text());
    return new Promise<void>((resolve) => finishers.push(resolve));
  });
  await stored(system);
  await reload(ORDERED);
  assert.equal((await group()).held, 3);
  finishers[0]!();
  await stored(system);
  assert.deepEqual(started, ['a1', 'b1']);
  await reload({});
  const { held, outstanding } = await group();
  assert.deepEqual([held, outstanding], [undefined, 4]);
  assert.equal(system.server.owner.core.memory.held.bytes, 0);
});

test('the order holds between consumers whose roles see different messages', async () => {
  const roles = Object.fromEntries(['eu', 'us'].map((name) => [name, { consume: 'all', filter: `tag == "${name}"` }]));
  const access = {
    roles: { ...roles, all: { consume: 'all', groups: 'all', publish: 'all', admin: ['view'] } },
    tokens: ['eu', 'us'].map((name) => ({ name, role: name, sha256: createHash('sha256').update(name).digest('hex') })),
    anonymous: 'all',
  };
  const { publish, worker, system } = await startTenants(ORDERED, { access });
  const { runtime, network: transport } = system.server;
  const as = (token: string) =>
    new Client(new Connection({ context: runtime.context(), transport, addresses: [FRONT], log: silentLog, token }));
  await publish('a1', { tag: 'us' });
  await publish('a2 b1', { tag: 'eu' });
  await publish('b2', { tag: 'us' });
  const eu = await worker({}, as('eu'));
  assert.equal(eu.started(), 'b1');
  const us = await worker({}, as('us'));
  assert.equal(us.started(), 'a1');
  await us.ack('a1');
  await eu.ack('b1');
  assert.deepEqual([eu.started(), us.started()], ['a2', 'b2']);
});

test('a message that the filter of the group skips blocks nothing', async () => {
  const { publish, worker } = await startTenants(ORDERED);
  await publish('a1', { tag: 'other' });
  await publish('a2 a3');
  assert.equal((await worker({ filter: 'tag == ""' })).started(), 'a2');
});

test('no later message overtakes a held one at a consumer without a group', async () => {
  const { publish, system } = await startTenants(ORDERED);
  const started: string[] = [];
  system.client().consume(QUEUE, { group: null, concurrency: 10 }, async (job) => {
    started.push(job.text());
    await system.sleep(1000);
  });
  await stored(system);
  await publish('a1 b1 a2 c1 a3');
  assert.equal(started.join(' '), 'a1 b1');
  await system.advance(3000);
  assert.equal(started.join(' '), 'a1 b1 a2 c1 a3');
});

test('distinguishes long keys with a common beginning', async () => {
  const { publish, worker, group } = await startTenants(ORDERED);
  const long = `x${'😀'.repeat(5000)}`;
  await publish('1 2', { key: `${long}a` });
  await publish('3', { key: `${long}b` });
  assert.equal((await worker()).started(), '1 3');
  assert.match((await group()).blockedKey!.key, /^x(😀){127}…[0-9a-f]+$/u);
});

test('finds the key in any metadata', async () => {
  const { publish, worker } = await startTenants(ORDERED);
  await publish('a1');
  await publish('a2', { ttlMs: 60_000 });
  await publish('a3', { attrs: { text: 'x'.repeat(200) } });
  await publish('a4', { tag: 'é' });
  await publish('é1 é2 b1');
  assert.equal((await worker()).started(), 'a1 é1 b1');
});

test('a group that has used up the memory for keys reports that, and continues when other groups release it', async () => {
  const { publish, worker, system, ask, group } = await startTenants({ ...ORDERED, ackTimeout: '0s' });
  const { memory } = system.server.owner.core;
  memory.setLimit(256 * 2 ** 20);
  memory.held.add(32 * 2 ** 20);
  for (let round = 0; round < 5; round++) await publish(repeated(1000, (index) => `a${round * 1000 + index}`));
  await publish('b1');
  const [one, other] = [await worker(), await worker()];
  await system.advance(100);
  assert.deepEqual([one.started(), other.started()], ['a0', '']);
  assert.match((await group()).members[1]!.idle!, /memory\.limit/);
  const { items } = await ask<Overview>({ show: 'overview' });
  const texts = items.map(({ text }) => text).join();
  assert.match(texts, /group g reads no new messages because .*memory\.limit.*key "a" blocked by message 1 /);
  memory.held.add(-4 * 2 ** 20);
  await system.advance(1100);
  assert.equal(one.started() + other.started(), 'b1');
  const [{ kind, text }] = (await ask<Overview>({ show: 'overview' })).items as [Overview['items'][number]];
  assert.deepEqual([kind, /group g has used 87% of .*memory\.limit/.test(text)], ['full', true]);
});

test('jobs behind a postponed one do not make the group stuck', async () => {
  const { publish, worker, system, ask } = await startTenants(ORDERED);
  await publish('a1 a2');
  await publish('b1', { delayMs: 3_600_000 });
  await (await worker()).nack('a1', 3_600_000);
  for (let minute = 0; minute < 12; minute++) {
    assert.deepEqual((await ask<Overview>({ show: 'overview' })).items, []);
    await system.advance(60_000);
  }
});

test('order and rate are options of queues in the file that AMQP clients do not share', async () => {
  const queue = { code: QUEUE, kind: 'queue', storage: 'memory' };
  assert.throws(() => configure([{ ...queue, order: 'arrival' }]), /"arrival" applies only to live services/);
  assert.throws(() => configure([{ code: 1, order: 'key' }]), /"key" applies only to queues/);
  assert.throws(() => configure([{ code: 1, rate: '1/1s' }]), /applies only to queues/);
  for (const rate of ['0/1s', '10', '10/0s', 10]) assert.throws(() => configure([{ ...queue, rate }]), /"10\/1s"/);
  const { ask } = await startTenants();
  for (const options of [ORDERED, { rate: '10/s' }]) {
    assert.throws(() => configure([{ ...queue, ...options, amqp: 'jobs' }]), /AMQP clients share cannot have/);
    await assert.rejects(ask({ do: 'declareQueue', code: 5000, options }), /only in the configuration file/);
  }
});

test('a backlog of many healthy keys is not held as a whole', async () => {
  const { publish, system } = await startTenants(ORDERED);
  for (let round = 0; round < 10; round++) await publish(repeated(500, (index) => `t${index}x${round}`));
  let [done, mostHeld] = [0, 0];
  system.client().consume(QUEUE, { group: 'g', window: 100 }, () => {
    done++;
    mostHeld = Math.max(mostHeld, system.server.owner.queues.find(QUEUE)!.groups.get('g')!.states.heldCount);
  });
  await system.advance(2000);
  assert.equal(done, 5000);
  assert.ok(mostHeld < 1000, `${mostHeld}`);
});
