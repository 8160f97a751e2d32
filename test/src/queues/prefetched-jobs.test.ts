import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ConsumeOptions, QueueMessage } from '@trunkline/subscriber';
import { DEAD, events } from '../support/memory-queue-system.js';
import { items, numbers, QUEUE, settled, startQueueSystem, stored, texts } from '../support/queue-clients.js';

/** Starts a worker that runs the first of five jobs and has prefetched the others. */
async function start(options: ConsumeOptions = { group: 'g' }, jobMs = 1000) {
  const system = await startQueueSystem({ maxDeliveries: 1, deadLetter: DEAD, ackTimeout: '1m' });
  const [client, provider] = [system.client(), system.provider()];
  const started: QueueMessage[] = [];
  const consumer = client.consume(QUEUE, options, (message) => {
    started.push(message);
    return system.sleep(jobMs);
  });
  const log = events(consumer);
  await stored(system);
  await items(system, provider, 5);
  await stored(system);
  const depth = (code: number) => system.server.owner.queues.find(code)!.depth;
  return { system, client, provider, consumer, started, log, depth };
}

for (const [kind, options] of [
  ['in a group', { group: 'g' }],
  ['without a group', { group: null }],
] as const) {
  test(`a purge reports prefetched jobs as a gap, and lets the running one finish (${kind})`, async () => {
    const { system, client, provider, started, log } = await start(options);
    assert.equal(await settled(system, client.queues.purge(QUEUE)), 5);
    await settled(system, provider.publish(QUEUE, '6'));
    await system.advance(6000);
    assert.deepEqual(texts(started), ['1', '6']);
    assert.deepEqual(log, ['active', 'gap 4 purged']);
  });

  test(`a removed job that was prefetched does not run, and the others keep their order (${kind})`, async () => {
    const { system, client, provider, consumer, started, log } = await start(options);
    await settled(system, Promise.all([client.queues.remove(QUEUE, 3), provider.publish(QUEUE, '6')]));
    await system.advance(6000);
    assert.deepEqual([texts(started), log], [['1', '2', '4', '5', '6'], ['active']]);
    if (kind === 'without a group') assert.equal(consumer.resumeAfter(), 6);
  });
}

test('a pause takes prefetched jobs back until the group is resumed', async () => {
  const { system, client, started } = await start();
  await settled(system, client.queues.pauseGroup(QUEUE, 'g'));
  await system.advance(5000);
  assert.deepEqual(numbers(started), [1]);
  await settled(system, client.queues.resumeGroup(QUEUE, 'g'));
  await system.advance(5000);
  assert.deepEqual(texts(started), ['1', '2', '3', '4', '5']);
});

test('a shutdown takes prefetched jobs back, and waits only for the running ones', async () => {
  const { system, started, depth } = await start({ group: 'g', concurrency: 2 });
  let unacknowledged: number | undefined;
  void system.server.dispatcher.stop().then((report) => {
    unacknowledged = report.unacknowledged;
  });
  await system.advance(2500);
  assert.deepEqual([numbers(started), unacknowledged], [[1, 2], 0]);
  await system.server.restart();
  await system.advance(10_000);
  assert.deepEqual([numbers(started), depth(QUEUE)], [[1, 2, 3, 4, 5], 0]);
});

test('a job that outlasts the drain time has not failed, but its delivery is counted', async () => {
  const { system, started } = await start({ group: 'g' }, 20_000);
  void system.server.dispatcher.stop();
  await system.advance(8000);
  await system.server.restart();
  await system.advance(15_000);
  assert.deepEqual(texts(started), ['1', '1:2']);
});

test('redeliver ends retry delays, and neither counts nor runs scheduled jobs', async () => {
  const system = await startQueueSystem();
  const [client, provider] = [system.client(), system.provider()];
  const got: QueueMessage[] = [];
  client.consume(QUEUE, { group: 'g' }, (message) => {
    if (got.push(message) === 1) void message.nack({ delayMs: 60_000 });
  });
  await settled(system, provider.publish(QUEUE, 'scheduled', { delayMs: 60_000 }));
  await settled(system, provider.publish(QUEUE, 'retry'));
  await stored(system);
  assert.equal(await settled(system, client.queues.redeliver(QUEUE, 'g')), 1);
  assert.deepEqual(texts(got), ['retry', 'retry:2']);
});

for (const options of [{ group: 'g' }, { group: null }]) {
  test(`prefetched jobs that expire become dead letters instead of running, with ${JSON.stringify(options)}`, async () => {
    const { system, provider, started, depth } = await start(options);
    await settled(system, Promise.all([2500, 60_000].map((ttlMs) => provider.publish(QUEUE, `${ttlMs}`, { ttlMs }))));
    await system.advance(8000);
    assert.deepEqual([texts(started), depth(DEAD)], [['1', '2', '3', '4', '5', '60000'], 1]);
  });
}

test('redeliver does not use up the last attempt of a running job', async () => {
  const { system, client, started, depth } = await start();
  await settled(system, client.queues.redeliver(QUEUE, 'g'));
  await system.advance(8000);
  assert.deepEqual([texts(started).slice(0, 2), depth(DEAD)], [['1', '1:2'], 0]);
});
