import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Store, StoreContents } from '@trunkline/dispatcher/internal/stores';
import { MemoryQueueEngine } from '../../support/memory-queue-engine.js';

const bodies = (count: number, from = 1) => Array.from({ length: count }, (_, index) => `m${from + index}`);
const numbers = (from: number, to: number) => Array.from({ length: to - from + 1 }, (_, index) => from + index);

test('a full store rejects publishes, keeps delivering and recovers automatically', async () => {
  const world = await MemoryQueueEngine.start();
  const one = world.consume('g', 10);
  await world.store(...bodies(10));
  world.disk.behaviour.capacity = 1;
  const refused = await world.store('x');
  assert.equal(refused.refusals.get(11)?.code, 'STORE_FULL');
  assert.equal((await Promise.all([one.ack(1, 5), world.settle()]))[0], 0);
  one.nack(6);
  await world.settle();
  assert.equal(one.got.at(-1)?.sequence, 6);
  world.disk.behaviour.capacity = Number.POSITIVE_INFINITY;
  await world.advance(600);
  const stored = await world.store('y');
  assert.deepEqual([...stored.sequences.values()], [11]);
});

test('retries a failed store without losing acknowledgements or messages', async () => {
  const world = await MemoryQueueEngine.start();
  const one = world.consume('g', 10);
  await world.store('a', 'b');
  world.disk.failCommits(1);
  const refused = await world.store('c');
  assert.equal(refused.refusals.get(3)?.code, 'STORE_FAILED');
  let acked = false;
  void one.ack(1).then(() => {
    acked = true;
  });
  await world.advance(1000);
  assert.ok(acked);
  assert.deepEqual([...(await world.store('d')).sequences.values()], [3]);
  assert.deepEqual(one.sequences, [1, 2, 3]);
});

test('serves a lagging group from the store, and reports and skips damaged messages', async () => {
  const world = await MemoryQueueEngine.start();
  for (let round = 0; round < 10; round++) await world.store(...bodies(10, round * 10));
  await world.crash();
  world.disk.damage(1, 31, 40);
  const one = world.consume('g', 1000);
  await world.settle();
  await world.settle();
  assert.deepEqual(one.sequences, [...numbers(1, 30), ...numbers(41, 100)]);
  assert.deepEqual(one.lost, [{ count: 10, first: 31, last: 40, reason: 'damaged' }]);
});

/** Returns an engine with chunks of ten messages in its store and none in its cache. One read returns 16 chunks. */
async function withBacklog(chunks = 40): Promise<MemoryQueueEngine> {
  const world = await MemoryQueueEngine.start();
  for (let round = 0; round < chunks; round++) await world.store(...bodies(10).map((body) => body.padEnd(6400)));
  await world.crash();
  return world;
}

test('reads ahead of a lagging group, and counts the messages in the read cache', async () => {
  const cachedAfter = async (delivered: number) => {
    const world = await withBacklog();
    const consumer = world.consume('g', delivered);
    await world.settle();
    await world.settle();
    assert.deepEqual(consumer.sequences, numbers(1, delivered));
    return world.queue.host.memory.cache.readers.bytes;
  };
  const oneRead = await cachedAfter(5);
  assert.equal(await cachedAfter(85), oneRead * 1.5, 'holds the unread half of the first read, and the second read');
});

test('a group that drains a long backlog holds less than two reads', async () => {
  const world = await withBacklog(160);
  const { readers } = world.queue.host.memory.cache;
  const consumer = world.consume('g', 5);
  await world.settle();
  await world.settle();
  const oneRead = readers.bytes;
  let peak = 0;
  for (let first = 1; first <= 1600; first += 5) {
    await Promise.all([consumer.ack(first, first + 4), world.settle()]);
    peak = Math.max(peak, readers.bytes);
  }
  assert.deepEqual(consumer.sequences, numbers(1, 1600));
  assert.ok(peak > oneRead && peak <= oneRead * 1.75, `held ${peak / oneRead} reads`);
});

test('reports damaged messages once if the read ahead reaches them first', async () => {
  const world = await withBacklog();
  world.disk.damage(1, 161, 170);
  const consumer = world.consume('g', 1000);
  for (let round = 0; round < 5; round++) await world.settle();
  assert.deepEqual(consumer.sequences, [...numbers(1, 160), ...numbers(171, 400)]);
  assert.deepEqual(consumer.lost, [{ count: 10, first: 161, last: 170, reason: 'damaged' }]);
});

test('maxAge still applies to messages that follow damaged messages', async () => {
  const world = await MemoryQueueEngine.start({ maxAge: 3_600_000 });
  const said: string[] = [];
  for (let round = 0; round < 3; round++) {
    await world.store(...bodies(10, round * 10));
    await world.advance(1_200_000);
  }
  await world.crash();
  world.disk.damage(1, 1, 10);
  world.onLog = (text) => void said.push(text);
  const [oldest] = await Promise.all([world.queue.chunks.oldest(), world.settle()]);
  assert.ok(world.queue.time() - oldest! < 2_500_000, 'reports the oldest readable message');
  await world.advance(600_000);
  assert.equal(world.queue.floor, 0, 'damaged messages of unknown age are kept');
  await world.advance(700_000);
  assert.equal(world.queue.floor, 20);
  await world.advance(1_200_000);
  assert.equal(world.queue.depth, 0);
  assert.deepEqual(said, Array(2).fill('deleted unprocessed messages without a dead letter'));
});

test('a damaged queue delivers its readable messages and rejects publishes until it is purged', async () => {
  const world = await MemoryQueueEngine.start();
  for (let round = 0; round < 3; round++) await world.store(...bodies(5));
  await world.crash();
  world.queues.committer.close();
  world.disk.crash();
  const store: Store = world.disk.attach();
  const damage = { queue: 1, first: 6, last: 10, message: 'messages 6 to 10 cannot be read' };
  world.disk.damage(1, 6, 10);
  const { open } = store;
  store.open = async (): Promise<StoreContents> => {
    const contents = await open.call(store);
    return { ...contents, queues: contents.queues.filter(({ queue }) => queue !== 1), damages: [damage] };
  };
  await world.open(store);
  assert.equal(world.queues.damages.length, 1);
  const one = world.consume('g', 100);
  const refused = await world.store('x');
  assert.deepEqual(
    [...refused.refusals.values()].map(({ code }) => code),
    ['STORE_DAMAGED'],
  );
  await world.settle();
  assert.deepEqual(one.sequences, [...numbers(1, 5), ...numbers(11, 15)]);
  assert.deepEqual(one.lost, [{ count: 5, first: 6, last: 10, reason: 'damaged' }]);
  world.queue.purge();
  await world.settle();
  assert.deepEqual([...(await world.store('y')).sequences.values()], [16]);
});
