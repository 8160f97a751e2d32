import assert from 'node:assert/strict';
import { test } from 'node:test';
import { DueIndex } from '../../../../dispatcher/dist/queues/groups/due-index.js';
import fc from '../../support/fast-check.js';
import { Confirms, MemoryQueueEngine } from '../../support/memory-queue-engine.js';

test('a redelivery delay and the delivery count survive a restart', async () => {
  const world = await MemoryQueueEngine.start();
  const one = world.consume('g', 10);
  await world.store('a', 'b', 'c');
  one.nack(1, 2, 5000);
  await Promise.all([one.ack(3), world.settle()]);
  await world.crash();
  const next = world.consume('g', 10);
  await world.advance(2000);
  assert.deepEqual(next.sequences, []);
  assert.equal(world.queue.groups.get('g')!.waitingCount, 2);
  // The restart may have advanced the queue time by a second.
  await world.advance(3000);
  assert.deepEqual(
    next.got.map(({ sequence, count }) => [sequence, count]),
    [
      [1, 2],
      [2, 2],
    ],
  );
});

test('a delay is stored by a lazy commit and removed from the store when it ends', async () => {
  const world = await MemoryQueueEngine.start();
  const one = world.consume('g', 10);
  await world.store('a');
  one.nack(1, 1, 5000);
  await world.advance(100);
  await world.crash();
  assert.equal(world.queue.groups.get('g')!.states.delayedCount, 1);
  const next = world.consume('g', 10);
  await world.advance(6000);
  await Promise.all([next.ack(1), world.settle()]);
  await world.crash();
  assert.equal(world.queue.groups.get('g')!.states.delayedCount, 0);
});

test('a delayed message delivered just before a crash is flagged as redelivered', async () => {
  const world = await MemoryQueueEngine.start({ ackTimeout: 0 });
  const one = world.consume('g', 10);
  world.publish(['early', 'late'], 1, new Confirms(), 'p', { delayMs: 1000 });
  world.publish(['much later'], 3, new Confirms(), 'p', { delayMs: 60_000 });
  await world.settle();
  while (one.got.length < 2) await world.runtime.advance(1);
  world.date += 1100;
  await world.crash();
  const next = world.consume('g', 10);
  await world.advance(60_000);
  assert.deepEqual(
    next.got.map(({ body, count, redelivered }) => [body, count, redelivered]),
    [
      ['early', 1, true],
      ['late', 1, true],
      ['much later', 1, false],
    ],
  );
});

for (const behind of [1, 999, 4000, 9000, 10_000]) {
  test(`a delivered delayed message is flagged as redelivered on a machine whose date is ${behind} ms behind`, async () => {
    const world = await MemoryQueueEngine.start({ ackTimeout: 0 });
    const one = world.consume('g', 10);
    world.publish(['delivered'], 1, new Confirms(), 'p', { delayMs: 12_000 });
    world.publish(['not due'], 2, new Confirms(), 'p', { delayMs: 30_000 });
    await world.settle();
    while (one.got.length === 0) {
      await world.runtime.advance(1);
      world.date = world.queue.time();
    }
    world.date -= behind;
    await world.crash();
    const next = world.consume('g', 10);
    await world.advance(40_000);
    assert.deepEqual(
      next.got.map(({ body, redelivered }) => [body, redelivered]),
      [
        ['delivered', true],
        ['not due', false],
      ],
    );
  });
}

test('thousands of delayed messages do not block other messages, and stay delayed after a crash', async () => {
  const world = await MemoryQueueEngine.start({ maxBytes: 0 });
  const count = 20_000;
  const confirms = new Confirms();
  for (let number = 1; number <= count; number += 1000) {
    const bodies = Array.from({ length: 1000 }, () => 'later');
    world.publish(bodies, number, confirms, 'p', { delayMs: 3_600_000 });
    await world.settle();
  }
  const one = world.consume('g', 10);
  await world.advance(100);
  await world.store('now');
  assert.deepEqual(one.sequences, [count + 1]);
  await world.crash();
  const next = world.consume('g', 10);
  await world.store('again');
  assert.deepEqual(next.sequences, [count + 1, count + 2]);
  assert.equal(world.queue.groups.get('g')!.states.delayedCount, count);
  await Promise.all([next.ack(count + 1, count + 2), world.settle()]);
  next.take();
  await world.advance(3_600_000);
  assert.deepEqual(
    next.got.map(({ sequence, count: times, redelivered }) => [sequence, times, redelivered]),
    Array.from({ length: 10 }, (_, index) => [index + 1, 1, false]),
  );
});

test('the size of a commit does not depend on the number of delayed messages', async () => {
  const world = await MemoryQueueEngine.start({ maxBytes: 0 });
  const { store } = world.queues;
  const commit = store!.commit.bind(store);
  let bytes = 0;
  store!.commit = (changes) => {
    for (const record of changes.put.values()) bytes += record?.length ?? 0;
    return commit(changes);
  };
  const one = world.consume('g', 300);
  let number = 1;
  const costs: number[] = [];
  for (const waiting of [0, 30_000]) {
    for (let left = waiting; left > 0; left -= 1000) {
      const bodies = Array.from({ length: 1000 }, () => 'later');
      world.publish(bodies, number, new Confirms(), 'p', { delayMs: 3_600_000 + left });
      number += bodies.length;
      await world.settle();
    }
    await world.advance(100);
    // Acknowledge every second message, so that the group has to store per-message states.
    await world.store(...Array.from({ length: 200 }, () => 'now'));
    for (const { sequence } of one.take()) if (sequence % 2 === 0) void one.ack(sequence);
    await world.advance(100);
    bytes = 0;
    await world.store('last');
    await world.advance(100);
    costs.push(bytes);
  }
  assert.ok(costs[1]! < costs[0]! + 1500, `${costs[0]} bytes without delayed messages, ${costs[1]} with them`);
});

test('purged and removed messages no longer count as delayed', async () => {
  const world = await MemoryQueueEngine.start();
  world.publish(['a', 'b', 'c'], 1, new Confirms(), 'p', { delayMs: 60_000 });
  await world.settle();
  const one = world.consume('g', 10);
  await world.store('d', 'e');
  one.nack(4, 5, 60_000);
  const group = world.queue.groups.get('g')!;
  assert.equal(group.waitingCount, 5);
  world.queue.remove(4);
  assert.equal(group.waitingCount, 4);
  world.queue.purge();
  assert.equal(group.waitingCount, 0);
  assert.equal(group.states.delayedCount, 0);
  await world.settle();
});

test('DueIndex returns messages in order of due time after any additions and removals', async () => {
  const operation = fc.oneof(
    fc.record({ add: fc.integer({ min: 1, max: 30 }), due: fc.integer({ min: 1, max: 100 }) }),
    fc.record({ remove: fc.integer({ min: 1, max: 30 }) }),
    fc.record({ now: fc.integer({ min: 0, max: 100 }) }),
  );
  await fc.assert(
    fc.property(fc.array(operation, { maxLength: 100 }), (operations) => {
      const model = new Map<number, number>();
      const dues = new DueIndex((sequence, due) => model.get(sequence) === due);
      for (const each of operations) {
        if ('add' in each) {
          model.set(each.add, each.due);
          dues.add(each.add, each.due, model.size);
        } else if ('remove' in each) model.delete(each.remove);
        else {
          for (let next = dues.take(each.now); next !== undefined; next = dues.take(each.now)) {
            const due = model.get(next);
            assert.ok(due !== undefined && due <= each.now);
            assert.ok([...model.values()].every((other) => other >= due));
            model.delete(next);
          }
          assert.ok([...model.values()].every((due) => due > each.now));
        }
        assert.equal(dues.earliest, model.size === 0 ? undefined : Math.min(...model.values()));
      }
    }),
  );
});
