import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MemoryQueueEngine, type TestConsumer } from '../../support/memory-queue-engine.js';

const ACK_TIMEOUT = 60_000;

/** The state of a consumer with four handlers and a window of eight messages. */
interface State {
  readonly holds?: number;
  readonly rejections?: number;
  readonly hasTimedOut?: boolean;
  readonly isBlocked?: boolean;
  readonly priority?: number;
}

interface Case {
  readonly a: State;
  readonly b: State;
  readonly chosen: 'a' | 'b' | 'none';
  /** Earlier failures of the job, which has three attempts. */
  readonly failures?: number;
  readonly after?: number;
  readonly deal?: 'turns';
}

const [REJECTED, FAILING, FULL] = [{ rejections: 1 }, { rejections: 3 }, { holds: 8 }];
const cases: Record<string, Case> = {
  'room comes before load': { a: { isBlocked: true }, b: { holds: 7 }, chosen: 'b' },
  'room comes before priority': { deal: 'turns', a: { ...FULL, priority: 1 }, b: {}, chosen: 'b' },
  'round-robin ignores health and load': {
    deal: 'turns',
    a: { ...FAILING, holds: 7, priority: 1 },
    b: {},
    chosen: 'a',
  },
  'a failing consumer rests beside a healthier one': { a: FAILING, b: FULL, chosen: 'none' },
  'a failing consumer gets a trial after its rest': { a: FAILING, b: FULL, after: 5000, chosen: 'a' },
  'equally failing consumers do not rest': { a: FAILING, b: { ...FAILING, holds: 1 }, chosen: 'a' },
  'a retry prefers a healthy consumer with a free handler': { failures: 1, a: REJECTED, b: { holds: 3 }, chosen: 'b' },
  'a retry then prefers any free handler': { failures: 1, a: REJECTED, b: { holds: 4 }, chosen: 'a' },
  'a last attempt prefers health to a free handler': { failures: 2, a: REJECTED, b: { holds: 4 }, chosen: 'b' },
  'a last attempt waits for a healthy consumer': { failures: 2, a: REJECTED, b: FULL, chosen: 'none' },
  'timed-out handlers come after any load': { a: { hasTimedOut: true }, b: { holds: 7 }, chosen: 'b' },
  'timed-out handlers get nothing': { a: { hasTimedOut: true }, b: FULL, chosen: 'none' },
  'a new job ignores a single rejection': { a: REJECTED, b: { holds: 1 }, chosen: 'a' },
  'the lowest load decides the rest': { a: { holds: 2 }, b: { holds: 1 }, chosen: 'b' },
};

async function choose({ failures = 0, after = 0, deal, ...states }: Case, order: readonly ('a' | 'b')[]) {
  const world = await MemoryQueueEngine.start({ storage: 'memory', ackTimeout: ACK_TIMEOUT, maxDeliveries: 3 });
  world.queue.groupSet.ensure('g', { deal: deal ?? 'share' });
  /** Lets a temporary consumer settle the ready jobs. */
  const settleElsewhere = async (how: 'ack' | 'nack') => {
    const other = world.consume('g');
    await world.settle();
    other.ready = false;
    for (const sequence of other.sequences) void other[how](sequence);
    other.member.leave(false);
  };
  const give = async (consumer: TestConsumer, count: number) => {
    consumer.ready = true;
    if (count > 0) await world.store(...Array<string>(count).fill('earlier'));
    consumer.ready = false;
    assert.equal(consumer.got.length, count);
    return consumer.take();
  };
  const consumers = order.map((name) => {
    const consumer = world.consume('g', 8, { concurrency: 4, priority: states[name].priority ?? 0 });
    consumer.ready = false;
    return { name, consumer, ...states[name] };
  });
  for (const { consumer } of consumers.filter(({ hasTimedOut }) => hasTimedOut)) {
    await give(consumer, 4);
    await world.advance(ACK_TIMEOUT + 1000);
    await settleElsewhere('ack');
  }
  for (const { consumer, holds = 0 } of consumers) await give(consumer, holds);
  await world.store('job');
  for (let count = 0; count < failures; count++) await settleElsewhere('nack');
  for (const { consumer, rejections, isBlocked } of consumers) {
    if (rejections !== undefined) consumer.member.health.failed(rejections, world.runtime.clock.now());
    consumer.ready = !isBlocked;
  }
  consumers[0]!.consumer.member.wake();
  await world.advance(after);
  return consumers.find(({ consumer }) => consumer.got.length > 0)?.name ?? 'none';
}

for (const [rule, given] of Object.entries(cases)) {
  test(`choosing a consumer: ${rule}`, async () => {
    assert.deepEqual([await choose(given, ['a', 'b']), await choose(given, ['b', 'a'])], [given.chosen, given.chosen]);
  });
}
