// What a queue remembers of its publishers: each message is stored once, and a commit costs what changed.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Confirms, MemoryQueueEngine } from '../../support/memory-queue-engine.js';

const PUBLISHERS = ['a', 'b', 'c'];
const REMEMBERED = 1024;

/** Each publisher has a message in every round, so that none of its messages continues the one before. */
async function publish(world: MemoryQueueEngine, from: number, rounds: number): Promise<Map<string, number>> {
  const sequences = new Map<string, number>();
  for (let number = from; number < from + rounds; number++) {
    for (const id of PUBLISHERS) {
      const confirms = new Confirms();
      world.publish([`${id}${number}`], number, confirms, id);
      await world.world.settle();
      await world.world.advance(2);
      sequences.set(`${id}${number}`, confirms.sequences.get(number)!);
    }
  }
  return sequences;
}

async function again(world: MemoryQueueEngine, id: string, number: number): Promise<Confirms> {
  const confirms = new Confirms();
  world.publish(['again'], number, confirms, id);
  await world.settle();
  return confirms;
}

const average = (sizes: readonly number[]) => sizes.reduce((sum, size) => sum + size, 0) / sizes.length;

test('what publishers have published before does not make their next message larger on disk (F85)', async () => {
  const world = await MemoryQueueEngine.start();
  const sizes = world.recordSizes();
  await publish(world, 1, 100);
  const early = average(sizes);
  await publish(world, 101, 600);
  const late = average(sizes.slice(-300));
  assert.ok(late < 2 * early, `${early} bytes at first, ${late} later`);
});

test('of each publisher the last 1024 ranges are remembered, through restarts and failed commits', async () => {
  const world = await MemoryQueueEngine.start();
  const sequences = await publish(world, 1, 700);
  await world.crash();
  for (const [key, sequence] of await publish(world, 701, 300)) sequences.set(key, sequence);
  // the records of these are lost with the commits
  for (let number = 1001; number <= 1130; number++) {
    if (number % 7 === 0) {
      world.disk.failCommits(1);
      assert.equal((await again(world, 'b', number)).refusals.get(number)?.code, 'STORE_FAILED');
      await world.advance(600);
    }
    for (const [key, sequence] of await publish(world, number, 1)) sequences.set(key, sequence);
  }
  await world.crash();
  const { last } = world.queue;
  for (const id of PUBLISHERS) {
    for (const number of [1, 1130 - REMEMBERED - 60]) {
      assert.equal((await again(world, id, number)).refusals.get(number)?.code, 'REQUEST_INVALID', `${id}${number}`);
    }
    for (let number = 1131 - REMEMBERED; number <= 1130; number += 3) {
      assert.equal((await again(world, id, number)).sequences.get(number), sequences.get(`${id}${number}`));
    }
  }
  assert.equal(world.queue.last, last, 'nothing is stored twice');
});

test('a publisher that is forgotten leaves no record behind', async () => {
  const world = await MemoryQueueEngine.start();
  await publish(world, 1, 100);
  const confirms = new Confirms();
  for (let count = 0; count < REMEMBERED; count++) world.publish(['x'], 1, confirms, `other ${count}`);
  await world.settle();
  world.disk.crash();
  const { records } = await world.disk.attach().open();
  const left = [...records.keys()].filter((key) => PUBLISHERS.some((id) => key.endsWith(`/${id}`)));
  assert.deepEqual(left, []);
});
