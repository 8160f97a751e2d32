import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MemoryAmqpBroker } from '../../support/memory-amqp-broker.js';
import { QUEUE, startQueueSystem } from '../../support/memory-queue-system.js';
import { CAPACITY, numbered, poster, slowDisk } from './bottlenecks.js';
import { assertHolds, overload, pause } from './load.js';

const PATH = `/queues/${QUEUE}?timeout=5m`;

async function start() {
  const system = await startQueueSystem();
  const { server } = system;
  /** The numbers in the stored messages, in the queue's order. */
  const stored: number[] = [];
  system.client().consume(QUEUE, { group: 'all' }, (message) => void stored.push(Number.parseInt(message.text(), 10)));
  await system.advance(100);
  slowDisk(server);
  return { system, stored, runtime: server.runtime, post: poster(server.dispatcher) };
}

for (const hasIds of [false, true]) {
  test(`HTTP posts ${hasIds ? 'with' : 'without'} IDs are confirmed during and after an overload of the disk`, async (t) => {
    const { runtime, stored, post } = await start();
    const confirmed = new Map<number, number>();
    const attempt = async (number: number, signal: AbortSignal) => {
      const reply = await post(hasIds ? `${PATH}&id=${number}` : PATH, numbered(number), signal);
      confirmed.set(JSON.parse(reply).sequence, number);
    };
    assertHolds(await overload(t, runtime, { capacity: CAPACITY, attempt }));
    await runtime.advance(1000);
    for (const [sequence, number] of confirmed) assert.equal(stored[sequence - 1], number);
    if (hasIds) assert.equal(new Set(stored).size, stored.length);
  });
}

test('patient posts to a slow disk are all stored, in order', async () => {
  const { runtime, stored, post } = await start();
  const replies: Promise<string>[] = [];
  for (let number = 0; number < 60; number++) {
    replies.push(post(PATH, numbered(number)));
    await runtime.advance(75);
  }
  await runtime.advance(12_000);
  assert.deepEqual(stored, [...replies.keys()]);
  await Promise.all(replies);
});

test('a post that times out before its turn says so, and is never stored', async () => {
  const { runtime, stored, post } = await start();
  const replies = Array.from({ length: 24 }, (_, number) => post(PATH, numbered(number)));
  await runtime.advance(2500);
  const alive = setInterval(() => {}, 1000);
  const late = post(`/queues/${QUEUE}?timeout=10ms`, numbered(24)).finally(() => clearInterval(alive));
  await assert.rejects(late, /TIMEOUT.*faster than the queue's disk.*was not stored/);
  await runtime.advance(6000);
  await Promise.all(replies);
  assert.equal(stored.length, 24);
});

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

test('an SDK publisher that retries with IDs is confirmed during and after an overload', async (t) => {
  const { system, runtime, stored } = await start();
  const publisher = system.provider();
  const attempt = (number: number) => publisher.publish(QUEUE, numbered(number), { id: `${number}`, timeoutMs: 5000 });
  const { during, after } = await overload(t, runtime, { capacity: CAPACITY, attempt });
  // A message that is first sent in its last attempt is stored, but confirmed too late.
  assert.ok(during >= 0.7, `${during} of the capacity was confirmed`);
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
