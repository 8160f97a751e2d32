import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type DeadLetter, type Queue, SharedConfirm } from '@trunkline/dispatcher/internal';
import { readU32 } from '@trunkline/proto/internal';
import { Confirms, MemoryQueueEngine } from '../../support/memory-queue-engine.js';

const bodies = (count: number) => Array.from({ length: count }, (_, index) => `m${index + 1}`);
const RULES = { deal: 'turns', expireHead: true } as const;

async function start(messageTtl: number, storage: 'memory' | 'disk' = 'disk') {
  const world = await MemoryQueueEngine.start({ storage, messageTtl, ackTimeout: 0, maxBytes: 0, deadLetter: 4002 });
  const group = world.queue.groupSet.ensure('amqp', RULES);
  await world.settle();
  return { world, group };
}

for (const storage of ['disk', 'memory'] as const) {
  test(`messages expire in order without any consumer: ${storage}`, async () => {
    const { world, group } = await start(500, storage);
    await world.store('a', 'b');
    await world.advance(300);
    await world.store('c');
    assert.equal(group.readyCount, 3);
    await world.advance(210);
    assert.equal(group.readyCount, 1);
    assert.equal(world.second.depth, 2);
    await world.advance(310);
    assert.equal(group.readyCount, 0);
    assert.equal(world.second.depth, 3);
    assert.equal(world.queue.depth, 0);
  });
}

test('only the head of the queue expires, so a later message with a shorter TTL waits', async () => {
  const { world, group } = await start(0);
  const confirms = new Confirms();
  world.publish(['long'], 1, confirms, 'p', { ttlMs: 2000 });
  world.publish(['short'], 2, confirms, 'p', { ttlMs: 50 });
  world.publish(['none'], 3, confirms, 'p');
  await world.settle();
  await world.advance(1000);
  assert.equal(group.readyCount, 3);
  await world.advance(1010);
  assert.equal(group.readyCount, 1);
  assert.equal(group.expired, 2);
});

test('a requeued message expires, but a message in flight does not', async () => {
  const { world, group } = await start(500);
  const one = world.consume('amqp', 2);
  await world.store('a', 'b', 'c');
  await world.advance(600);
  assert.equal(group.inFlightCount, 2);
  assert.equal(world.second.depth, 1);
  one.ready = false;
  one.nack(2);
  await world.settle();
  assert.equal(world.second.depth, 2);
  assert.equal(await Promise.all([one.ack(1), world.settle()]).then(([failed]) => failed), 0);
  assert.equal(world.queue.depth, 0);
});

test('a message with a near-zero TTL is offered to consumers once on arrival', async () => {
  const { world } = await start(1);
  world.disk.behaviour.flush = [20, 20];
  const one = world.consume('amqp', 2);
  await world.advance(50);
  world.publish(bodies(3), 1, new Confirms());
  await world.advance(50);
  assert.deepEqual(one.sequences, [1, 2]);
  await world.advance(50);
  assert.equal(world.second.depth, 1);
});

test('the TTL counts from the time of storage across a restart and a changed messageTtl', async () => {
  const { world } = await start(10_000);
  await world.store('a');
  await world.advance(2000);
  world.date += 2000;
  await world.crash();
  const group = world.queue.groupSet.ensure('amqp', RULES);
  await world.settle();
  assert.equal(group.readyCount, 1);
  world.queues.configure([
    { code: 4001, name: 'queue 0', options: { ...world.queue.options, messageTtl: 4000 } },
    { code: 4002, name: 'queue 1', options: world.second.options },
  ]);
  await world.settle();
  assert.equal(group.readyCount, 1);
  await world.advance(3000);
  assert.equal(group.readyCount, 0);
  assert.equal(world.second.depth, 1);
});

test('caches the expiry time of the head of a long queue instead of rereading it from disk', async () => {
  const { world, group } = await start(60_000);
  const body = 'x'.repeat(1_000_000);
  for (let number = 1; number <= 12; number++) {
    world.publish([body], number, new Confirms());
    await world.settle();
  }
  await world.advance(1000);
  let reads = 0;
  const { read } = world.queue.chunks;
  world.queue.chunks.read = (...asked) => {
    reads++;
    return read.apply(world.queue.chunks, asked);
  };
  await world.store('more', 'and more');
  assert.equal(reads, 0, 'the expiry time of the head is cached');
  await world.advance(60_000);
  assert.equal(group.readyCount, 0);
  assert.equal(world.second.depth, 14);
});

/** Routes a queue's dead letters to the given targets, like an exchange. Returns the list of dead letter reasons. */
function route(queue: Queue, targets: () => readonly Queue[]): string[] {
  const reasons: string[] = [];
  queue.onDeadLetter = ({ bytes, at, reason }: DeadLetter, confirm) => {
    reasons.push(reason);
    const found = targets();
    if (found.length === 0) {
      confirm.assigned?.();
      confirm.stored(0, 1, 0);
      return;
    }
    const copy = bytes.slice(at, at + readU32(bytes, at));
    const shared = new SharedConfirm(found.length, 0, 1, confirm);
    for (const { publishBuffer } of found) publishBuffer.append(copy, 0, copy.length, 1, 0, shared);
  };
  return reasons;
}

test('onDeadLetter can route a dead letter to no queue or to several queues', async () => {
  const world = await MemoryQueueEngine.start({ ackTimeout: 0 });
  const { options } = world.queue;
  const third = world.queues.add({ code: 9000, name: 'third', options });
  let targets: Queue[] = [world.second, third];
  const reasons = route(world.queue, () => targets);
  const one = world.consume('amqp', 10);
  await world.store('a', 'b', 'c');
  one.member.reject([{ first: 1, last: 2 }]);
  await world.settle();
  assert.deepEqual([world.second.depth, third.depth, world.queue.depth], [2, 2, 1]);
  targets = [];
  one.member.reject([{ first: 3, last: 3 }]);
  await world.settle();
  assert.deepEqual([world.second.depth, third.depth, world.queue.depth], [2, 2, 0]);
  assert.deepEqual(reasons, ['rejected', 'rejected', 'rejected']);
});

test('after a crash, a routed dead letter is in either its source queue or its target queue', async () => {
  for (let wait = 0; wait < 30; wait++) {
    const world = await MemoryQueueEngine.start({ ackTimeout: 0 });
    world.disk.behaviour.flush = [3, 8];
    route(world.queue, () => [world.second]);
    const one = world.consume('amqp', 10);
    await world.advance(20);
    world.publish(bodies(5), 1, new Confirms());
    await world.advance(50);
    assert.equal(one.got.length, 5);
    one.member.reject([{ first: 1, last: 5 }]);
    await world.runtime.advance(wait);
    await world.crash();
    const left = world.consume('amqp', 10);
    await world.settle();
    assert.equal(left.got.length + world.second.depth, 5, `after ${wait} ms`);
  }
});

test('messages that have exceeded maxAge during a downtime are not delivered', async () => {
  const world = await MemoryQueueEngine.start({ maxAge: 3_600_000 });
  world.consume('g').member.leave(false);
  await world.store('old');
  await world.advance(1_800_000);
  await world.store('young');
  world.queue.stopTimers();
  await world.advance(2_000_000);
  await world.crash();
  const worker = world.consume('g');
  await world.advance(100);
  assert.deepEqual([worker.got.map(({ body }) => body), worker.lost.length], [['young'], 1]);
});

/** Restarts a queue whose 3,000 messages have exceeded both their TTL and `maxAge` during the downtime. */
async function afterBothDeadlines(messageTtl: number, maxAge: number, deadLetterOptions = {}) {
  const world = await MemoryQueueEngine.start({ messageTtl, maxAge, deadLetter: 4002 }, deadLetterOptions);
  world.consume('g').member.leave(false);
  world.publish(bodies(3000), 1, new Confirms());
  await world.advance(100);
  world.queue.stopTimers();
  for (const group of world.queue.allGroups()) group.close();
  await world.advance(messageTtl + maxAge);
  world.manualStart = true;
  await world.crash();
  world.queues.start();
  return { world, worker: world.consume('g') };
}

test('after a downtime, messages whose TTL ended before maxAge are dead-lettered', async () => {
  const { world, worker } = await afterBothDeadlines(4000, 12_000);
  await world.advance(3000);
  assert.deepEqual([worker.got.length, world.queue.depth, world.second.depth], [0, 0, 3000]);
});

for (const [maxAge, grace] of [
  [12_000, 8000],
  [3_600_000, 600_000],
] as const) {
  test(`a full dead letter queue postpones a maxAge of ${maxAge} ms by ${grace} ms after a start`, async () => {
    const { world, worker } = await afterBothDeadlines(4000, maxAge, { maxMessages: 10 });
    await world.advance(grace * 0.9);
    assert.equal(world.queue.depth, 2990);
    await world.advance(grace * 0.3);
    assert.deepEqual([worker.got.length, world.queue.depth, world.second.depth], [0, 0, 10]);
  });
}
