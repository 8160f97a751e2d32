import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Consumer, Subscription } from '@trunkline/subscriber/core';
import { QUEUE, startQueueSystem, stored } from '../support/memory-queue-system.js';

const LIVE = 1001;

type Reading = Subscription | Consumer;

/** Records state changes. This function compiles only while subscriptions and consumers have the same event API. */
function watch(reading: Reading): string[] {
  const lines: string[] = [];
  if ('sequence' in reading) reading.on('state', (state) => lines.push(`state ${state}`));
  else reading.on('state', (state) => lines.push(`state ${state}`));
  return lines;
}

test('subscriptions and consumers are accepted, iterated and closed in the same way', async () => {
  const system = await startQueueSystem({}, [{ code: LIVE }]);
  const provider = system.provider();
  provider.provide(LIVE, (subscription) => void subscription.respond('live'));
  await system.settle();
  const client = system.client();
  const readings: Reading[] = [client.subscribe(LIVE), client.consume(QUEUE, { group: 'g' })];
  const eventLog = readings.map(watch);
  const accepted = Promise.all(readings.map((reading) => reading.accepted(AbortSignal.timeout(60_000))));
  await stored(system);
  await accepted;
  void provider.publish(QUEUE, 'stored');
  await stored(system);
  const texts: string[] = [];
  for (const reading of readings) {
    const loop = reading[Symbol.asyncIterator]();
    const { value } = await loop.next();
    texts.push(value!.text());
    await reading.close();
    await reading.close();
    assert.equal((await loop.next()).done, true);
  }
  assert.deepEqual(texts, ['live', 'stored']);
  assert.deepEqual(eventLog, [
    ['state live', 'state ended'],
    ['state active', 'state ended'],
  ]);
});

test('accepted() of subscriptions and consumers rejects in the same way on an abort or refusal', async () => {
  const system = await startQueueSystem({}, [{ code: LIVE }]);
  const client = system.client();
  const controller = new AbortController();
  const waiting = [client.subscribe(LIVE), client.consume(QUEUE, { group: 'g' })].map((reading) =>
    assert.rejects(reading.accepted(controller.signal), { code: 'ABORTED' }),
  );
  controller.abort();
  await Promise.all(waiting);
  const subscription = client.subscribe(99);
  subscription.on('error', () => {});
  const refused = [subscription, client.consume(99, { group: null })];
  const rejected = refused.map((reading) => assert.rejects(reading.accepted(), { code: 'UNKNOWN_SERVICE' }));
  await stored(system);
  await Promise.all(rejected);
});

test('awaiting `accepted` of a consumer without calling it waits for the acceptance or the refusal', async () => {
  const system = await startQueueSystem();
  const client = system.client();
  const consumer = client.consume(QUEUE, { group: 'g' });
  const state = Promise.resolve(consumer.accepted).then(() => consumer.state);
  const refusal = Promise.resolve(client.consume(99, { group: 'g' }).accepted).catch(({ code }) => code);
  await stored(system);
  assert.deepEqual([await state, await refusal], ['active', 'UNKNOWN_SERVICE']);
  assert.ok(consumer.accepted instanceof Promise);
});
