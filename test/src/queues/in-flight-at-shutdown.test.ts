import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Type } from '@trunkline/proto/internal';
import { DEAD } from '../support/memory-queue-system.js';
import { items, member, numbers, QUEUE, settled, startQueueSystem, stored } from '../support/queue-clients.js';

test('redelivers unacknowledged messages after a dispatcher crash', async () => {
  const system = await startQueueSystem();
  const one = await member(system, { window: 100 });
  await items(system, system.provider(), 100);
  await stored(system);
  assert.equal(one.got.length, 100);
  const before = one.got.splice(0);
  for (const message of before.slice(0, 10)) void message.ack();
  await stored(system);
  await system.server.restart();
  await system.advance(5000);
  assert.deepEqual(numbers(one.got), numbers(before.slice(10)));
  assert.ok(one.got.every(({ redelivered }) => redelivered));
});

test('a graceful shutdown delivers nothing new and accepts acknowledgements during the drain time', async () => {
  const system = await startQueueSystem();
  const provider = system.provider();
  const one = await member(system, { window: 50 });
  await items(system, provider, 100);
  await stored(system);
  assert.equal(one.got.length, 50);
  const stopping = system.server.dispatcher.stop();
  await system.advance(100);
  const acked = one.got.slice(0, 40).map((message) => message.ack());
  await stored(system);
  await Promise.all(acked);
  assert.equal(one.got.length, 50);
  await system.advance(6000);
  assert.equal((await stopping).unacknowledged, 10);
  await system.server.restart();
  await system.advance(5000);
  assert.deepEqual(numbers(one.got.slice(50)).slice(0, 12), [41, 42, 43, 44, 45, 46, 47, 48, 49, 50, 51, 52]);
});

test('crashes during publishes and acknowledgements lose no confirmed message', async () => {
  const system = await startQueueSystem();
  const provider = system.provider();
  const acked = new Set<string>();
  const perhaps = new Set<string>();
  const wrong: string[] = [];
  system.client().consume(QUEUE, { group: 'g', ack: 'manual', window: 20 }, async (message) => {
    const text = message.text();
    if (acked.has(text) || !/^n\d+$/.test(text)) wrong.push(text);
    await message.ack().then(
      () => acked.add(text),
      () => perhaps.add(text),
    );
  });
  const confirmed: Promise<number>[] = [];
  let number = 0;
  for (let round = 0; round < 10; round++) {
    for (let index = 0; index < 40; index++) confirmed.push(provider.publish(QUEUE, `n${++number}`));
    await system.advance(1 + (round % 4));
    await system.server.restart();
    await system.advance(3000);
  }
  const sequences = await settled(system, Promise.all(confirmed));
  await system.advance(3000);
  assert.equal(new Set(sequences).size, number);
  assert.deepEqual(wrong, []);
  assert.equal(new Set([...acked, ...perhaps]).size, number);
  assert.equal(system.server.owner.queues.find(QUEUE)!.last, number);
});

test('a running job can publish to a disk queue during a graceful shutdown, but not to a memory queue', async () => {
  const system = await startQueueSystem();
  const provider = system.provider();
  const confirmed: number[] = [];
  const publish = (code: number) => provider.publish(code, 'follow-up').then(() => confirmed.push(code));
  system.client().consume(QUEUE, { group: 'g' }, async () => {
    await system.sleep(500);
    publish(DEAD).catch(() => {});
    await publish(QUEUE);
  });
  await items(system, provider, 1);
  const stopping = system.server.dispatcher.stop();
  for (let step = 0; step < 70; step++) await system.advance(100);
  assert.equal((await stopping).unacknowledged, 0);
  assert.deepEqual(confirmed, [QUEUE]);
});

test('a running call can publish to a disk queue during a graceful shutdown', async () => {
  const system = await startQueueSystem({}, [{ code: 1 }]);
  const provider = system.provider();
  provider.provide(1, () => system.sleep(1000).then(() => provider.publish(QUEUE, 'order')));
  const answers: unknown[] = [];
  void system
    .client()
    .request(1)
    .then((answer) => answers.push(answer.json()));
  await system.advance(500);
  const stopping = system.server.dispatcher.stop();
  for (let step = 0; step < 70; step++) await system.advance(100);
  await stopping;
  assert.deepEqual(answers, [1]);
});

for (const failure of ['rejection', 'timeout', 'crash', 'closed consumer'] as const) {
  test(`a ${failure} during a graceful shutdown is no failed attempt`, async () => {
    const system = await startQueueSystem({ maxDeliveries: 1, ackTimeout: '2s' });
    const worker = await member(system);
    await items(system, system.provider(), 1);
    const stopping = system.server.dispatcher.stop();
    await system.advance(100);
    if (failure === 'rejection') void worker.got[0]!.nack();
    if (failure === 'crash') worker.kill();
    if (failure === 'closed consumer') await worker.consumption.close();
    for (let step = 0; step < 70; step++) await system.advance(100);
    await stopping;
    await worker.consumption.close();
    await system.server.restart();
    assert.equal(system.server.owner.queues.find(QUEUE)!.depth, 1);
  });
}

for (const [queues, accepts] of [
  [1023, true],
  [1024, false],
] as const) {
  test(`a shutdown that defers a session's publishes to ${queues} queues ${accepts ? 'accepts' : 'defers'} its others`, async () => {
    const system = await startQueueSystem();
    const provider = system.provider();
    await member(system);
    await items(system, provider, 1);
    const queue = system.server.owner.queues.find(QUEUE)!;
    const stopping = system.server.dispatcher.stop();
    const codes = Array.from({ length: queues }, (_, index) => 100_000 + index);
    for (const code of [...codes, QUEUE]) provider.publish(code, 'job').catch(() => {});
    for (let step = 0; step < 70; step++) await system.advance(100);
    await stopping;
    assert.equal(queue.last, accepts ? 2 : 1);
  });
}

test('a publisher that has found another dispatcher stays until its publish is confirmed', async () => {
  const system = await startQueueSystem();
  const provider = system.provider();
  // An unacknowledged job keeps the dispatcher draining.
  await member(system);
  await items(system, provider, 1);
  await stored(system);
  Object.assign(system.server.disk.behaviour, { flush: [2000, 2000] });
  const events: string[] = [];
  provider.on('state', (state) => events.push(state));
  provider.publish(QUEUE, 'slow').then(
    () => events.push('confirmed'),
    () => {},
  );
  await system.advance(10);
  void system.server.dispatcher.stop();
  provider.connection!.session!.send({ type: Type.AGAIN, code: 0 });
  await system.advance(3000);
  assert.deepEqual(events.slice(0, 2), ['confirmed', 'disconnected']);
});
