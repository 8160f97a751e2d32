// By which time messages expire and become due when the system's date is wrong, is set, or the machine was off or slept.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Confirms, MemoryQueueEngine } from '../../support/memory-queue-engine.js';

const HOUR = 3_600_000;

/** A message that lives for an hour, and one that is due in an hour. */
async function start(run = 'first'): Promise<MemoryQueueEngine> {
  const world = new MemoryQueueEngine();
  world.uptime = { ms: 5000, run };
  world.declarations = (await MemoryQueueEngine.start({ maxAge: 3 * HOUR })).declarations;
  await world.open();
  world.publish(['short'], 1, new Confirms(), 'p', { ttlMs: HOUR });
  world.publish(['later'], 2, new Confirms(), 'p', { delayMs: HOUR });
  await world.settle();
  return world;
}

/** The dispatcher is off for `ms`; the date is off by `wrong`, and the machine was started again if `run` says so. */
async function restart(world: MemoryQueueEngine, ms: number, wrong = 0, run = world.uptime!.run): Promise<string[]> {
  world.date += ms + wrong;
  world.uptime = run === world.uptime!.run ? { ms: world.uptime!.ms + ms, run } : { ms: 30_000, run };
  await world.crash();
  const one = world.consume('g');
  await world.settle();
  one.member.leave();
  return one.got.map(({ body }) => body);
}

for (const wrong of [5 * HOUR, -5 * HOUR]) {
  test(`while the machine runs a date that is wrong by ${wrong / HOUR} h at the start counts for nothing (F56)`, async () => {
    const world = await start();
    assert.deepEqual(await restart(world, 10_000, wrong), ['short']);
    assert.deepEqual(await restart(world, 10_000, -wrong), ['short']);
    assert.deepEqual(await restart(world, HOUR), ['later']);
  });
}

test('how long a machine was off is told by the date (F56)', async () => {
  const world = await start();
  assert.deepEqual(await restart(world, HOUR / 2, 0, 'second'), ['short']);
  assert.deepEqual(await restart(world, HOUR, 0, 'third'), ['later']);
});

test('a date that is set while nothing happens is known after the next start of the machine (F56)', async () => {
  const world = await start();
  // no clock with a battery: each start is in 1970, and the date is set a little later
  const right = world.date;
  world.date = 60_000;
  world.uptime = { ms: 30_000, run: 'second' };
  await world.crash();
  world.date = right + 60_000;
  await world.advance(20_000);
  assert.deepEqual(await restart(world, 120_000, 0, 'third'), ['short']);
});

test('a date that was ahead when the machine started is told when it is set right (F56)', async () => {
  const world = await start();
  const said: string[] = [];
  await restart(world, 60_000, HOUR / 2, 'second');
  world.say = (text) => void said.push(text);
  await world.advance(20_000);
  assert.deepEqual(said, []);
  world.date -= HOUR / 2;
  await world.advance(20_000);
  assert.deepEqual(said, ['the system date was ahead at startup, so the age of older messages is overestimated']);
});

test('the time in which the machine slept counts for delays, and not for what is with a consumer (F56)', async () => {
  const world = await start();
  const one = world.consume('g');
  await world.settle();
  assert.deepEqual(one.sequences, [1]);
  // the clock stands still meanwhile
  world.uptime = { run: 'first', ms: world.uptime!.ms + world.world.clock.now() + 2 * HOUR };
  world.date += 2 * HOUR;
  await world.advance(15_000);
  assert.deepEqual(one.sequences, [1, 2]);
  assert.equal(await Promise.all([one.ack(1, 2), world.settle()]).then(([failed]) => failed), 0);
});
