import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Confirms, MemoryQueueEngine } from '../../support/memory-queue-engine.js';

const BODY = 'x'.repeat(5000);

/** Stores 100 chunks, and acknowledges most of 20 of them: a small share of the queue, and no whole chunk. */
async function partlyConsumed(room: number, prepare = (_world: MemoryQueueEngine) => {}) {
  const world = await MemoryQueueEngine.start({ ackTimeout: 0 });
  for (let first = 1; first <= 1000; first += 10) {
    world.publish(Array(10).fill(BODY), first, new Confirms());
    await world.settle();
  }
  const stored = world.disk.usage().bytes;
  world.disk.behaviour.capacity = stored + room;
  prepare(world);
  const worker = world.consume('g', 1000);
  await world.advance(100);
  for (let first = 12; first <= 210; first += 10) void worker.ack(first, first + 8);
  let publishers = 0;
  const isAccepted = async () => {
    const confirms = new Confirms();
    world.publish([BODY], 1, confirms, `p${publishers++}`);
    await world.advance(100);
    return confirms.sequences.size === 1;
  };
  return { world, isAccepted, freed: () => stored - world.disk.usage().bytes };
}

test('a nearly full disk gets the space of scattered deletions before a publish is refused', async () => {
  const { world, isAccepted, freed } = await partlyConsumed(0);
  await world.advance(1500);
  assert.ok(freed() > 170 * BODY.length, `${freed()} bytes`);
  assert.ok(await isAccepted());
});

test('refused publishes get that space too if the free space does not show the limit', async () => {
  const { isAccepted } = await partlyConsumed(0, ({ queue }) => {
    queue.host.store!.usage = async () => ({ bytes: 0, free: 2 ** 40 });
  });
  let refused = 0;
  while (refused < 200 && !(await isAccepted())) refused++;
  assert.ok(refused > 0 && refused <= 25, `${refused} publishes were refused`);
});

test('a disk with plenty of space collects scattered deletions for longer', async () => {
  const { world, freed } = await partlyConsumed(2 ** 30);
  await world.advance(5000);
  assert.ok(freed() < BODY.length, `${freed()} bytes`);
  await world.advance(7000);
  assert.ok(freed() > 170 * BODY.length, `${freed()} bytes`);
});
