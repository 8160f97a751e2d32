// What an ordered queue writes and reads, and what it makes of the messages that earlier releases stored.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { QueueOptions } from '@trunkline/dispatcher/internal';
import { Flag, OFFSET, readU32 } from '@trunkline/proto/internal';
import { PAGE_MESSAGES } from '../../../../dispatcher/dist/queues/groups/message-page.js';
import { ORDERED_CHUNK_BYTES } from '../../../../dispatcher/dist/queues/storage/store.js';
import { Confirms, MemoryQueueEngine } from '../../support/memory-queue-engine.js';
import { BODY_BYTES, CountedBacklog } from './counted-backlog.js';

const ORDERED = { order: 'key', ackTimeout: 0 } as Partial<QueueOptions>;
const [KEYS, JOBS] = [5, 200];

async function importBatches(options: Partial<QueueOptions>): Promise<CountedBacklog> {
  const backlog = await CountedBacklog.start(KEYS * JOBS, 200, options);
  await backlog.fill((sequence) => ({ key: `k${Math.floor((sequence - 1) / JOBS)}` }));
  return backlog;
}

async function chunkSizes({ world }: CountedBacklog): Promise<number[]> {
  const reading = world.queues.store!.read(world.queue.id, 1, Number.MAX_SAFE_INTEGER);
  await world.advance(10);
  return (await reading).map(({ bytes }) => bytes.length);
}

/** Returns the bytes read per job, in jobs. */
async function drain(backlog: CountedBacklog): Promise<number> {
  const last = new Map<number, number>();
  backlog.read.bytes = 0;
  backlog.work(({ sequence }, consumer) => {
    const key = Math.floor((sequence - 1) / JOBS);
    assert.equal(sequence, (last.get(key) ?? key * JOBS) + 1);
    last.set(key, sequence);
    return consumer.ack(sequence);
  });
  await backlog.drained();
  return backlog.read.bytes / backlog.size / BODY_BYTES;
}

test('only an ordered queue writes a commit in small chunks', async () => {
  const [ordered, plain] = [await importBatches(ORDERED), await importBatches({})];
  const sizes = await chunkSizes(ordered);
  assert.ok(Math.max(...sizes) <= ORDERED_CHUNK_BYTES);
  assert.ok(sizes.length < (1.2 * ordered.world.queue.bytes) / ORDERED_CHUNK_BYTES);
  assert.equal(ordered.world.queues.committer.commits, plain.world.queues.committer.commits);
  assert.ok(Math.min(...(await chunkSizes(plain))) > 10 * ORDERED_CHUNK_BYTES);
});

test('a message that exceeds a small chunk gets one of its own', async () => {
  const backlog = await CountedBacklog.start(0, 1, ORDERED);
  const large = 'x'.repeat(2 * ORDERED_CHUNK_BYTES);
  backlog.world.publish([large, 'a', 'b', large, large], 1, new Confirms());
  await backlog.world.advance(10);
  assert.deepEqual(
    (await chunkSizes(backlog)).map((size) => size > ORDERED_CHUNK_BYTES),
    [true, false, true, true],
  );
});

test('keys that have published in batches read each job only a few times', async () => {
  const reads = await drain(await importBatches(ORDERED));
  assert.ok(reads < 5, `${reads}`);
});

test('the same holds for large chunks, as 1.5.0 wrote them', async () => {
  const backlog = await importBatches({});
  Object.assign(backlog.world.declarations[0]!, ORDERED);
  await backlog.crash();
  const reads = await drain(backlog);
  assert.ok(reads < 7, `${reads}`);
});

test('a scheduled job that 1.5.0 stored keeps blocking its key', async () => {
  const world = await MemoryQueueEngine.start(ORDERED);
  const store = world.queues.store!;
  const commit = store.commit.bind(store);
  store.commit = (changes) => {
    for (const { bytes } of changes.append)
      for (let at = 0; at < bytes.length; at += readU32(bytes, at)) bytes[at + OFFSET.flags]! &= Flag.JSON | Flag.TIMED;
    return commit(changes);
  };
  world.publish(['old'], 1, new Confirms(), 'publisher', { key: 'a', delayMs: 5000 });
  await world.advance(100);
  await world.crash();
  world.publish(['new'], 2, new Confirms(), 'publisher', { key: 'a' });
  const consumer = world.consume('g', 10);
  await world.advance(4000);
  assert.deepEqual(consumer.sequences, []);
  await world.advance(1000);
  void consumer.ack(1);
  await world.advance(100);
  assert.deepEqual(consumer.sequences, [1, 2]);
});

test('a scheduled job that has started keeps its place if the clock continues earlier after a takeover', async () => {
  const world = await MemoryQueueEngine.start(ORDERED);
  const first = world.consume('g', 10);
  await world.advance(2000);
  world.publish(['scheduled'], 1, new Confirms(), 'publisher', { key: 'a', delayMs: 500 });
  const { date } = world;
  await world.advance(600);
  assert.deepEqual(first.sequences, [1]);
  const before = world.queue.time();
  world.date = date;
  await world.crash();
  assert.ok(world.queue.time() < before - 300);
  world.publish(['later'], 2, new Confirms(), 'publisher', { key: 'a' });
  const second = world.consume('g', 10);
  await world.advance(1000);
  assert.deepEqual(second.sequences, [1]);
});

test('acknowledgements of keys in different pages share one record, which survives crashes', async () => {
  const world = await MemoryQueueEngine.start(ORDERED);
  const heads = [0, 1, 2].map((index) => 1 + index * PAGE_MESSAGES);
  for (const head of heads)
    world.publish(Array(PAGE_MESSAGES).fill('job'), head, new Confirms(), 'publisher', { key: `k${head}` });
  const consumer = world.consume('g', 10);
  await world.advance(500);
  const store = world.queues.store!;
  const commit = store.commit.bind(store);
  const pages = new Set<string>();
  store.commit = (changes) => {
    for (const key of changes.put.keys()) if (key.startsWith('page/')) pages.add(key);
    return commit(changes);
  };
  for (let round = 0; round < 3; round++) {
    for (const { sequence } of consumer.take()) void consumer.ack(sequence);
    await world.advance(10);
  }
  assert.equal(pages.size, 1);
  for (let crashes = 0; crashes < 2; crashes++) {
    await world.crash();
    const { got } = world.consume('g', 10);
    await world.advance(500);
    assert.deepEqual(
      got.map(({ sequence, redelivered }) => [sequence, redelivered]),
      heads.map((head) => [head + 3, true]),
    );
  }
});

test('a job that becomes due during a restart joins behind the held ones, however many reads list them', async () => {
  const world = await MemoryQueueEngine.start(ORDERED);
  world.consume('g', 10);
  for (let number = 1; number <= 5; number++) {
    world.publish(['job'], number, new Confirms(), 'publisher', { key: 'a', delayMs: number === 1 ? 5000 : 0 });
    await world.advance(100);
  }
  world.date += 10_000;
  await world.crash();
  const consumer = world.consume('g', 10);
  for (let index = 0; index < 5; index++) {
    await world.advance(100);
    void consumer.ack(consumer.sequences[index]!);
  }
  assert.deepEqual(consumer.sequences, [2, 3, 4, 5, 1]);
});
