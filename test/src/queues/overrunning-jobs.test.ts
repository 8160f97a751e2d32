import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { QueueMessage } from '@trunkline/subscriber/core';
import { items, member, QUEUE, settled, startQueueSystem } from '../support/queue-clients.js';

async function startsWith(options: object, overrunning: readonly number[]): Promise<number[]> {
  const system = await startQueueSystem({ ackTimeout: '1s', ...options });
  await items(system, system.provider(), 6);
  const starts: number[] = [];
  system.client().consume(QUEUE, { group: 'g', window: 3 }, ({ sequence }) => {
    starts.push(sequence);
    return system.sleep(overrunning.includes(sequence) ? 2500 : 10);
  });
  for (let step = 0; step < 120; step++) await system.advance(100);
  return starts;
}

test('the jobs behind one that outlasts ackTimeout run before its retry', async () => {
  assert.deepEqual((await startsWith({}, [1])).slice(0, 8), [1, 2, 3, 4, 5, 6, 1, 1]);
});

test('several jobs that outlast ackTimeout take turns', async () => {
  assert.deepEqual((await startsWith({}, [1, 3])).slice(0, 8), [1, 2, 3, 4, 5, 6, 1, 3]);
});

test('immediate retries keep their order after a timeout', async () => {
  assert.deepEqual(await startsWith({ retry: 'immediate', maxDeliveries: 2 }, [1]), [1, 1, 2, 3, 4, 5, 6]);
});

test('a consumer logs a job that has ended after its timeout', async (t) => {
  const system = await startQueueSystem({ ackTimeout: '1s', maxDeliveries: 1 });
  await items(system, system.provider(), 1);
  const consumer = system.client().consume(QUEUE, { group: 'g' }, () => system.sleep(1500));
  const warn = t.mock.method(Reflect.get(consumer, 'side').log, 'warn');
  for (let step = 0; step < 20; step++) await system.advance(100);
  assert.match(
    JSON.stringify(warn.mock.calls.map((call: { arguments: unknown }) => call.arguments)),
    /message 1 .*ackTimeout/,
  );
});

for (const kind of ['handler', 'loop'] as const) {
  test(`a ${kind} gets its share again after a job has timed out`, async () => {
    const system = await startQueueSystem({ ackTimeout: '1s', maxDeliveries: 3 });
    const counts = [0, 0, 0, 0];
    for (const worker of counts.keys()) {
      const handle = async ({ sequence }: QueueMessage) => {
        await system.sleep(sequence === 1 ? 5000 : 300);
        if (sequence > 1) counts[worker]!++;
      };
      const loop = async () => {
        for await (const message of system.client().consume(QUEUE, { group: 'g' })) await handle(message);
      };
      if (kind === 'loop') void loop();
      else system.client().consume(QUEUE, { group: 'g' }, handle);
    }
    await system.advance(100);
    await items(system, system.provider(), 1);
    await system.advance(10_000);
    await items(system, system.provider(), 32);
    await system.advance(10_000);
    assert.ok(
      counts.every((count) => count >= 7),
      counts.join('/'),
    );
  });
}

test('a consumer gets nothing while its handler overruns, and the list of queues says why', async () => {
  const system = await startQueueSystem({ ackTimeout: '1s', maxDeliveries: 1 });
  const client = system.client();
  client.consume(QUEUE, { group: 'g' }, ({ sequence }) => system.sleep(sequence === 1 ? 5000 : 1));
  await items(system, system.provider(), 2);
  const state = async () => {
    await system.advance(3000);
    const queues = await settled(system, client.queues.list());
    const { outstanding, acked, idle } = queues.find(({ code }) => code === QUEUE)!.groups[0]!.members[0]!;
    return [outstanding, acked, idle];
  };
  assert.deepEqual(await state(), [0, 0, 'still running a job that timed out']);
  assert.deepEqual(await state(), [0, 1, undefined]);
});

test('the signal of a message is aborted at its timeout or the end of the consumer, unless it is settled', async () => {
  const system = await startQueueSystem({ ackTimeout: '1s', maxDeliveries: 1 });
  const { got, consumption } = await member(system, { concurrency: 4 });
  await items(system, system.provider(), 4);
  const signals = got.slice(0, 3).map(({ signal }) => signal);
  const reasons = () => [...signals, got[3]!.signal].map(({ reason }) => reason?.code);
  void got[0]!.ack();
  void got[1]!.extend({ timeMs: 60_000 });
  await system.advance(1500);
  assert.deepEqual(reasons(), [undefined, undefined, 'NOT_HELD', 'NOT_HELD']);
  await consumption.close();
  assert.deepEqual(reasons(), [undefined, 'NOT_HELD', 'NOT_HELD', 'NOT_HELD']);
});

test('a worker whose jobs all time out dead-letters nothing beside a healthy one', async () => {
  const system = await startQueueSystem({ ackTimeout: '1s', maxDeliveries: 2 });
  let done = 0;
  system
    .client()
    .consume(QUEUE, { group: 'g' }, ({ signal }) => new Promise((end) => signal.addEventListener('abort', end)));
  system.client().consume(QUEUE, { group: 'g' }, () => system.sleep(500).then(() => done++));
  await items(system, system.provider(), 30);
  await system.advance(30_000);
  assert.equal(done, 30);
});

/** Lets job 2 time out once while the only other consumer is full with job 1. Returns the starts until 300 ms after it ends. */
async function startsBesideLongJob(duration: number, jobs: number): Promise<number[]> {
  const system = await startQueueSystem({ ackTimeout: '2s', maxDeliveries: 2 });
  const { got } = await member(system, { window: 1 });
  await items(system, system.provider(), jobs);
  void got[0]!.extend({ timeMs: 100_000 });
  const starts: number[] = [];
  const consumer = { group: 'g', window: 1 };
  system.client().consume(QUEUE, consumer, ({ sequence }) => system.sleep(starts.push(sequence) === 1 ? duration : 10));
  await system.advance(100);
  await system.advance(duration + 200);
  return starts;
}

test('a last attempt after one timeout does not wait for a full consumer', async () => {
  assert.deepEqual(await startsBesideLongJob(12_500, 2), [2, 2]);
});

test('a consumer continues as soon as its overrunning job ends, if the others are full', async () => {
  assert.deepEqual(await startsBesideLongJob(12_500, 4), [2, 3, 4, 2]);
});
