import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ConsumeOptions, QueueMessage } from '@trunkline/subscriber';
import { events } from '../support/memory-queue-system.js';
import { items, member, numbers, QUEUE, startQueueSystem, stored } from '../support/queue-clients.js';

/** Starts a worker that needs a second per job, with five jobs in the queue. */
async function start(options: Partial<ConsumeOptions> = {}, queue: object = {}) {
  const system = await startQueueSystem(queue);
  const [client, provider] = [system.client(), system.provider()];
  const started: QueueMessage[] = [];
  const consumer = client.consume(QUEUE, { group: 'g', ...options }, (message) => {
    started.push(message);
    return system.sleep(1000);
  });
  const log = events(consumer);
  await stored(system);
  await items(system, provider, 5);
  await stored(system);
  const stop = () => void consumer.stop().then(() => log.push('stopped'));
  return { system, client, provider, consumer, started, log, stop };
}

test('stop hands back the waiting jobs at once and finishes the running ones', async () => {
  const { system, provider, started, log, stop } = await start({ concurrency: 2 }, { maxDeliveries: 1 });
  stop();
  await items(system, provider, 1);
  const other = await member(system, { ack: 'auto' });
  await stored(system);
  assert.deepEqual(
    other.got.map(({ sequence, deliveries }) => [sequence, deliveries]),
    [3, 4, 5, 6].map((sequence) => [sequence, 1]),
  );
  assert.deepEqual(log, ['active']);
  await system.advance(2000);
  assert.deepEqual([numbers(started), other.got.length, log], [[1, 2], 4, ['active', 'ended', 'stopped']]);
  assert.equal(system.server.owner.queues.find(QUEUE)!.depth, 0);
});

test('jobs that were handed back are not flagged as redelivered', async () => {
  const { system, stop } = await start();
  stop();
  const other = await member(system, { ack: 'auto' });
  assert.deepEqual(
    other.got.map(({ redelivered }) => redelivered),
    [false, false, false, false],
  );
});

test('stop waits for a manual acknowledgement that follows the handler', async () => {
  const { system, started, log, stop } = await start({ ack: 'manual' });
  stop();
  await system.advance(5000);
  assert.deepEqual(log, ['active']);
  const stored = started[0]!.ack();
  await system.advance(100);
  await stored;
  assert.deepEqual(log, ['active', 'ended', 'stopped']);
});

test('a consumer that loses its session while it stops does not rejoin, and still waits for its handler', async () => {
  const { system, client, started, log, stop } = await start();
  stop();
  await system.advance(10);
  system.server.sessions.find(({ consumers }) => consumers.size > 0)!.session.close('SESSION_LOST', 'test', true);
  await system.advance(500);
  assert.deepEqual(log, ['active', 'ended']);
  await system.advance(5000);
  assert.deepEqual([client.state, numbers(started), log.at(-1)], ['connected', [1], 'stopped']);
});

test('stop can be called by a handler, repeatedly, before acceptance and after close', async () => {
  const system = await startQueueSystem();
  const client = system.client();
  await client.consume(QUEUE, { group: 'g' }, () => assert.fail()).stop();
  await items(system, system.provider(), 3);
  const got: number[] = [];
  const consumer = client.consume(QUEUE, { group: 'g' }, async ({ sequence }) => {
    void consumer.stop();
    await system.sleep(100);
    got.push(sequence);
  });
  await system.advance(1000);
  await consumer.stop();
  const other = await member(system);
  assert.deepEqual([got, numbers(other.got), consumer.state], [[1], [2, 3], 'ended']);
  await other.consumption.close();
  await other.consumption.stop();
});

test('stop ends a for-await loop after its current message, which is acknowledged', async () => {
  const system = await startQueueSystem();
  await items(system, system.provider(), 3);
  const consumer = system.client().consume(QUEUE, { group: 'g' });
  const log = events(consumer);
  const loop = (async () => {
    for await (const { sequence } of consumer) {
      await system.sleep(1000);
      log.push(`did ${sequence}`);
    }
  })();
  await stored(system);
  void consumer.stop().then(() => log.push('stopped'));
  await system.advance(2000);
  await loop;
  assert.deepEqual(log, ['active', 'did 1', 'ended', 'stopped']);
  assert.deepEqual(numbers((await member(system)).got), [2, 3]);
});

for (const event of ['times out', 'loses its session']) {
  test(`stop waits for the body of a for-await loop whose message ${event}`, async () => {
    const system = await startQueueSystem({ ackTimeout: event === 'times out' ? '300ms' : '1m' });
    await items(system, system.provider(), 1);
    const consumer = system.client().consume(QUEUE, { group: 'g' });
    const log: string[] = [];
    void (async () => {
      for await (const _ of consumer) {
        await system.sleep(1000);
        log.push('finished');
      }
    })();
    await stored(system);
    void consumer.stop().then(() => log.push('stopped'));
    await system.advance(10);
    if (event === 'loses its session')
      system.server.sessions.find(({ consumers }) => consumers.size > 0)!.session.close('SESSION_LOST', 'test', true);
    await system.advance(2000);
    assert.deepEqual(log, ['finished', 'stopped']);
  });
}
