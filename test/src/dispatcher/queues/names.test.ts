import assert from 'node:assert/strict';
import { test } from 'node:test';
import { AMQP_FORM, type QueueOptions, queueDefaults, SharedConfirm } from '@trunkline/dispatcher/internal';
import { encodeMessage, OFFSET, Type } from '@trunkline/proto/internal';
import { CODE, Confirms, MemoryQueueEngine } from '../../support/memory-queue-engine.js';

const DISK: QueueOptions = { ...queueDefaults, ackTimeout: 0, maxBytes: 0 };
const MEMORY: QueueOptions = { ...DISK, storage: 'memory' };

/** Returns the declaration of a queue with an AMQP name. */
function declared(code: number, name: string, options = DISK, vhost = '/') {
  return { code, name, options, amqp: { vhost, name } };
}

test('finds a queue by code and by AMQP name, also after a crash', async () => {
  const world = await MemoryQueueEngine.start();
  const { queues } = world;
  const orders = queues.add(declared(9000, 'orders'));
  const other = queues.add(declared(9001, 'orders', DISK, 'test'));
  assert.equal(queues.named('/', 'orders')?.queue, orders);
  assert.equal(queues.named('test', 'orders')?.queue, other);
  assert.equal(queues.named('test', 'none'), undefined);
  assert.throws(
    () => queues.add(declared(9002, 'orders')),
    /queue 9002 cannot be named "orders" .*: queue 9000 has that name/,
  );
  assert.throws(() => queues.add(declared(9000, 'again')), /queue 9000 is declared by an AMQP client/);
  await assert.rejects(queues.declare({ code: 9000, name: 'mine', options: DISK }), /by an AMQP client/);
  await Promise.all([queues.committer.flushed(), world.settle()]);
  await world.crash();
  assert.equal(world.queues.named('/', 'orders')?.declaration.code, 9000);
  assert.equal(world.queues.entry(9000)?.declaration.by, 'amqp');
  assert.ok(world.queues.remove(9000, 'deleted'));
  assert.equal(world.queues.named('/', 'orders'), undefined);
  await world.settle();
  await world.crash();
  assert.equal(world.queues.find(9000), undefined);
  assert.equal(world.queues.named('test', 'orders')?.declaration.code, 9001);
});

test('declaring and deleting in-memory AMQP queues writes nothing to the store', async () => {
  const world = await MemoryQueueEngine.start();
  const sizes = world.recordSizes();
  for (let code = 9000; code < 9100; code++) {
    world.queues.add(declared(code, `reply ${code}`, MEMORY));
    await world.settle();
    if (code % 2 === 0) world.queues.remove(code, 'deleted');
  }
  await world.settle();
  assert.deepEqual(sizes, []);
  await world.crash();
  assert.equal(world.queues.find(9001), undefined);
});

test('freeCode returns unused codes and does not immediately reuse a released code', async () => {
  const { queues } = await MemoryQueueEngine.start();
  const take = () => {
    const code = queues.freeCode(9000, 9003);
    if (code !== undefined) queues.add(declared(code, String(code), MEMORY));
    return code;
  };
  assert.deepEqual([take(), take()], [9000, 9001]);
  queues.remove(9000, 'deleted');
  assert.deepEqual([take(), take(), take(), take()], [9002, 9003, 9000, undefined]);
  queues.remove(9002, 'deleted');
  assert.equal(take(), 9002);
});

test('records of other modules are committed together with the queue, and takeRecords returns them once', async () => {
  const world = await MemoryQueueEngine.start();
  const commits: string[][] = [];
  const store = world.queues.store!;
  const { commit } = store;
  store.commit = (changes) => {
    commits.push([...changes.put.keys()]);
    return commit.call(store, changes);
  };
  const { id } = world.queues.add(declared(9000, 'orders'));
  world.queues.committer.record('amqp/binding/7', new Uint8Array([1, 2]));
  await world.settle();
  assert.deepEqual(
    commits.map((keys) => keys.sort()),
    [['amqp/binding/7', `queue/${id}`]],
  );
  await world.crash();
  assert.deepEqual([...world.queues.takeRecords('amqp/')], [['amqp/binding/7', new Uint8Array([1, 2])]]);
  assert.deepEqual([...world.queues.takeRecords('amqp/')], []);
  world.queues.committer.record('amqp/binding/7', null);
  await world.settle();
  await world.crash();
  assert.deepEqual([...world.queues.takeRecords('')], []);
});

test('notifies the listener when a queue is declared, removed or renamed', async () => {
  const world = await MemoryQueueEngine.start({}, {});
  const { queues } = world;
  const notices: string[] = [];
  const note = (what: string) => (entry: { declaration: { code: number; amqp?: { name: string } | undefined } }) =>
    void notices.push(`${what} ${entry.declaration.code} ${entry.declaration.amqp?.name ?? ''}`.trim());
  queues.listener = { declared: note('declared'), removed: note('removed') };
  queues.add(declared(9000, 'a', MEMORY));
  await Promise.all([queues.declare({ code: 77, name: 'seven', options: DISK }), world.settle()]);
  queues.configure([{ code: 4001, name: 'queue 0', options: queueDefaults, amqp: { vhost: '/', name: 'first' } }]);
  queues.remove(9000, 'deleted');
  await Promise.all([queues.delete(77), world.settle()]);
  assert.deepEqual(notices, [
    'declared 9000 a',
    'declared 77',
    'removed 4002',
    'removed 4001',
    'declared 4001 first',
    'removed 9000 a',
    'removed 77',
  ]);
});

test('append stores messages without deduplication and preserves the AMQP format flag', async () => {
  const world = await MemoryQueueEngine.start();
  const bodies = ['a', 'b', 'c'].map((body) =>
    encodeMessage({ type: Type.PUBLISH, code: 4001, flags: AMQP_FORM }, body),
  );
  const buffer = new Uint8Array(Buffer.concat(bodies));
  const confirms = new Confirms();
  world.queue.publishBuffer.append(buffer, 0, buffer.length, 3, 5, confirms);
  world.queue.publishBuffer.append(buffer, 0, buffer.length, 3, 5, confirms);
  assert.equal(world.queue.publishBuffer.count, 6);
  await world.settle();
  assert.equal(world.queue.publishBuffer.count, 0);
  assert.deepEqual(
    [...confirms.sequences],
    [
      [5, 4],
      [6, 5],
      [7, 6],
    ],
  );
  const chunk = (await world.queue.chunks.load(1))!;
  assert.equal(chunk.bytes[OFFSET.flags], AMQP_FORM);
  const external = new Uint8Array(bodies[0]!);
  const { publishBuffer } = world.second;
  publishBuffer.publish(publishBuffer.publisher('p'), external, 0, external.length, 1, 1, confirms);
  await world.settle();
  assert.equal(
    (await world.second.chunks.load(1))!.bytes[OFFSET.flags],
    0,
    'a publisher cannot set the AMQP format flag',
  );
});

test('SharedConfirm confirms each message once, after all queues have answered', () => {
  const confirms = new Confirms();
  const calls: string[] = [];
  const shared = new SharedConfirm(3, 10, 4, {
    assigned: () => void calls.push('assigned'),
    stored: (number, count, sequence) => {
      calls.push(`stored ${number} ${count}`);
      confirms.stored(number, count, sequence);
    },
    refused: (number, count, reason) => {
      calls.push(`refused ${number} ${count}`);
      confirms.refused(number, count, reason);
    },
  });
  const full = { code: 'QUEUE_FULL', message: 'full', retryable: true } as const;
  shared.assigned();
  shared.assigned();
  assert.deepEqual(calls, []);
  shared.assigned();
  shared.stored(10, 4);
  shared.stored(10, 2);
  shared.refused(12, 1, full);
  shared.stored(13, 1);
  assert.deepEqual(calls, ['assigned']);
  shared.stored(10, 4);
  assert.deepEqual(calls, ['assigned', 'stored 10 1', 'stored 11 1', 'refused 12 1', 'stored 13 1']);
  const whole = new SharedConfirm(2, 1, 5, confirms);
  whole.refused(1, 5, full);
  assert.equal(confirms.refusals.size, 1);
  whole.stored(1, 5);
  assert.equal(confirms.refusals.size, 6);
});

test('deleting a queue deletes the records of its groups', async () => {
  const world = await MemoryQueueEngine.start();
  const groupRecords = () => [...world.disk.image.records.keys()].filter((key) => key.includes('workers'));
  world.consume('workers');
  await world.store('job');
  assert.notDeepEqual(groupRecords(), []);
  world.queues.configure([]);
  await Promise.all([world.queues.delete(CODE), world.settle()]);
  await world.settle();
  assert.deepEqual(groupRecords(), []);
});
