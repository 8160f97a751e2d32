import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MemoryAmqpBroker } from '../../support/memory-amqp-broker.js';
import { MemoryCluster } from '../../support/memory-cluster.js';
import { QUEUE, startQueueSystem } from '../../support/memory-queue-system.js';
import { CAPACITY, numbered, slowDisk } from './bottlenecks.js';
import { assertHolds, overload, pause } from './load.js';

async function start() {
  const system = await startQueueSystem();
  const { server } = system;
  /** The numbers in the stored messages, in the queue's order. */
  const stored: number[] = [];
  system.client().consume(QUEUE, { group: 'all' }, (message) => void stored.push(Number.parseInt(message.text(), 10)));
  await system.advance(100);
  slowDisk(server);
  return { system, stored, runtime: server.runtime };
}

test('an SDK publisher with the default timeout is confirmed in order during and after an overload', async (t) => {
  const { system, runtime, stored } = await start();
  const publisher = system.provider();
  const confirmed: number[] = [];
  const attempt = (number: number) => publisher.publish(QUEUE, numbered(number)).then(() => confirmed.push(number));
  assertHolds(await overload(t, runtime, { capacity: CAPACITY, timeout: 300_000, attempt }));
  await runtime.advance(1000);
  assert.deepEqual(
    stored,
    confirmed.sort((one, other) => one - other),
  );
});

test('an SDK publisher that retries with IDs has distinct messages stored at capacity, and recovers', async (t) => {
  const { system, runtime, stored } = await start();
  const publisher = system.provider();
  const attempt = (number: number) => publisher.publish(QUEUE, numbered(number), { id: `${number}`, timeoutMs: 5000 });
  const storedRate = pause(runtime, 20_000).then(() => stored.length / 20);
  const { during, after } = await overload(t, runtime, { capacity: CAPACITY, attempt });
  assert.ok((await storedRate) >= 0.8 * CAPACITY, `${await storedRate} messages per second were stored`);
  // Through another node, confirmations come too late for this timeout until the overload ends.
  if (!(system.server instanceof MemoryCluster)) assert.ok(during >= 0.7, `${during} of the capacity was confirmed`);
  assert.equal(after, 1);
  assert.equal(new Set(stored).size, stored.length);
});

test('a patient AMQP publisher is confirmed in order during and after an overload', async (t) => {
  const broker = await MemoryAmqpBroker.start();
  const { runtime } = broker.queues;
  const publisher = broker.connect();
  await publisher.queue('jobs', { durable: true });
  slowDisk(broker.queues);
  let published = 0;
  const attempt = async (number: number, signal: AbortSignal) => {
    const count = ++published;
    publisher.send('', 'jobs', numbered(number), { deliveryMode: 2 });
    publisher.channel.flush();
    while (publisher.confirmed.length < count && !signal.aborted) await pause(runtime, 1000 - (runtime.time % 1000));
  };
  assertHolds(await overload(t, runtime, { capacity: CAPACITY, timeout: 300_000, attempt }));
  assert.ok(publisher.confirmed.every((number, index) => number === index + 1));
  assert.equal(publisher.count('jobs'), published);
});
