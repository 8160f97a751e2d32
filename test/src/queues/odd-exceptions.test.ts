import assert from 'node:assert/strict';
import { test } from 'node:test';
import { DEAD, events, QUEUE, settled, startQueueSystem, stored } from '../support/memory-queue-system.js';
import { items } from '../support/queue-clients.js';

const refuse = () => {
  throw new Error('no text');
};
const values: readonly unknown[] = [
  Object.create(null),
  { toString: refuse },
  Object.defineProperty(new Error(), 'message', { get: refuse }),
  Object.assign(new Error(), { message: Object.create(null) }),
  Object.assign(new Error(), { message: Symbol('odd') }),
];

test('a handler that throws a value without a string form rejects its message, and the worker continues', async () => {
  const system = await startQueueSystem({ maxDeliveries: 1, deadLetter: DEAD });
  const client = system.client();
  const log = events(
    client.consume(QUEUE, { group: 'g' }, ({ sequence }) => {
      const value = values[sequence % values.length];
      if (sequence > values.length) return Promise.reject(value);
      throw value;
    }),
  );
  const jobs = [...values, ...values].map(() => ({ body: 0 }));
  await settled(system, system.provider().publishMany(QUEUE, jobs));
  await stored(system);
  assert.deepEqual(log, ['active', ...jobs.map(() => 'error HANDLER_FAILED')]);
  assert.equal((await settled(system, client.queues.peek(DEAD))).length, jobs.length);
});

test("a dead letter's reason includes the error's cause, or the message of a thrown object", async () => {
  const system = await startQueueSystem({ maxDeliveries: 1, deadLetter: DEAD });
  const client = system.client();
  const cause = new Error('refused');
  const thrown = [
    new Error('fetch failed', { cause }),
    new Error('was refused', { cause }),
    { message: 'declined' },
    null,
  ];
  client.consume(QUEUE, { group: 'g' }, ({ sequence }) => Promise.reject(thrown[sequence - 1])).on('error', () => {});
  await items(system, system.provider(), thrown.length);
  await system.advance(1000);
  assert.deepEqual(
    (await settled(system, client.queues.peek(DEAD))).map(({ attrs }) => attrs?.deadReason),
    ['fetch failed: refused', 'was refused', 'declined', 'null'],
  );
});

test('nack truncates a long reason, and nack and extend round a fractional time', async () => {
  const system = await startQueueSystem({ maxDeliveries: 2, deadLetter: DEAD });
  const client = system.client();
  // The second reason is cut within a surrogate pair.
  const reasons = ['x'.repeat(5000), `x${'😀'.repeat(600)}`];
  const calls: Promise<void>[] = [];
  client.consume(QUEUE, { group: 'g', ack: 'manual' }, (message) => {
    calls.push(message.extend({ timeMs: 5000.5 }));
    calls.push(message.nack({ delayMs: 1.5 ** 4, reason: reasons[message.sequence - 1]! }));
  });
  await settled(system, system.provider().publishMany(QUEUE, [{ body: 0 }, { body: 0 }]));
  await system.advance(1000);
  await settled(system, Promise.all(calls));
  const dead = await settled(system, client.queues.peek(DEAD));
  assert.deepEqual(
    dead.map(({ attrs }) => String(attrs?.deadReason).length),
    [1000, 1000],
  );
});

test("a provider's handler that throws such a value fails only its request", async () => {
  const system = await startQueueSystem({}, [{ code: 1 }]);
  const [provider, client] = [system.provider(), system.client()];
  provider.on('error', () => {});
  provider.provide(1, ({ params }) => Promise.reject(values[params as number]));
  await stored(system);
  for (const params of values.keys()) {
    await assert.rejects(settled(system, client.request(1, { params })), { code: 'HANDLER_FAILED' });
  }
});
