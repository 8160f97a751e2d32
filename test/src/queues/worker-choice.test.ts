import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ConsumeOptions, QueueMessage } from '@trunkline/subscriber';
import { DEAD } from '../support/memory-queue-system.js';
import type { MemorySystem } from '../support/memory-system.js';
import { items, numbers, QUEUE, settled, startQueueSystem, stored, texts } from '../support/queue-clients.js';

/** Starts a worker whose jobs take `ms`, and fail while `fails` says so. */
async function worker(system: MemorySystem, ms: number, options: Partial<ConsumeOptions> = {}) {
  const state = { done: [] as QueueMessage[], failed: 0, fails: (_: QueueMessage) => false };
  const consumer = system.client().consume(QUEUE, { group: 'g', ...options }, async (message) => {
    if (state.fails(message)) throw new Error(`failure ${++state.failed}`);
    if (ms > 0) await system.sleep(ms);
    state.done.push(message);
  });
  consumer.on('error', () => {});
  await stored(system);
  return state;
}

const deadCount = ({ server }: MemorySystem) => server.owner.queues.find(DEAD)!.depth;

test('slow jobs that one worker has prefetched spread over workers that join later, and each runs once', async () => {
  const system = await startQueueSystem({ maxDeliveries: 1 });
  const workers = [await worker(system, 1000)];
  await items(system, system.provider(), 6);
  workers.push(await worker(system, 1000), await worker(system, 1000));
  await system.advance(2500);
  assert.deepEqual(
    workers.map(({ done }) => done.length),
    [2, 2, 2],
  );
  const all = workers.flatMap(({ done }) => done);
  assert.deepEqual(numbers(all).sort(), [1, 2, 3, 4, 5, 6]);
  assert.ok(all.every(({ deliveries, redelivered }) => deliveries === 1 && !redelivered));
});

test('jobs do not wait behind a long job while another worker is idle', async () => {
  const system = await startQueueSystem();
  const [, fast] = [await worker(system, 20_000), await worker(system, 10)];
  await items(system, system.provider(), 20);
  await system.advance(1000);
  assert.equal(fast.done.length, 19);
});

test('fast workers are never asked to hand messages back', async () => {
  const system = await startQueueSystem();
  const workers = [await worker(system, 0), await worker(system, 1)];
  const provider = system.provider();
  let asked = 0;
  for (const { port } of system.server.owner.queues.find(QUEUE)!.groups.get('g')!.members)
    port.askToHandBack = () => asked++;
  for (let round = 0; round < 20; round++) await items(system, provider, 20);
  await system.advance(200);
  assert.deepEqual([asked, workers[0]!.done.length + workers[1]!.done.length], [0, 400]);
});

for (const [maxDeliveries, window] of [
  [2, 1],
  [2, 256],
  [5, 4],
] as const) {
  test(`a worker that rejects everything dead-letters nothing (${maxDeliveries} deliveries, window ${window})`, async () => {
    const system = await startQueueSystem({ maxDeliveries, deadLetter: DEAD });
    const [healthy, broken] = [await worker(system, 100, { window }), await worker(system, 0, { window })];
    broken.fails = () => true;
    await items(system, system.provider(), 100);
    await system.advance(12_000);
    assert.deepEqual([healthy.done.length, deadCount(system)], [100, 0]);
  });
}

test('a failing worker gets only trial messages, and its full share once it has recovered', async () => {
  const system = await startQueueSystem();
  const [, broken] = [await worker(system, 100, { window: 4 }), await worker(system, 100, { window: 4 })];
  broken.fails = () => true;
  await items(system, system.provider(), 300);
  await system.advance(10_000);
  assert.ok(broken.failed < 20, `${broken.failed} failures`);
  broken.fails = () => false;
  await system.advance(10_000);
  assert.ok(broken.done.length >= 50, `${broken.done.length} jobs`);
});

test('a job that fails everywhere is dead-lettered, and does not expose other jobs to a broken worker', async () => {
  const system = await startQueueSystem({ maxDeliveries: 3, deadLetter: DEAD });
  const [healthy, broken] = [await worker(system, 100, { window: 2 }), await worker(system, 0, { window: 2 })];
  healthy.fails = ({ sequence }) => sequence % 10 === 0;
  broken.fails = () => true;
  await items(system, system.provider(), 50);
  await system.advance(10_000);
  assert.deepEqual([healthy.done.length, deadCount(system)], [45, 5]);
});

test('if all workers fail, retries continue', async () => {
  const system = await startQueueSystem({ maxDeliveries: 3, deadLetter: DEAD });
  for (const each of [await worker(system, 0), await worker(system, 0)]) each.fails = () => true;
  await items(system, system.provider(), 20);
  await system.advance(1000);
  assert.equal(deadCount(system), 20);
});

for (const maxDeliveries of [0, 2]) {
  test(`a worker whose last job failed takes over the jobs behind a long one (${maxDeliveries} deliveries)`, async () => {
    const system = await startQueueSystem({ maxDeliveries, ackTimeout: '10m' });
    const [free] = [await worker(system, 1), await worker(system, 300_000)];
    free.fails = () => free.done.length === 9 && free.failed === 0;
    await items(system, system.provider(), 20);
    await system.advance(1000);
    assert.deepEqual([free.failed, free.done.length], [1, 19]);
  });
}

test('a worker that has recovered from an outage takes over the retries behind a long job', async () => {
  const system = await startQueueSystem({ ackTimeout: '10m' });
  await worker(system, 300_000);
  await items(system, system.provider(), 1);
  const free = await worker(system, 1);
  free.fails = () => true;
  await items(system, system.provider(), 4);
  await system.advance(500);
  free.fails = () => false;
  await system.advance(10_000);
  assert.equal(free.done.length, 4);
});

for (const window of [1, 256]) {
  test(`failing jobs do not slow down a worker while the other runs a long job (window ${window})`, async () => {
    const system = await startQueueSystem({ ackTimeout: '10m', retry: { immediateRetries: 0, initialDelay: '5m' } });
    const provider = system.provider();
    await worker(system, 300_000, { window });
    await items(system, provider, 1);
    const free = await worker(system, 1);
    free.fails = (message) => message.text() === 'bad';
    for (let count = 0; count < 30; count++) await settled(system, provider.publish(QUEUE, 'bad'));
    await settled(system, provider.publish(QUEUE, 'good'));
    await system.advance(8000);
    assert.deepEqual(texts(free.done), ['good']);
  });
}

test('a broken worker dead-letters nothing while the healthy one runs long jobs', async () => {
  const system = await startQueueSystem({ maxDeliveries: 3, deadLetter: DEAD });
  const [healthy, broken] = [await worker(system, 20_000), await worker(system, 0)];
  broken.fails = () => true;
  await items(system, system.provider(), 10);
  await system.advance(210_000);
  assert.deepEqual([healthy.done.length, deadCount(system)], [10, 0]);
});

test('due jobs and other retries pass a last attempt that waits for a healthier worker', async () => {
  const system = await startQueueSystem({ maxDeliveries: 3, deadLetter: DEAD, ackTimeout: '10m' });
  const provider = system.provider();
  await worker(system, 300_000, { window: 1 });
  await items(system, provider, 1);
  const free = await worker(system, 1, { window: 1 });
  free.fails = (message) => message.text() === 'bad' || (message.text() === 'flaky' && message.deliveries === 1);
  await settled(system, provider.publish(QUEUE, 'bad'));
  await settled(system, provider.publish(QUEUE, 'flaky', { delayMs: 500 }));
  await system.advance(1000);
  assert.deepEqual(texts(free.done), ['flaky:2']);
});
