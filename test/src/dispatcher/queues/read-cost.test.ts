// Counts the rows and bytes that each way of leaving a queue, or of returning to it, reads from the store.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { QueueOptions } from '@trunkline/dispatcher/internal';
import { redrive } from '../../../../dispatcher/dist/queues/redrive/redrive.js';
import type { Got, TestConsumer } from '../../support/memory-queue-engine.js';
import { BODY_BYTES, CountedBacklog, scatter } from './counted-backlog.js';

const SIZE = 300;
const BATCH = 100;
const DEAD = { deadLetter: 4002 };
const AMQP = { deal: 'turns', expireHead: true } as const;

interface Workload {
  options?(size: number): Partial<QueueOptions>;
  /** Limit on the bytes read per message, in messages. A message that is read alone brings the rest of its row. */
  readonly maxBytes?: number;
  run(backlog: CountedBacklog): Promise<unknown>;
}

const single = (sequence: number) => [{ first: sequence, last: sequence }];

/** Drains a backlog. The consumer acknowledges a message unless `fails` says so, and then calls `fail`. */
const failing =
  (fails: (got: Got) => boolean, fail: (consumer: TestConsumer, sequence: number, delay: number) => unknown) =>
  async (backlog: CountedBacklog) => {
    await backlog.fill();
    backlog.work((got, consumer) =>
      fails(got) ? fail(consumer, got.sequence, scatter(got.sequence)) : consumer.ack(got.sequence),
    );
    await backlog.drained();
  };
const oneInTwenty = ({ sequence }: Got) => sequence % 20 === 0;
const onceInTwenty = (got: Got) => oneInTwenty(got) && got.count === 1;
const retryLater = (consumer: TestConsumer, sequence: number, delay: number) =>
  consumer.nack(sequence, sequence, delay);

const consumed =
  (terms: Parameters<CountedBacklog['work']>[1] = {}) =>
  async (backlog: CountedBacklog) => {
    await backlog.fill();
    backlog.work(undefined, terms);
    await backlog.drained();
  };

const expiring = (rules?: object) => async (backlog: CountedBacklog) => {
  if (rules !== undefined) backlog.world.queue.groupSet.ensure('g', rules);
  await backlog.fill();
  await backlog.drained();
};

/** Fills a queue to its limit, and then replaces all messages one by one. */
const overflowing = (rules?: (size: number) => object) => async (backlog: CountedBacklog) => {
  const { world, size } = backlog;
  if (rules !== undefined) world.queue.groupSet.ensure('g', { ...AMQP, ...rules(size) });
  await backlog.fill();
  await backlog.fill(undefined, 1);
  await backlog.until(() => world.queue.floor >= size);
};

/** Delivers all messages to a consumer that settles none, and drains the queue after they have returned. */
const returning =
  (giveBack: (backlog: CountedBacklog, holder: TestConsumer) => unknown) => async (backlog: CountedBacklog) => {
    await backlog.fill();
    const holder = backlog.world.consume('g', backlog.size);
    await backlog.until(() => holder.got.length === backlog.size);
    holder.ready = false;
    await backlog.world.advance(100);
    await giveBack(backlog, holder);
    backlog.work();
    await backlog.drained();
  };

async function delayed(backlog: CountedBacklog): Promise<void> {
  await backlog.fill((sequence) => ({ delayMs: 2 * backlog.size + scatter(sequence) }));
  backlog.work();
  await backlog.drained();
}

const workloads: Record<string, Workload> = {
  'an acknowledged message': { run: consumed() },
  "a message that the group's filter skips": { run: consumed({ filter: 'y' }) },
  'a message that outlasts retain': { options: (size) => ({ retain: 8 * size }), run: consumed() },
  'a single fetch': {
    async run(backlog) {
      await backlog.fill();
      const { member } = backlog.work(undefined, { window: 0 });
      await backlog.until(() => {
        for (let count = 0; count < 10; count++) member.takeOne(() => {});
        return backlog.world.queue.depth === 0;
      });
    },
  },
  'a message for the selector of another consumer': {
    async run(backlog) {
      await backlog.fill();
      for (const letter of 'yx') backlog.work(undefined, { selector: backlog.world.queue.host.compile(letter) });
      await backlog.drained();
    },
  },
  'an immediate retry': { run: failing(onceInTwenty, (consumer, sequence) => consumer.nack(sequence)) },
  'a waiting retry': { options: () => ({ ...DEAD, maxDeliveries: 5 }), run: failing(oneInTwenty, retryLater) },
  'a retry after an outage': { maxBytes: 12, run: failing(({ count }) => count === 1, retryLater) },
  'a message beside one that always returns': {
    run: (backlog) =>
      failing(
        ({ sequence }) => sequence === 1 && backlog.world.queue.depth > 1,
        (consumer) => consumer.nack(1),
      )(backlog),
  },
  'a timed-out message': { options: () => ({ ackTimeout: 200 }), run: failing(onceInTwenty, () => {}) },
  'a rejected message': {
    options: () => DEAD,
    run: failing(oneInTwenty, ({ member }, sequence) => member.reject(single(sequence))),
  },
  'a mass rejection': {
    options: () => DEAD,
    run: returning(({ size }, { member }) => member.reject([{ first: 1, last: size }])),
  },
  'a message of a lost consumer': { run: returning((_, { member }) => member.leave()) },
  'a message that an operator redelivers': { run: returning((_, { member }) => member.group.redeliver()) },
  'a message in flight during a crash': { run: returning((backlog) => backlog.crash()) },
  'a randomly delayed message': { maxBytes: 12, run: delayed },
  'a randomly delayed message with retain': { maxBytes: 12, options: () => ({ retain: 70_000 }), run: delayed },
  'a message of a wait queue': { options: (size) => ({ ...DEAD, messageTtl: 3 * size }), run: expiring(AMQP) },
  'a message of a wait queue with its own TTL': {
    options: () => DEAD,
    async run(backlog) {
      backlog.world.queue.groupSet.ensure('g', AMQP);
      await backlog.fill((sequence) => ({ ttlMs: 3 * backlog.size + 2 * ((sequence - 1) % backlog.batch) }));
      await backlog.drained();
    },
  },
  'a message that expires while its group is offline': {
    options: (size) => ({ ...DEAD, messageTtl: 3 * size }),
    run: expiring({}),
  },
  'a mass expiry': {
    options: () => DEAD,
    async run(backlog) {
      await backlog.fill(() => ({ ttlMs: 2 }));
      backlog.work();
      await backlog.drained();
    },
  },
  'a message that exceeds maxAge': { options: (size) => ({ maxAge: 3 * size }), run: expiring() },
  'a publish at x-max-length': { run: overflowing((maxReady) => ({ maxReady })) },
  'a publish at x-max-length with dead letters': {
    options: () => DEAD,
    run: overflowing((maxReady) => ({ maxReady })),
  },
  'a publish at x-max-length-bytes': { run: overflowing((size) => ({ maxReadyBytes: size * BODY_BYTES })) },
  'a publish at maxMessages': { options: (maxMessages) => ({ maxMessages, full: 'dropOldest' }), run: overflowing() },
  'a publish at maxBytes': {
    options: (size) => ({ maxBytes: size * BODY_BYTES, full: 'dropOldest' }),
    run: overflowing(),
  },
  'a message that an operator removes or purges': {
    async run(backlog) {
      const { world, size } = backlog;
      await backlog.fill();
      for (let sequence = 20; sequence < size; sequence += 20) world.queue.remove(sequence);
      await world.advance(15_000);
      world.queue.purge();
      await backlog.drained();
    },
  },
  'a redriven message': {
    maxBytes: 8,
    options: () => ({ ...DEAD, maxDeliveries: 1 }),
    async run(backlog) {
      const { world, size } = backlog;
      await failing(({ sequence }) => sequence <= size, retryLater)(backlog);
      const moved = redrive(world.queues, world.second, {
        after: 0,
        until: size,
        limit: size,
        dryRun: false,
        maxTime: undefined,
        filter: undefined,
        origin: undefined,
        group: undefined,
        amqpRoute: () => assert.fail('not an AMQP message'),
      });
      await backlog.until(() => world.queue.floor === 2 * size);
      assert.equal((await moved).redriven, size);
    },
  },
};

/** Returns the reads per message. Bytes are counted in messages. */
async function costOf({ options, run }: Workload, size: number, batch: number) {
  const backlog = await CountedBacklog.start(size, batch, options?.(size));
  await run(backlog);
  const { requests, rows, bytes } = backlog.read;
  return { requests: requests / size, rows: rows / size, bytes: bytes / size / BODY_BYTES };
}

for (const [name, workload] of Object.entries(workloads)) {
  for (const batch of [1, BATCH]) {
    test(`${name} reads as little in a large queue as in a small one, filled ${batch === 1 ? 'singly' : 'in batches'}`, async () => {
      const [small, large] = [await costOf(workload, SIZE, batch), await costOf(workload, 10 * SIZE, batch)];
      const figures = JSON.stringify({ small, large }, (_, value) => value.toFixed?.(2) ?? value);
      for (const unit of ['rows', 'bytes'] as const) assert.ok(large[unit] <= 1.5 * small[unit] + 0.1, figures);
      // A read that discards most of its result would cost the same at both sizes.
      assert.ok(large.rows <= 4 && large.bytes <= (workload.maxBytes ?? 5), figures);
      assert.ok(large.requests <= 0.2, figures);
    });
  }
}
