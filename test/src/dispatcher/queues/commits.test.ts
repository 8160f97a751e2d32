import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Damage, Store, StoreContents } from '@trunkline/dispatcher/internal/stores';
import { encodeMessage, Type } from '@trunkline/proto/internal';
import { decodeGroup, encodeGroup } from '../../../../dispatcher/dist/queues/groups/group-record.js';
import { MessageStates } from '../../../../dispatcher/dist/queues/groups/message-states.js';
import { PublishedRanges } from '../../../../dispatcher/dist/queues/publish/published-ranges.js';
import { Confirms, MemoryQueueEngine } from '../../support/memory-queue-engine.js';

/** Simulates a crash and returns the store contents that the next process would load. */
async function contents(world: MemoryQueueEngine): Promise<StoreContents> {
  world.queues.committer.close();
  for (const { queue } of world.queues.all()) queue.stopTimers();
  world.disk.crash();
  return world.disk.attach().open();
}

/** Restarts the queue engine with store contents modified by `change`. */
async function reopen(world: MemoryQueueEngine, change: (found: StoreContents) => StoreContents): Promise<void> {
  world.queues.committer.close();
  for (const { queue } of world.queues.all()) queue.stopTimers();
  world.disk.crash();
  const store: Store = world.disk.attach();
  const { open } = store;
  store.open = async () => change(await open.call(store));
  await world.open(store);
}

/** Restarts the queue engine with the queue reported as damaged from its first message up to `last`. */
async function damaged(world: MemoryQueueEngine, last: number): Promise<void> {
  const damage: Damage = { queue: 1, first: 1, last, message: 'it cannot be read' };
  await reopen(world, (found) => ({
    ...found,
    queues: found.queues.filter(({ queue }) => queue !== 1),
    damages: [damage],
  }));
}

test('rewrites the newest version of a record after several commits fail together', async () => {
  const world = await MemoryQueueEngine.start();
  const { options } = world.queues.entry(4001)!.declaration;
  await Promise.all([world.queues.declare({ code: 77, name: 'seven', options }), world.settle()]);
  world.disk.behaviour.flush = [20, 20];
  const changed = world.queues.declare({ code: 77, name: 'changed', options });
  await world.runtime.settle();
  const deleted = world.queues.delete(77);
  await world.runtime.settle();
  world.disk.failCommits(1);
  const outcomes = Promise.allSettled([changed, deleted]);
  await world.advance(50);
  assert.deepEqual(
    (await outcomes).map(({ status }) => status),
    ['rejected', 'rejected'],
  );
  world.disk.behaviour.flush = [0, 2];
  await world.advance(1000);
  await world.crash();
  assert.equal(world.queues.entry(77), undefined);
});

test('deleting a queue while its messages are being committed leaves no record behind', async () => {
  const world = await MemoryQueueEngine.start();
  const { options } = world.queues.entry(4001)!.declaration;
  await Promise.all([world.queues.declare({ code: 77, name: 'seven', options }), world.settle()]);
  const { publishBuffer, id } = world.queues.find(77)!;
  world.disk.behaviour.flush = [20, 20];
  const confirms = new Confirms();
  const bytes = encodeMessage({ type: Type.PUBLISH, code: 77 }, 'a', {});
  publishBuffer.publish(publishBuffer.publisher('p'), bytes, 0, bytes.length, 1, 1, confirms);
  await world.runtime.settle();
  const deleted = world.queues.delete(77).catch(() => undefined);
  world.disk.failCommits(1);
  await world.advance(50);
  await deleted;
  world.disk.behaviour.flush = [0, 2];
  await world.advance(1000);
  const { records } = await contents(world);
  assert.deepEqual(
    [...records.keys()].filter((key) => key.includes(`/${id}`)),
    [],
  );
});

test('stores a message published in the same event-loop iteration as the purge of a damaged queue', async () => {
  const world = await MemoryQueueEngine.start();
  await world.store('a', 'b', 'c');
  await damaged(world, 3);
  const confirms = new Confirms();
  world.queue.purge();
  world.publish(['d'], 1, confirms, 'other');
  await world.settle();
  await world.advance(1000);
  assert.deepEqual([...confirms.sequences.values()], [4]);
  await world.crash();
  const one = world.consume('g');
  await world.settle();
  assert.deepEqual(
    one.got.map(({ sequence, body }) => `${sequence}:${body}`),
    ['4:d'],
  );
});

test('a purged queue continues its sequence numbers after a crash at any moment', async () => {
  for (let ms = 0; ms < 60; ms += 10) {
    const world = await MemoryQueueEngine.start();
    await world.store('a', 'b', 'c');
    await damaged(world, 3);
    world.disk.behaviour.flush = [20, 20];
    // Fill the commit with a large message for a queue that is processed first.
    const { publishBuffer } = world.second;
    const large = encodeMessage({ type: Type.PUBLISH, code: 4002 }, 'x'.repeat(1_100_000), {});
    publishBuffer.publish(publishBuffer.publisher('p'), large, 0, large.length, 1, 1, new Confirms());
    world.queue.purge();
    await world.runtime.advance(ms);
    await world.crash();
    world.disk.behaviour.flush = [0, 2];
    assert.deepEqual([...(await world.store('d')).sequences.values()], [4], `killed after ${ms} ms`);
  }
});

test('a damaged queue with an unknown end continues after the highest sequence number in its records', async () => {
  const world = await MemoryQueueEngine.start();
  const one = world.consume('g', 10);
  await world.store('a', 'b', 'c');
  await Promise.all([one.ack(1), world.settle()]);
  await damaged(world, Number.MAX_SAFE_INTEGER);
  assert.equal(world.queue.last, 3);
  assert.equal(world.queue.depth, 3 - world.queue.floor);
  world.queue.purge();
  await world.settle();
  const next = world.consume('g', 10);
  const confirms = await world.store('d');
  assert.deepEqual([...confirms.sequences.values()], [4]);
  assert.deepEqual(next.sequences, [4]);
});

test('logs a persistent store failure once, and logs the recovery', async () => {
  const world = await MemoryQueueEngine.start();
  const said: string[] = [];
  world.onLog = (text) => void said.push(text);
  world.disk.failCommits(20);
  for (let round = 0; round < 8; round++) {
    await world.store('x');
    await world.advance(1000);
  }
  world.disk.failCommits(0);
  await world.advance(1000);
  assert.equal((await world.store('y')).refusals.size, 0);
  assert.deepEqual(said, ['failed to write to the store', 'the store accepts writes again']);
});

test('group and publisher state for a lost queue tail does not apply to new messages', async () => {
  const world = await MemoryQueueEngine.start();
  const one = world.consume('g', 10);
  await world.store('a', 'b', 'c');
  await Promise.all([one.ack(1), world.settle()]);
  await reopen(world, (found) => {
    const records = new Map(found.records);
    const head = decodeGroup(records.get('group/1/g')!);
    // Pretend that messages 4 to 9 existed, with 5 and 6 settled, 7 redelivered often and 8 delayed.
    const states = new MessageStates(head.position);
    for (const [sequence, count] of [
      [2, 2],
      [7, 5],
    ] as const) {
      states.setCount(sequence, count);
    }
    states.settle(5, 6);
    states.delay(8, Number.MAX_SAFE_INTEGER / 2, false);
    for (const [page, record] of states.takeChanges()) records.set(`page/1/${page}/g`, record!);
    records.set('group/1/g', encodeGroup({ ...head, next: 9, reserved: 9 }));
    const published = new PublishedRanges();
    published.add(1, 6, 4);
    for (const id of ['p', 'q']) records.set(`publisher/1/${id}`, published.takeChanges().newer);
    return { ...found, records };
  });
  assert.match(world.queues.damages[0]!.message, /had read message 8, but the queue ends at 3/);
  const next = world.consume('g', 20);
  await world.settle();
  const again = new Confirms();
  world.publish(['d', 'e', 'f', 'g', 'h', 'i'], 1, again, 'p');
  await world.settle();
  assert.deepEqual([...again.sequences.values()], [4, 5, 6, 7, 8, 9]);
  assert.deepEqual(
    next.got.map(({ sequence, body, count }) => `${sequence}:${body}:${count}`),
    ['2:b:4', '3:c:2', '4:d:1', '5:e:1', '6:f:1', '7:g:1', '8:h:1', '9:i:1'],
  );
  await world.crash();
  const other = new Confirms();
  world.publish(['j', 'k'], 1, other, 'q');
  await world.settle();
  assert.deepEqual([...other.sequences.values()], [10, 11], 'the old state does not return after another restart');
});

test('a group whose position is past the end of its queue receives the next published message', async () => {
  const world = await MemoryQueueEngine.start();
  world.consume('g', 10);
  await world.store('a', 'b', 'c');
  await reopen(world, (found) => {
    const records = new Map(found.records);
    const head = decodeGroup(records.get('group/1/g')!);
    records.set('group/1/g', encodeGroup({ ...head, position: 50, next: 51, reserved: 60, begun: [] }));
    return { ...found, records };
  });
  const next = world.consume('g', 10);
  await world.store('d');
  assert.deepEqual(next.sequences, [4]);
});

test('messages in in-flight commits count against maxBytes', async () => {
  const world = await MemoryQueueEngine.start({ maxBytes: 3000 });
  world.disk.behaviour.flush = [20, 20];
  const confirms = new Confirms();
  for (let number = 1; number <= 6; number++) {
    world.publish(['x'.repeat(900)], number, confirms);
    await world.runtime.settle();
  }
  await world.advance(200);
  assert.equal(confirms.sequences.size, 3);
  assert.equal(confirms.refusals.size, 3);
  assert.ok(world.queue.bytes <= 3000);
});

test("a removed message no longer counts in a group's backlog", async () => {
  const world = await MemoryQueueEngine.start();
  const one = world.consume('g', 1);
  await world.store('a', 'b', 'c', 'd');
  const group = world.queue.groups.get('g')!;
  assert.equal(group.waitingCount, 3);
  world.queue.remove(3);
  assert.equal(group.waitingCount, 2);
  await Promise.all([one.ack(1), world.settle()]);
  assert.equal(group.waitingCount, 1);
});

test('messages removed under an earlier store format stay removed', async () => {
  const world = await MemoryQueueEngine.start();
  await world.store('a', 'b', 'c', 'd', 'e', 'f');
  await reopen(world, (found) => {
    const records = new Map(found.records);
    const queue = JSON.parse(new TextDecoder().decode(records.get('queue/1')));
    const removed = [
      { first: 2, last: 3 },
      { first: 5, last: 5 },
    ];
    records.set('queue/1', new TextEncoder().encode(JSON.stringify({ ...queue, removed })));
    return { ...found, records };
  });
  const one = world.consume('one');
  await world.settle();
  assert.deepEqual(one.sequences, [1, 4, 6]);
  // The next change rewrites the record in the current format.
  world.queue.remove(4);
  await world.settle();
  await world.crash();
  const other = world.consume('other');
  await world.settle();
  assert.deepEqual(other.sequences, [1, 6]);
  assert.equal(world.queue.depth, 2);
});

test('automatic acknowledgements need no commit of their own while publishes keep arriving', async () => {
  const world = await MemoryQueueEngine.start();
  const { member } = world.consume('g', 10);
  await world.advance(100);
  const { committer } = world.queues;
  const before = committer.commits;
  for (let sequence = 1; sequence <= 20; sequence++) {
    world.publish(['job'], sequence, new Confirms());
    await world.runtime.settle();
    await world.runtime.advance(5);
    assert.deepEqual(member.ackSoon([{ first: sequence, last: sequence }]), []);
    await world.runtime.advance(15);
  }
  assert.equal(committer.commits - before, 20);
  await world.runtime.advance(36);
  assert.equal(committer.commits - before, 21, 'the last one waits no longer than 50 ms');
});
