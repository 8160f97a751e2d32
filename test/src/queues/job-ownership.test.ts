// A job belongs to its handler until that ends, its session ends or `ackTimeout` passes.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ConsumeOptions, QueueMessage } from '@trunkline/subscriber/core';
import { Declaration } from '../../../dispatcher/dist/queues/declaration.js';
import { QUEUE, settled, stored } from '../support/memory-queue-system.js';
import { startTenants } from './tenants.js';

const MINUTE = 60_000;
const IMPATIENT = { ackTimeout: '1s', retry: 'immediate' };
const ORDERED = { ...IMPATIENT, order: 'key' };

/** Starts a queue, with workers whose handlers run until the test ends them. */
async function start(options: object = {}, settings: object = {}) {
  const tenants = await startTenants(options, settings);
  const { system, admin } = tenants;
  const runs: { job: QueueMessage; end(): void }[] = [];
  const run = (job: QueueMessage) => new Promise<void>((end) => runs.push({ job, end }));
  const work = async (own: Partial<ConsumeOptions> = {}, isLoop = false) => {
    const client = system.client();
    const consumer = client.consume(QUEUE, { group: 'g', ...own }, isLoop ? undefined : run);
    const loop = async () => {
      for await (const job of consumer) await run(job);
    };
    if (isLoop) void loop();
    await stored(system);
    return client;
  };
  return {
    ...tenants,
    runs,
    work,
    names: () => runs.map(({ job }) => job.text()).join(' '),
    depth: async () => (await settled(system, admin.queues.list()))[0]!.messages,
    async end(index: number) {
      runs[index]!.end();
      await system.advance(100);
      await stored(system);
    },
  };
}

test('by default, a job has 30 minutes, and its retry follows after 5 seconds', async () => {
  const { system, publish, work, runs, names } = await start();
  await work({ concurrency: 2 });
  await publish('1');
  await system.advance(30 * MINUTE - 1000);
  assert.equal(runs[0]!.job.signal.aborted, false);
  await system.advance(5000);
  assert.deepEqual([runs[0]!.job.signal.aborted, names()], [true, '1']);
  await system.advance(3000);
  assert.equal(names(), '1 1');
});

for (const options of [{}, { order: 'key' }]) {
  test(`the job of a frozen worker waits only for session.patience, with ${JSON.stringify(options)}`, async () => {
    const { system, publish, work, names } = await start(options);
    const frozen = await work();
    await publish('a1');
    await work();
    system.kill(frozen.connection, false);
    await system.advance(MINUTE - 5000);
    assert.equal(names(), 'a1');
    await system.advance(15_000);
    assert.equal(names(), 'a1 a1');
  });
}

for (const group of ['g', null]) {
  for (const options of [IMPATIENT, ORDERED]) {
    test(`a late ack() counts, and a late return does not (${JSON.stringify({ group, ...options })})`, async () => {
      const { system, publish, work, runs, names, end } = await start(options);
      await work({ group });
      await publish('a1');
      await system.advance(1500);
      assert.ok(runs[0]!.job.signal.aborted);
      await end(0);
      assert.deepEqual([names(), runs[1]!.job.deliveries], ['a1 a1', 2]);
      await system.advance(1500);
      await settled(system, runs[1]!.job.ack());
      await end(1);
      await publish('a2');
      assert.equal(names(), 'a1 a1 a2');
    });
  }
}

test('a late ack() is stored, and leaves the attempt of another worker running', async () => {
  const { system, publish, work, runs, names, depth } = await start(IMPATIENT);
  await work();
  await publish('1');
  await work();
  await system.advance(1200);
  assert.equal(names(), '1 1');
  await settled(system, runs[0]!.job.ack());
  assert.deepEqual([await depth(), runs[1]!.job.signal.aborted], [0, false]);
  await system.server.restart();
  await system.advance(10_000);
  assert.deepEqual([await depth(), names()], [0, '1 1']);
});

test('a late ack() fails once the job is a dead letter', async () => {
  const { system, publish, work, runs } = await start({ ...IMPATIENT, maxDeliveries: 1 });
  await work();
  await publish('1');
  await system.advance(1500);
  await stored(system);
  await assert.rejects(settled(system, runs[0]!.job.ack()), { code: 'NOT_HELD' });
});

for (const isLoop of [false, true]) {
  test(`a key waits for a ${isLoop ? 'loop' : 'handler'} that has timed out, but no other job does`, async () => {
    const { system, publish, work, names, end, group } = await start({ ...ORDERED, maxDeliveries: 1 });
    await work({}, isLoop);
    await publish('a1 a2 b1');
    await system.advance(1500);
    await work();
    await end(1);
    await system.advance(10_000);
    assert.deepEqual([names(), (await group()).outstanding], ['a1 b1', 1]);
    await end(0);
    assert.equal(names(), 'a1 b1 a2');
  });
}

test('the end of the session, or redeliver, frees the key of a hung handler', async () => {
  for (const way of ['session', 'redeliver']) {
    const { system, admin, publish, work, names } = await start(ORDERED);
    const hung = await work();
    await publish('a1 a2');
    await work();
    await system.advance(5000);
    assert.equal(names(), 'a1');
    if (way === 'session') system.kill(hung.connection);
    else assert.equal(await settled(system, admin.queues.redeliver(QUEUE, 'g')), 1);
    await stored(system);
    assert.equal(names(), 'a1 a1');
  }
});

test('the successor of a removed job waits for its handler beyond the timeout', async () => {
  const { system, admin, publish, work, names, end } = await start(ORDERED);
  await work({ concurrency: 2 });
  await publish('a1 a2');
  await settled(system, admin.queues.remove(QUEUE, 1));
  await system.advance(5000);
  assert.equal(names(), 'a1');
  await end(0);
  assert.equal(names(), 'a1 a2');
});

test('an ordered queue retries a job without a key, and a forgotten manual one, at the timeout', async () => {
  const { system, publish, work, names, end } = await start(ORDERED);
  await work({ concurrency: 4, ack: 'manual' });
  await publish('1 a1');
  await end(1);
  await system.advance(1200);
  assert.equal(names(), '1 a1 1 a1');
});

for (const ack of ['auto', 'manual'] as const) {
  for (const exit of ['break', 'throw']) {
    test(`leaving a loop by ${exit} rejects its job, with ${ack} acknowledgements`, async () => {
      const { system, publish, work, runs, names } = await start({ order: 'key', retry: 'immediate' });
      await publish('a1 a2');
      const loop = async () => {
        for await (const _ of system.client().consume(QUEUE, { group: 'g', ack })) {
          if (exit === 'throw') throw new Error('failed');
          break;
        }
      };
      await settled(system, exit === 'throw' ? assert.rejects(loop(), /failed/) : loop());
      await work();
      assert.deepEqual([names(), runs[0]!.job.deliveries], ['a1', 2]);
    });
  }
}

test('the timeout frees the key of a job that a loop has passed without acknowledging it', async () => {
  const { system, publish, work, names, end } = await start(ORDERED);
  await work({ concurrency: 10, ack: 'manual' }, true);
  await publish('a1 a2');
  await end(0);
  await system.advance(1200);
  assert.equal(names(), 'a1 a1');
});

test('a timeout frees the key of a consumer that does not report the end of its handlers', async () => {
  const { system, publish, work, names } = await start(ORDERED);
  const ignore = () => {};
  const port = { room: 1, maxMessage: 1000, deliver: ignore, recall: ignore, lost: ignore, ended: ignore };
  const { groupSet } = system.server.owner.queues.find(QUEUE)!;
  groupSet.join('g', '', 'earliest', port, { window: 1, concurrency: 1 }).start();
  await publish('a1');
  await work();
  assert.equal(names(), '');
  await system.advance(1200);
  assert.equal(names(), 'a1');
});

test('by default, a stopping dispatcher waits for a job of 15 seconds', async () => {
  const { system, publish, work, names, end, depth } = await start({}, { drain: undefined });
  await work();
  await publish('1');
  const stopping = system.server.dispatcher.stop();
  await system.advance(15_000);
  await end(0);
  await system.advance(1000);
  assert.equal((await stopping).unacknowledged, 0);
  await system.server.restart();
  await system.advance(15_000);
  assert.deepEqual([names(), await depth()], ['1', 0]);
});

test('a declaration that 1.5 has stored keeps its timeout and the retry policy that it omits', () => {
  const record = { version: 1, code: 7, name: 'q', by: 'admin', options: { ackTimeout: 30_000 }, last: 0, floor: 0 };
  const stored = Declaration.decode(new TextEncoder().encode(JSON.stringify(record)));
  const retry = { immediateRetries: 2, initialDelay: 100, factor: 2, maxDelay: 30_000, jitter: 0.2 };
  for (const { declaration } of [stored, Declaration.decode(stored.declaration.encode(stored.state))]) {
    assert.deepEqual([declaration.options.ackTimeout, declaration.options.retry], [30_000, retry]);
  }
});

test('a declaration at run time keeps the default retry policy through a restart', async () => {
  const { system, admin } = await start();
  await settled(system, admin.queues.declare(7));
  await system.server.restart();
  await system.advance(5000);
  const { retry } = system.server.owner.queues.find(7)!.options;
  assert.deepEqual(retry, { immediateRetries: 0, initialDelay: 5000, factor: 2, maxDelay: 3_600_000, jitter: 0.2 });
});
