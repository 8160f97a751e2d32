// A queue holds only unfinished work.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Confirms, MemoryQueueEngine, type TestConsumer } from '../../support/memory-queue-engine.js';
import { Dice } from '../../support/simulated-runtime.js';

const HOUR = 3_600_000;
let publishers = 0;

async function publish(world: MemoryQueueEngine, bodies: string[], meta = {}): Promise<Confirms> {
  const confirms = new Confirms();
  world.publish(bodies, 1, confirms, `p${publishers++}`, meta);
  await world.settle();
  return confirms;
}

const jobs = (count: number, size = 10) => Array.from({ length: count }, () => 'x'.repeat(size));

/** Acknowledges the deliveries that pass a test, until no more arrive. */
async function work(world: MemoryQueueEngine, worker: TestConsumer, isDone = (_sequence: number) => true) {
  do {
    for (const { sequence } of worker.take()) if (isDone(sequence)) void worker.ack(sequence);
    await world.settle();
  } while (worker.got.length > 0);
}

test('exactly the messages that some group still needs remain, in any order of work and across crashes', async () => {
  for (let seed = 1; seed <= 12; seed++) {
    const dice = new Dice(seed);
    const storage = dice.chance(0.8) ? 'disk' : 'memory';
    const retain = dice.pick([0, 0, 700]);
    const world = await MemoryQueueEngine.start({ storage, retain, ackTimeout: 0 });
    const names = ['a', 'b'].slice(0, dice.between(1, 2));
    const join = () => names.map((name) => world.consume(name, 100_000));
    let workers = join();
    const open = names.map(() => new Set<number>());
    for (let step = 0; step < 14; step++) {
      const count = dice.pick([1, 7, 300, 2500]);
      const { sequences } = await publish(world, jobs(count), count === 1 ? { delayMs: 60_000 } : {});
      for (const set of open) for (const sequence of sequences.values()) set.add(sequence);
      const at = dice.between(0, names.length - 1);
      const share = dice.pick([0.5, 0.999, 1, 1]);
      await work(world, workers[at]!, (sequence) => dice.chance(share) && open[at]!.delete(sequence));
      await world.advance(dice.pick([0, 60, 150]));
      if (storage === 'memory' || !dice.chance(0.3)) continue;
      await world.advance(60);
      await world.crash();
      workers = join();
    }
    await world.advance(2000);
    const needed = [...new Set(open.flatMap((set) => [...set]))].sort((a, b) => a - b);
    const { queue } = world;
    const held = [...queue.removed.holes(queue.floor + 1, queue.last)];
    const stored = held.flatMap(({ first, last }) => Array.from({ length: last - first + 1 }, (_, at) => first + at));
    assert.deepEqual([queue.depth, stored], [needed.length, needed], `seed ${seed}`);
    if (storage === 'disk') {
      await world.crash();
      workers = join();
    }
    await world.advance(61_000);
    for (const [at, worker] of workers.entries()) {
      if (storage === 'memory') for (const sequence of open[at]!) void worker.ack(sequence);
      await work(
        world,
        worker,
        (sequence) => storage === 'memory' || open[at]!.delete(sequence) || assert.fail(`${sequence} again`),
      );
      assert.deepEqual([storage === 'disk' ? open[at]!.size : 0, worker.lost], [0, []], `seed ${seed}`);
    }
    await world.advance(2000);
    assert.deepEqual([world.queue.depth, world.queue.bytes], [0, 0], `seed ${seed}`);
  }
});

for (const options of [{}, { retain: HOUR }, { full: 'dropOldest' }] as const) {
  test(`one delayed job neither fills a queue nor makes its store grow: ${JSON.stringify(options)}`, async () => {
    const world = await MemoryQueueEngine.start({ maxMessages: 5000, ...options });
    let worker = world.consume('g', 5000);
    await publish(world, ['later'], { delayMs: HOUR });
    const records: number[] = [];
    for (let round = 0; round < 12; round++) {
      assert.equal((await publish(world, jobs(4000))).refusals.size, 0);
      await work(world, worker);
      if (round % 3 !== 1) continue;
      await world.advance(300);
      await world.crash();
      worker = world.consume('g', 5000);
      records.push([...world.disk.image.records.keys()].filter((key) => /^(page|removed)\//.test(key)).length);
      assert.ok(world.disk.usage().bytes < 400_000, `${world.disk.usage().bytes} bytes`);
    }
    assert.ok(Math.max(...records) <= 6, `${records} records`);
    await world.advance(HOUR);
    assert.deepEqual(
      worker.got.map(({ body }) => body),
      ['later'],
    );
  });
}

test('a group that is deleted releases the messages that only it needed', async () => {
  const world = await MemoryQueueEngine.start({ ackTimeout: 0 });
  const worker = world.consume('g');
  world.consume('abandoned').member.leave(false);
  await world.store('a', 'b', 'c');
  await work(world, worker, (sequence) => sequence > 1);
  await world.advance(300);
  assert.equal(world.queue.depth, 3);
  world.queue.groupSet.delete('abandoned');
  await world.advance(300);
  assert.equal(world.queue.depth, 1);
});

test('small messages that remain do not count with the size of the large ones around them', async () => {
  const world = await MemoryQueueEngine.start();
  for (let round = 0; round < 20; round++) {
    await publish(world, jobs(5), { delayMs: HOUR });
    await publish(world, jobs(5, 50_000));
  }
  await world.crash();
  await work(world, world.consume('g'));
  await world.advance(3000);
  assert.equal(world.queue.depth, 100);
  assert.ok(world.queue.bytes > 4000 && world.queue.bytes < 6000, `${world.queue.bytes} bytes`);
});

for (const limit of ['messageTtl', 'maxAge'] as const) {
  test(`${limit} counts from the end of a delay, and deletes the later messages without a consumer`, async () => {
    for (const hasGroup of [true, false]) {
      const world = await MemoryQueueEngine.start({ [limit]: 1000 });
      if (hasGroup) world.consume('g').member.leave(false);
      await publish(world, ['missed'], { delayMs: 3000 });
      await publish(world, ['scheduled'], { delayMs: 6000 });
      await publish(world, jobs(10));
      await world.advance(1500);
      assert.equal(world.queue.depth, 2);
      await world.crash();
      await world.advance(3500);
      assert.equal(world.queue.depth, 1);
      const worker = world.consume('g');
      await world.advance(1500);
      assert.deepEqual(
        worker.got.map(({ body }) => body),
        ['scheduled'],
      );
    }
  });
}

test('a group without consumers dead-letters the expired messages that its filter selects', async () => {
  const world = await MemoryQueueEngine.start({ deadLetter: 4002 });
  world.consume('g', 10, { filter: 'a' }).member.leave(false);
  await publish(world, ['a1', 'b', 'a2'], { ttlMs: 500 });
  await world.advance(600);
  assert.deepEqual([world.queue.depth, world.second.depth], [0, 2]);
});

test('dead letters move in smaller commits when only those fit on the disk', async () => {
  for (const perCommit of [5, 50]) {
    for (const room of [280_000, 300_000]) {
      const world = await MemoryQueueEngine.start({ maxDeliveries: 1, deadLetter: 4002 });
      for (let count = 0; count < 200; count += perCommit) await publish(world, jobs(perCommit, 20_000));
      await world.crash();
      world.disk.behaviour.capacity = world.disk.usage().bytes + room;
      const worker = world.consume('g', 200);
      await world.advance(100);
      worker.nack(1, 200);
      await world.advance(60_000);
      assert.deepEqual([world.queue.depth, world.second.depth], [0, 200], `${perCommit} per commit, ${room} bytes`);
    }
  }
});

for (const every of [2, 21, 100]) {
  test(`a scheduled message on disk does not keep the messages that were stored with it: 1 in ${every}`, async () => {
    const world = await MemoryQueueEngine.start({ ackTimeout: 0 });
    const isLeft = (sequence: number) => sequence % every === 0;
    const bodyOf = (sequence: number) => `${sequence}`.padEnd(isLeft(sequence) ? 10 : 5000);
    const sequences = Array.from({ length: 500 }, (_, index) => index + 1);
    for (let at = 0; at < 500; at += 100) await publish(world, sequences.slice(at, at + 100).map(bodyOf));
    const worker = world.consume('g', 1000);
    await world.advance(100);
    // Each acknowledgement has its own commit.
    for (const { sequence } of worker.take()) {
      void (isLeft(sequence) ? worker.nack(sequence, sequence, HOUR) : worker.ack(sequence));
      await world.advance(60);
    }
    await world.advance(2000);
    const left = sequences.filter(isLeft);
    assert.ok(world.disk.usage().bytes < 15_000 + 100 * left.length, `${world.disk.usage().bytes} bytes`);
    await world.crash();
    const next = world.consume('g', 1000);
    await world.advance(HOUR);
    assert.deepEqual([next.got.map(({ body }) => body), next.lost], [left.map(bodyOf), []]);
  });
}

test('the last unfinished message of a queue does not keep the messages before it on disk', async () => {
  const world = await MemoryQueueEngine.start({ ackTimeout: 0 });
  await publish(world, jobs(100, 5000));
  await work(world, world.consume('g', 1000), (sequence) => sequence < 100);
  await world.advance(2000);
  assert.ok(world.disk.usage().bytes < 10_000, `${world.disk.usage().bytes} bytes`);
});

test('an unfinished message in memory does not keep the messages that were stored with it', async () => {
  const world = await MemoryQueueEngine.start({ storage: 'memory', ackTimeout: 0 });
  const worker = world.consume('g', 1000);
  const isLeft = (sequence: number) => sequence % 50 === 20;
  const bodyOf = (sequence: number) => `${sequence}`.padEnd(2000);
  for (let batch = 0; batch < 3; batch++) {
    await publish(
      world,
      Array.from({ length: 100 }, (_, index) => bodyOf(100 * batch + index + 1)),
    );
  }
  await work(world, worker, (sequence) => !isLeft(sequence));
  await world.advance(200);
  assert.ok(world.queue.host.memory.queues.bytes < 6 * 4 * 2400, `${world.queue.host.memory.queues.bytes}`);
  worker.member.leave();
  const next = world.consume('g', 1000);
  await world.settle();
  assert.deepEqual(
    next.got.map(({ body }) => body),
    [20, 70, 120, 170, 220, 270].map(bodyOf),
  );
  await work(world, next);
  assert.equal(world.queue.host.memory.queues.bytes, 0);
});

test('the size of a queue is that of its remaining messages, in any order of work and across crashes', async () => {
  for (let seed = 1; seed <= 12; seed++) {
    const dice = new Dice(seed);
    const storage = seed % 4 === 0 ? 'memory' : 'disk';
    const world = await MemoryQueueEngine.start({ storage, ackTimeout: 0 });
    await publish(world, ['x']);
    const overhead = world.queue.bytes - 1;
    const sizes = [0, 1];
    for (let round = 0; round < 10; round++) {
      for (let batch = 0; batch < 4; batch++) {
        const bodies = jobs(dice.chance(0.5) ? 1 : 12).map(() => 'x'.repeat(dice.chance(0.2) ? 40_000 : 10));
        sizes.push(...bodies.map(({ length }) => length));
        await publish(world, bodies);
      }
      const worker = world.consume('g', 1000);
      const head = world.queue.floor + 15;
      await work(world, worker, (sequence) => (seed % 3 === 0 ? sequence < head : dice.chance(0.5)));
      worker.member.leave(false);
      if (dice.chance(0.5)) await world.advance(2000);
      if (storage === 'disk' && dice.chance(0.5)) await world.crash();
      await world.advance(2000);
      const { floor, removed, bytes } = world.queue;
      const left = sizes.filter((_, sequence) => sequence > floor && !removed.has(sequence));
      assert.equal(
        bytes,
        left.reduce((sum, size) => sum + size + overhead, 0),
        `seed ${seed}, round ${round}`,
      );
    }
  }
});

test('dropOldest keeps scheduled jobs that fit, right after large ones have finished', async () => {
  const world = await MemoryQueueEngine.start({ maxBytes: 1_000_000, full: 'dropOldest' });
  const confirms = new Confirms();
  world.publish(jobs(500), 1, confirms, 'reminders', { delayMs: HOUR });
  await publish(world, jobs(9, 100_000));
  await world.crash();
  await work(world, world.consume('g'));
  await publish(world, jobs(9, 100_000));
  await world.advance(2000);
  assert.deepEqual([world.queue.depth, world.queue.counters.dropped], [509, 0]);
});

test('dropOldest drops no more than it must after a restart', async () => {
  const world = await MemoryQueueEngine.start({ maxBytes: 1_000_000, full: 'dropOldest' });
  for (let count = 0; count < 9; count++) await publish(world, jobs(1, 100_000));
  await world.crash();
  await publish(world, jobs(1, 100_000));
  await world.advance(100);
  assert.deepEqual([world.queue.depth, world.queue.counters.dropped], [9, 1]);
});

for (const isRestored of [false, true]) {
  test(`a queue refuses only what does not fit, right after large jobs have finished (restored: ${isRestored})`, async () => {
    const world = await MemoryQueueEngine.start({ maxBytes: 1_000_000 });
    await publish(world, [...jobs(500), ...jobs(9, 100_000)]);
    if (isRestored) await world.crash();
    await work(world, world.consume('g', 1000), (sequence) => sequence > 500);
    const [confirms, resent] = [new Confirms(), new Confirms()];
    world.publish(jobs(10, 100_000), 1, confirms, 'large');
    world.publish(jobs(10, 100_000), 1, resent, 'large');
    const later = await publish(world, jobs(1));
    assert.deepEqual([confirms.sequences.size, [...confirms.refusals.keys()]], [9, [10]]);
    assert.deepEqual(resent, confirms);
    assert.deepEqual([later.sequences.get(1), world.queue.host.memory.publishing.bytes], [519, 0]);
  });
}

for (const cause of ['a publish', 'a lower limit']) {
  test(`${cause} displaces no more retained messages than it must after a restart`, async () => {
    const world = await MemoryQueueEngine.start({ maxBytes: 1_000_000, retain: HOUR });
    for (let count = 0; count < 9; count++) await publish(world, jobs(1, 100_000));
    await publish(world, jobs(500));
    await work(world, world.consume('g'));
    await world.crash();
    if (cause === 'a publish') assert.equal((await publish(world, jobs(1, 200_000))).sequences.size, 1);
    else world.queue.reconfigure({ ...world.queue.options, maxBytes: 800_000 });
    await world.advance(100);
    assert.equal(world.queue.floor, 2);
  });
}

test('the backlog before the first group is deleted, although that group has settled nothing', async () => {
  const world = await MemoryQueueEngine.start({});
  await publish(world, jobs(3));
  world.consume('g', 1, { start: 'latest' });
  await publish(world, jobs(1));
  await world.advance(1000);
  assert.equal(world.queue.depth, 1);
});
