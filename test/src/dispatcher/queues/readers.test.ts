import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MemoryQueueEngine } from '../../support/memory-queue-engine.js';
import { BODY_BYTES, CountedBacklog, scatter } from './counted-backlog.js';

const numbers = (from: number, to: number) => Array.from({ length: to - from + 1 }, (_, index) => from + index);

/** Returns a backlog whose messages are all in flight, and none of them in memory. */
async function inFlight(size: number, batch: number) {
  const backlog = await CountedBacklog.start(size, batch, { deadLetter: 4002 });
  await backlog.fill();
  const holder = backlog.world.consume('g', size + 1);
  await backlog.until(() => holder.got.length === size);
  holder.take();
  return { backlog, world: backlog.world, holder };
}

test('new messages proceed while retries become due faster than the store answers', async () => {
  const { backlog, world, holder } = await inFlight(2000, 1);
  world.disk.behaviour.read = [10, 10];
  for (const sequence of numbers(1, 2000)) holder.nack(sequence, sequence, Math.ceil(scatter(sequence) / 30));
  await world.advance(500);
  await world.store('new');
  await backlog.until(() => holder.got.length === 2001);
  assert.ok(holder.sequences.indexOf(2001) < 700, `after ${holder.sequences.indexOf(2001)} retries`);
});

for (const batch of [1, 100]) {
  test(`retries from the store keep their order and precede new messages, with ${batch} per chunk`, async () => {
    const { backlog, world, holder } = await inFlight(1000, batch);
    const failed = numbers(1, 1000).filter((sequence) => scatter(sequence) < 10_000);
    holder.ready = false;
    await world.store('new');
    for (const sequence of [...failed].reverse()) holder.nack(sequence);
    const other = world.consume('g', 1000);
    await backlog.until(() => other.got.length > failed.length);
    assert.deepEqual(other.sequences, [...failed, 1001]);
    for (const { sequence, body } of other.got.slice(0, -1))
      assert.equal(body, (sequence % 20 === 0 ? 'y' : 'x').repeat(BODY_BYTES));
  });
}

for (const outcome of ['retries', 'dead letters']) {
  test(`a damaged chunk and a failed read cost no other ${outcome}`, async () => {
    const { backlog, world, holder } = await inFlight(100, 1);
    const ranges = numbers(1, 50).map((index) => ({ first: 2 * index, last: 2 * index }));
    world.disk.damage(1, 40, 41);
    world.disk.failReads(1);
    if (outcome === 'retries') holder.member.nack(ranges, 0, 'failed');
    else holder.member.reject(ranges);
    await backlog.until(() => holder.got.length + world.second.depth === 49);
    assert.deepEqual(holder.lost, [{ count: 1, first: 40, last: 40, reason: 'damaged' }]);
  });
}

test('a queue without consumers frees what it has read once its head rests, although publishes continue', async () => {
  const backlog = await CountedBacklog.start(300, 1);
  const { world } = backlog;
  const { readers } = world.queues.memory.cache;
  await backlog.fill();
  world.queue.groupSet.ensure('g', { expireHead: true });
  await world.settle();
  assert.equal(backlog.read.rows, 1, 'the first look at the head reads one row');
  assert.ok(readers.bytes > 0);
  for (let count = 0; count < 10; count++) {
    await world.store('more');
    await world.advance(300);
  }
  assert.deepEqual([readers.bytes, backlog.read.rows], [0, 1]);
});

test('an idle group frees the retries and dead letters that it has read', async () => {
  const { backlog, world, holder } = await inFlight(600, 100);
  const { readers } = world.queues.memory.cache;
  holder.nack(1, 300);
  holder.member.reject([{ first: 301, last: 310 }]);
  await backlog.until(() => holder.got.length + world.second.depth === 310);
  assert.ok(readers.bytes > 0);
  await world.advance(60_000);
  assert.equal(readers.bytes, 0);
});

test('split chunks free the space of their finished messages, and the size of the queue stays exact', async () => {
  const backlog = await CountedBacklog.start(1000, 200);
  const { world } = backlog;
  await backlog.fill((sequence) => ({ delayMs: sequence % 100 === 1 ? 1_000_000 : 20_000 + scatter(sequence) }));
  const size = world.queue.bytes / 1000;
  backlog.work();
  await backlog.until(() => world.queue.depth === 10);
  await world.advance(15_000);
  assert.equal(world.queue.bytes, 10 * size);
  assert.ok(world.disk.image.queues.get(1)!.bytes <= 20 * size);
});

for (const [name, options, limit] of [
  ['messageTtl', { messageTtl: 1000, deadLetter: 4002 }, 1024],
  ['maxAge', { maxAge: 1000 }, 5000],
  ['messageTtl without dead letters', { messageTtl: 1000 }, 5000],
] as const) {
  test(`mass expiry by ${name} yields to the event loop`, async () => {
    const world = await MemoryQueueEngine.start({ storage: 'memory' }, { storage: 'memory' });
    const { queue, runtime } = world;
    queue.groupSet.ensure('g', {});
    for (let round = 0; round < 30; round++) await world.store(...Array(1000).fill('m'));
    await world.advance(2000);
    const steps: number[] = [];
    let left = queue.depth;
    const advance = runtime.timers.advance.bind(runtime.timers);
    runtime.timers.advance = () => {
      steps.push(left - queue.depth);
      left = queue.depth;
      advance();
    };
    queue.reconfigure({ ...queue.options, ...options });
    await world.advance(1000);
    assert.deepEqual([queue.depth, left], [0, 0]);
    assert.ok(Math.max(...steps) <= limit, `${Math.max(...steps)} messages expired in one turn`);
  });
}

test('a steady flow of expiring messages shares its commits', async () => {
  const backlog = await CountedBacklog.start(500, 1, { messageTtl: 2000, deadLetter: 4002 });
  const { world } = backlog;
  world.queue.groupSet.ensure('g', { expireHead: true });
  await backlog.fill();
  const before = world.disk.flushed;
  await world.advance(2000);
  assert.equal(world.second.depth, 500);
  assert.ok(world.disk.flushed - before < 125, `${world.disk.flushed - before} commits`);
});
