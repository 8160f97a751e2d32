import assert from 'node:assert/strict';
import { test } from 'node:test';
import { QUEUE, settled } from '../support/memory-queue-system.js';
import { startTenants } from './tenants.js';

const ORDERED = { order: 'key', ackTimeout: '0s' };

type Worker = Awaited<ReturnType<Awaited<ReturnType<typeof startTenants>>['worker']>>;

/** Starts a queue. `finish` acknowledges the jobs of one key as they start, and returns their names. */
async function start(options: object = {}) {
  const tenants = await startTenants({ ...ORDERED, ...options });
  const finish = async ({ started, ack }: Worker) => {
    const names: string[] = [];
    for (let name = started(); name !== ''; name = started()) {
      names.push(name);
      await ack(name);
      await tenants.system.advance(20);
    }
    return names.join(' ');
  };
  const crash = async ({ client }: Worker) => {
    tenants.system.kill(client.connection, false);
    await tenants.system.server.restart();
    await tenants.system.advance(2000);
  };
  return { ...tenants, finish, crash };
}

for (const storage of ['disk', 'memory']) {
  test(`a scheduled job does not block its key before it is due, with storage ${storage}`, async () => {
    const { publish, worker, system, group, finish } = await start({ storage });
    const one = await worker();
    await publish('a1', { delayMs: 5000 });
    await publish('a2 a3');
    assert.equal(await finish(one), 'a2 a3');
    const { delayed, held, blockedKey } = await group();
    assert.deepEqual([delayed, held, blockedKey, system.server.owner.core.memory.held.bytes], [1, 0, undefined, 0]);
    await system.advance(5000);
    await publish('a4');
    assert.equal(one.last('a1').redelivered, false);
    assert.equal(await finish(one), 'a1 a4');
  });
}

const readers = {
  'a worker that is busy': { before: true, own: { group: 'g', window: 1 } },
  'a worker with room': { before: true, own: { group: 'g' } },
  'a worker that starts afterwards': { before: false, own: { group: 'g' } },
  'a consumer without a group': { before: true, own: { group: null } },
};

for (const [name, { before, own }] of Object.entries(readers)) {
  test(`jobs run in the order in which they became due, for ${name}`, async () => {
    const { publish, watch, system, finish } = await start();
    const early = before ? await watch(own) : undefined;
    await publish('a1');
    await publish('a7', { delayMs: 6000 });
    await publish('a3 a4 a5', { delayMs: 3000 });
    await publish('a2');
    await system.advance(4000);
    await publish('a6');
    await system.advance(4000);
    await publish('a8');
    assert.equal(await finish(early ?? (await watch(own))), 'a1 a2 a3 a4 a5 a6 a7 a8');
  });
}

test('the places of scheduled jobs survive crashes, and a retry of one blocks its key', async () => {
  const { publish, worker, system, finish, crash, group } = await start();
  const first = await worker();
  await publish('a7', { delayMs: 30_000 });
  await publish('a4', { delayMs: 4000 });
  await publish('a3', { delayMs: 2500 });
  await publish('a1', { delayMs: 1000 });
  await system.advance(1500);
  await publish('a2');
  await system.advance(3000);
  await publish('a5');
  await first.nack('a1', 10_000);
  await system.advance(100);
  await crash(first);
  await publish('a6');
  const second = await worker();
  assert.deepEqual([second.started(), (await group()).held, (await group()).delayed], ['', 5, 2]);
  await system.advance(30_000);
  await crash(second);
  await publish('a8');
  assert.equal(await finish(await worker()), 'a1 a2 a3 a4 a5 a6 a7 a8');
});

test('a scheduled job starts only when its place is stored', async () => {
  const { publish, worker, system } = await start();
  const { started } = await worker();
  await publish('a1', { delayMs: 1000 });
  await system.advance(500);
  system.server.disk.behaviour.flush = [2000, 2000];
  await system.advance(2000);
  assert.equal(started(), '');
  await system.advance(1000);
  assert.equal(started(), 'a1');
});

test('a removed scheduled job never joins, and one without a key waits for no other', async () => {
  const { publish, worker, system, admin } = await start();
  const { started } = await worker();
  await publish('a1 1', { delayMs: 1000 });
  await settled(system, admin.queues.remove(QUEUE, 1));
  await system.advance(2000);
  await publish('a2');
  assert.equal(started(), '1 a2');
});

test('a scheduled job keeps its due time when a reload adds or removes the order', async () => {
  const { publish, worker, system, reload } = await startTenants();
  const { started, ack } = await worker();
  await publish('a1', { delayMs: 5000 });
  await reload(ORDERED);
  await publish('a2');
  await ack('a2');
  await reload({});
  await system.advance(4000);
  assert.equal(started(), 'a2');
  await system.advance(1000);
  assert.equal(started(), 'a1');
});

for (const crashesAt of ['at no time', 'before they are due', 'after they have joined']) {
  test(`jobs that are scheduled for about one moment keep their order, with a crash ${crashesAt}`, async () => {
    const { publish, worker, system, finish, crash } = await start();
    let one = await worker();
    const delays = [9500, 20_000, 9000, 9300, 8900, 19_500, 7500];
    for (const [index, delayMs] of delays.entries()) await publish(`a${index + 1}`, { delayMs });
    await system.advance(1000);
    if (crashesAt !== 'before they are due') await system.advance(25_000);
    if (crashesAt !== 'at no time') {
      await crash(one);
      one = await worker();
    }
    await system.advance(25_000);
    assert.equal(await finish(one), 'a7 a1 a3 a4 a5 a2 a6');
  });
}

test('a scheduled job waits for no other key, and many keys each keep their order', async () => {
  const { publish, worker, system } = await start();
  const { started } = await worker();
  const names = (number: number) => [...'abcdefghijklmnopqrst'].map((key) => key + number).join(' ');
  await publish(names(1), { delayMs: 10_000 });
  await publish(`${names(2)} z1`, { delayMs: 9200 });
  await system.advance(9400);
  assert.equal(started(), 'z1');
  await system.advance(1000);
  assert.equal(started().split(' ').sort().join(' '), names(1));
});

test('a job that has waited keeps its place across a crash when its predecessor is gone', async () => {
  const { publish, worker, system, admin, finish, crash } = await start();
  const first = await worker();
  await publish('a1', { delayMs: 5000 });
  await publish('a2', { delayMs: 4200 });
  await publish('a3', { delayMs: 3700 });
  await settled(system, admin.queues.remove(QUEUE, 1));
  await system.advance(6000);
  assert.equal(first.started(), 'a3');
  await crash(first);
  assert.equal(await finish(await worker()), 'a3 a2');
});
