import assert from 'node:assert/strict';
import { test } from 'node:test';
import { readQueueOptions } from '@trunkline/dispatcher/internal';
import { Client, type ConsumeOptions, type QueueMessage } from '@trunkline/subscriber/core';
import { backoffDelay } from '../../../dispatcher/dist/queues/groups/backoff.js';
import { configure } from '../support/memory-dispatcher.js';
import { QUEUE, settled, startQueueSystem, stored } from '../support/memory-queue-system.js';

const fail = () => {
  throw new Error('the job failed');
};

/** Publishes one job and records the times of its delivery attempts. */
async function start(queue: object, handle: (message: QueueMessage) => unknown, options: Partial<ConsumeOptions> = {}) {
  const system = await startQueueSystem(queue);
  const { clock } = system.server.runtime;
  const [provider, client] = [system.provider(), system.client()];
  const times: number[] = [];
  const others: string[] = [];
  const consumer = client.consume(QUEUE, { group: 'g', ...options }, (message) => {
    if (message.text() !== 'job') return void others.push(message.text());
    times.push(clock.now());
    return handle(message);
  });
  consumer.on('error', () => {});
  await settled(system, provider.publish(QUEUE, 'job'));
  /** Returns the intervals between the attempts, rounded to 50 ms. */
  const gaps = () => times.slice(1).map((time, index) => Math.round((time - times[index]!) / 50) * 50);
  return { system, provider, client, times, others, gaps };
}

const steady = { retry: { immediateRetries: 1, initialDelay: '200ms', factor: 3, maxDelay: '1s', jitter: 0 } };

test('the default policy backs off from 5 s to 1 h with jitter', () => {
  const { retry } = readQueueOptions({});
  const rangeOf = (failures: number) => {
    const delays = Array.from({ length: 5000 }, (_, sequence) => backoffDelay(retry!, failures, sequence));
    return [Math.min(...delays), Math.max(...delays)].map((delay) => Number(delay.toPrecision(2)));
  };
  assert.deepEqual([1, 2, 3, 4, 12, 5000].map(rangeOf), [
    [5000, 6000],
    [10_000, 12_000],
    [20_000, 24_000],
    [40_000, 48_000],
    [3_000_000, 3_600_000],
    [3_000_000, 3_600_000],
  ]);
});

test('a maxDelay below the default initialDelay lowers that', () => {
  const retry = { immediateRetries: 0, initialDelay: 2000, factor: 2, maxDelay: 2000, jitter: 0.2 };
  assert.deepEqual(readQueueOptions({ retry: { maxDelay: '2s' } }).retry, retry);
});

test('a job that keeps failing backs off, lets other messages pass, and appears in the problem list', async () => {
  const { system, provider, client, times, others } = await start({}, fail);
  const problems = async () => {
    const overview = await settled(system, client.request(0, { params: { show: 'overview' } }));
    return (overview.json() as { items: { kind: string; text: string }[] }).items.map(({ kind, text }) => [kind, text]);
  };
  await system.advance(5000);
  await settled(system, provider.publish(QUEUE, 'other'));
  assert.deepEqual([times.length, others], [8, ['other']]);
  const node = system.server.owner === system.server.dispatcher ? '' : 'on owner: ';
  const expected = [['failing', `${node}4001 (4001): message 1 has failed 8 times in group g`]];
  assert.deepEqual(await problems(), expected);
  const [group] = (await settled(system, client.queues.list()))[0]!.groups;
  assert.deepEqual([group!.delayed, group!.failing], [1, 1]);
  await settled(system, client.queues.remove(QUEUE, 1));
  assert.deepEqual(await problems(), []);
});

for (const [cause, handle, options] of [
  ['an exception', fail, {}],
  ['a nack without a delay', (message: QueueMessage) => message.nack(), { ack: 'manual' }],
] as const) {
  test(`the retry policy applies after ${cause}`, async () => {
    const { system, gaps } = await start(steady, handle, options);
    await system.advance(3000);
    assert.deepEqual(gaps(), [0, 200, 600, 1000, 1000]);
  });
}

test('the retry policy applies after an acknowledgement timeout', async () => {
  const { system, gaps } = await start({ ...steady, ackTimeout: '500ms' }, () => {}, { ack: 'manual' });
  await system.advance(2500);
  assert.deepEqual(gaps(), [500, 700, 1100]);
});

test('the retry policy applies after a consumer crash, but not to messages that no handler had started', async () => {
  const system = await startQueueSystem({ retry: { immediateRetries: 0, initialDelay: '1s' } });
  await settled(system, system.provider().publishMany(QUEUE, [{ body: 'started' }, { body: 'buffered' }]));
  const connection = system.dial();
  new Client(connection).consume(QUEUE, { group: 'g' }, () => new Promise(() => {})).on('end', () => {});
  await stored(system);
  system.kill(connection);
  const got: string[] = [];
  system.client().consume(QUEUE, { group: 'g' }, (message) => void got.push(message.text()));
  await system.advance(900);
  assert.deepEqual(got, ['buffered']);
  await system.advance(400);
  assert.deepEqual(got, ['buffered', 'started']);
});

test("a consumer's own delay overrides the retry policy, even a delay of 0", async () => {
  const delays = [0, 0, 0, 0, 50, 2000];
  const nack = (message: QueueMessage) => {
    const delayMs = delays[message.deliveries - 1];
    return delayMs === undefined ? message.ack() : message.nack({ delayMs });
  };
  const { system, gaps } = await start(steady, nack, { ack: 'manual' });
  await system.advance(3000);
  assert.deepEqual(gaps(), delays);
});

test('the policy "immediate" never delays a retry', async () => {
  const { system, times } = await start({ retry: 'immediate', maxDeliveries: 30 }, fail);
  await system.advance(90);
  assert.equal(times.length, 30);
});

test('a retry delay survives a restart', async () => {
  const { system, times } = await start({ retry: { immediateRetries: 0, initialDelay: '1m' } }, fail);
  await system.advance(1000);
  await system.server.restart();
  await system.advance(50_000);
  assert.equal(times.length, 1);
  await system.advance(15_000);
  assert.equal(times.length, 2);
});

test('an invalid retry policy is rejected in the configuration and at run time', () => {
  const invalid = [
    'never',
    [],
    { delay: '1s' },
    { initialDelay: '0s' },
    { initialDelay: '600h' },
    { initialDelay: '2s', maxDelay: '1s' },
    { factor: 0.5 },
    { jitter: 2 },
    { immediateRetries: 1.5 },
  ];
  for (const retry of invalid) {
    assert.throws(() => readQueueOptions({ retry }), { code: 'PARAMS_INVALID', message: /retry/ });
    assert.throws(() => configure([{ code: QUEUE, kind: 'queue', storage: 'memory', retry }]), { message: /retry/ });
  }
});
