// Tests message expiry and delays when the system date is wrong or changes, or the machine reboots or is suspended.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog } from '@trunkline/proto/internal';
import { QueueTime } from '../../../../dispatcher/dist/queues/queue-time.js';
import { Confirms, MemoryQueueEngine } from '../../support/memory-queue-engine.js';

const HOUR = 3_600_000;

/** Starts a queue with one message that expires in an hour and one message that is due in an hour. */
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

/**
 * Restarts after `ms` of downtime, with the date off by `wrong` ms. A different `run` simulates a reboot. Returns the
 * bodies delivered afterwards.
 */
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
  test(`without a reboot, ignores a system date that is off by ${wrong / HOUR} h at startup`, async () => {
    const world = await start();
    assert.deepEqual(await restart(world, 10_000, wrong), ['short']);
    assert.deepEqual(await restart(world, 10_000, -wrong), ['short']);
    assert.deepEqual(await restart(world, HOUR), ['later']);
  });
}

test('after a reboot, measures the downtime by the system date', async () => {
  const world = await start();
  assert.deepEqual(await restart(world, HOUR / 2, 0, 'second'), ['short']);
  assert.deepEqual(await restart(world, HOUR, 0, 'third'), ['later']);
});

for (const [where, runOf] of [
  ['on one machine', () => 'first'],
  ['on different machines', (round: number) => `machine ${round}`],
  ['on a system without a boot ID', () => ''],
] as const) {
  test(`the queue clock keeps time over quick restarts ${where}`, () => {
    const began = 1_700_000_000_000;
    let now = 0;
    let record: Uint8Array | undefined;
    for (let round = 0; round < 50; round++) {
      const time = new QueueTime({
        clock: { now: () => now },
        date: () => began + now,
        // Linux reports the uptime in steps of 10 ms.
        uptime: () => ({ ms: now - (now % 10), run: runOf(round) }),
        log: silentLog,
      });
      if (record !== undefined) time.restore(record);
      assert.equal(time.now(), began + now, `round ${round}`);
      now += 7;
      record = time.takeRecord();
      now += 33 * round;
    }
  });
}

test('a message with a TTL is not overtaken at a machine whose date is slightly behind', async () => {
  const world = await start();
  await world.advance(900);
  world.publish(['expiring'], 3, new Confirms(), 'p', { ttlMs: HOUR });
  world.publish(['plain'], 4, new Confirms(), 'p');
  await world.settle();
  assert.deepEqual(await restart(world, 1000, -900, 'second'), ['short', 'expiring', 'plain']);
});

test('stores a date change on an idle dispatcher, so that the next reboot measures downtime correctly', async () => {
  const world = await start();
  // Simulate a machine without a hardware clock, which boots in 1970 and gets the correct date later.
  const right = world.date;
  world.date = 60_000;
  world.uptime = { ms: 30_000, run: 'second' };
  await world.crash();
  world.date = right + 60_000;
  await world.advance(20_000);
  assert.deepEqual(await restart(world, 120_000, 0, 'third'), ['short']);
});

test('logs a warning when a system date that was ahead at boot is corrected', async () => {
  const world = await start();
  const said: string[] = [];
  await restart(world, 60_000, HOUR / 2, 'second');
  world.onLog = (text) => void said.push(text);
  await world.advance(20_000);
  assert.deepEqual(said, []);
  world.date -= HOUR / 2;
  await world.advance(20_000);
  assert.deepEqual(said, ['the system date was ahead at startup, so the age of older messages is overestimated']);
});

test('a system suspend counts towards delays but not towards the acknowledgement timeout', async () => {
  const world = await start();
  const one = world.consume('g');
  await world.settle();
  assert.deepEqual(one.sequences, [1]);
  // The monotonic clock does not advance during a suspend.
  world.uptime = { run: 'first', ms: world.uptime!.ms + world.runtime.clock.now() + 2 * HOUR };
  world.date += 2 * HOUR;
  await world.advance(15_000);
  assert.deepEqual(one.sequences, [1, 2]);
  assert.equal(await Promise.all([one.ack(1, 2), world.settle()]).then(([failed]) => failed), 0);
});

for (const option of ['maxAge', 'messageTtl'] as const) {
  test(`a ${option} of a year keeps a message for a year, across restarts`, async () => {
    const DAY = 24 * HOUR;
    const world = await MemoryQueueEngine.start({ [option]: 365 * DAY });
    world.uptime = { ms: 5000, run: 'first' };
    await world.crash();
    world.publish(['old'], 1, new Confirms(), 'p');
    await world.advance(120_000);
    assert.deepEqual(await restart(world, 364 * DAY), ['old']);
    await world.advance(120_000);
    assert.deepEqual(await restart(world, 0), ['old']);
    await restart(world, DAY);
    await world.advance(120_000);
    assert.deepEqual(await restart(world, 0), []);
  });
}
