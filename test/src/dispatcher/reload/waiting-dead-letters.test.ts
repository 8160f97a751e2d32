import assert from 'node:assert/strict';
import { test } from 'node:test';
import { configure, noHandlers } from '../../support/memory-dispatcher.js';
import { settled } from '../../support/memory-queue-system.js';
import { MemorySystem } from '../../support/memory-system.js';

const services = (options: object) => [
  { code: 1, kind: 'queue', ...options },
  { code: 2, kind: 'queue', maxMessages: 1 },
];
const file = (options: object) => configure(services(options), { dataDirectory: '/data' });

/** Starts a queue whose three messages have failed or expired, and wait for a full dead letter queue. */
async function blocked(options: object, terms: { ttlMs?: number } = {}) {
  const system = await MemorySystem.start(services({ ...options, deadLetter: 2 }), { dataDirectory: '/data' });
  const [publisher, client] = [system.provider(), system.client()];
  const work = async (handler = () => {}) => {
    let count = 0;
    const consumer = client.consume(1, { group: 'g' }, () => {
      count++;
      handler();
    });
    consumer.on('error', () => {});
    await system.advance(3000);
    await settled(system, consumer.close());
    return count;
  };
  await work();
  await settled(system, publisher.publish(2, 'first'));
  for (const body of [1, 2, 3]) await settled(system, publisher.publish(1, body, terms));
  await system.advance(3000);
  await work(() => assert.fail('failed'));
  const reload = async (next: object, discard = false) => {
    const { reloader } = system.server.owner;
    const configuration = file(next);
    await settled(system, reloader.prepare(configuration));
    const { effects } = reloader.apply(configuration, noHandlers, { discard });
    await system.advance(3000);
    return effects!.map(({ text }) => text);
  };
  const depth = () => system.server.owner.queues.find(1)!.depth;
  assert.equal(depth(), 3);
  return { system, work, reload, depth };
}

for (const [before, after] of [
  [{ maxDeliveries: 1 }, { deadLetter: 'drop' }],
  [{ maxDeliveries: 1 }, { maxDeliveries: 5, deadLetter: 'drop' }],
  [{ messageTtl: '1s' }, {}],
] as const) {
  test(`without a dead letter queue, ${JSON.stringify(after)} delivers what ${JSON.stringify(before)} had given up`, async () => {
    const { work, reload } = await blocked(before);
    assert.deepEqual(await reload(after), []);
    assert.equal(await work(), 3);
  });
}

test('without deadLetter, the failed messages that were waiting go to the automatic dead letter queue', async () => {
  const { system, work, reload } = await blocked({ maxDeliveries: 1 });
  assert.deepEqual(await reload({ maxDeliveries: 1 }), []);
  assert.deepEqual([await work(), system.server.owner.queues.automaticOf(1)!.queue.depth], [0, 3]);
});

test('removing deadLetter deletes messages whose own TTL has passed only with discard', async () => {
  const { system, reload, depth } = await blocked({}, { ttlMs: 1000 });
  await assert.rejects(reload({}), /"deadLetter" of queue 1 would delete 3 stored messages: keep "deadLetter" until/);
  assert.throws(() => system.server.reload(file({})), /would delete about 3 stored messages/);
  assert.deepEqual(await reload({}, true), ['"deadLetter" of queue 1 will delete 3 stored messages']);
  assert.equal(depth(), 0);
});

test('a restart without deadLetter is refused while expired messages wait', async () => {
  const { system } = await blocked({}, { ttlMs: 1000 });
  system.server.date += 60_000;
  system.server.configuration = file({});
  await assert.rejects(settled(system, system.server.restart()), /would delete 3 stored messages/);
});
