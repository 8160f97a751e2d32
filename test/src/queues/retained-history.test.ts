// Retained messages make room for new ones, but only as many as necessary.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { configure, noHandlers } from '../support/memory-dispatcher.js';
import { settled } from '../support/memory-queue-system.js';
import { MemorySystem } from '../support/memory-system.js';

const events = (options: object) => [{ code: 1, kind: 'queue', retain: '7d', ...options }];

/** Starts a queue with 20 messages, which are processed unless they are scheduled. */
async function processed(options: object, scheduled = 0) {
  const system = await MemorySystem.start(events(options), { dataDirectory: '/data' });
  const publisher = system.provider();
  const publish = (delayMs = 0, bytes = 1000) => settled(system, publisher.publish(1, 'x'.repeat(bytes), { delayMs }));
  system.client().consume(1, { group: 'g' }, () => {});
  for (let count = 0; count < 20; count++) await publish(count < scheduled ? 3_600_000 : 0);
  await system.advance(1000);
  return { system, publish, queue: () => system.server.owner.queues.find(1)! };
}

for (const limit of [{ maxMessages: 20 }, { maxBytes: 21_500 }, { maxMessages: 20, full: 'dropOldest' }]) {
  for (const scheduled of [0, 1]) {
    test(`a publish displaces one retained message behind ${scheduled} scheduled, with ${JSON.stringify(limit)}`, async () => {
      const { publish, queue } = await processed(limit, scheduled);
      await publish();
      assert.deepEqual([queue().depth, queue().firstFrom(2), queue().floor], [20, 2 + scheduled, 1 - scheduled]);
    });
  }
}

test('a restart does not make a publish displace more', async () => {
  const { system, publish, queue } = await processed({ maxBytes: 21_500 });
  await settled(system, system.server.restart());
  // The publisher reconnects after a random delay.
  await system.advance(1000);
  await publish();
  assert.equal(queue().depth, 20);
});

test('a message that exceeds maxBytes displaces nothing', async () => {
  const { publish, queue } = await processed({ maxBytes: 21_500 });
  await assert.rejects(publish(0, 30_000), { code: 'MESSAGE_TOO_LARGE' });
  assert.equal(queue().depth, 20);
});

test('a lower size limit deletes retained messages only with discard, and no unfinished ones', async () => {
  const { system, queue } = await processed({}, 8);
  const reload = (maxMessages: number, discard: boolean) =>
    system.server.owner.reloader.apply(configure(events({ maxMessages }), { dataDirectory: '/data' }), noHandlers, {
      discard,
    });
  assert.throws(() => reload(15, false), /"maxMessages" of queue 1 would delete 5 of 20/);
  assert.deepEqual([reload(15, true).effects![0]!.count, queue().depth], [5, 15]);
  assert.deepEqual([reload(5, true).effects![0]!.count, queue().depth], [7, 8]);
  assert.deepEqual(reload(2, false).effects, []);
});

for (const limit of [{ maxMessages: 10 }, { maxBytes: 11_000 }]) {
  test(`a declaration applies ${JSON.stringify(limit)}, but needs discard for any other deletion`, async () => {
    const { system } = await processed({});
    const [{ queues }, publisher] = [system.client(), system.provider()];
    await settled(system, queues.declare(2, { full: 'dropOldest' }));
    for (let count = 0; count < 20; count++) await settled(system, publisher.publish(2, 'x'.repeat(1000)));
    await system.advance(5000);
    const queue = system.server.owner.queues.find(2)!;
    const options = { ...limit, full: 'dropOldest' } as const;
    await assert.rejects(settled(system, queues.declare(2, { ...options, maxAge: '1s' })), { code: 'OPTION_INVALID' });
    await settled(system, queues.declare(2, options));
    assert.equal(queue.depth, 10);
    await settled(system, queues.declare(2, { maxAge: '1s' }, undefined, { discard: true }));
    await system.advance(5000);
    assert.equal(queue.depth, 0);
  });
}
