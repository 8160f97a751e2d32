import assert from 'node:assert/strict';
import { test } from 'node:test';
import { DEAD, QUEUE, settled, startQueueSystem, stored } from '../support/memory-queue-system.js';

test('a queue handler can make a request on the same client, however large the backlog', async () => {
  const system = await startQueueSystem({}, [{ code: 1 }]);
  const provider = system.provider();
  provider.provide(1, ({ params }) => ({ asked: params }));
  const client = system.client();
  const body = 'x'.repeat(64 * 1024);
  // Publish 1.5 times the session's receive window.
  await settled(
    system,
    provider.publishMany(
      QUEUE,
      Array.from({ length: 96 }, () => ({ body })),
    ),
  );
  const answers: unknown[] = [];
  const consumer = client.consume(QUEUE, { group: 'g' }, async (message) => {
    const answer = await client.request(1, { params: message.sequence });
    answers.push((answer.json() as { asked: number }).asked);
  });
  consumer.on('error', ({ code }) => answers.push(code));
  for (let round = 0; round < 40; round++) await stored(system);
  assert.deepEqual(
    answers,
    Array.from({ length: 96 }, (_, index) => index + 1),
  );
});

test("queues with backlogs share a session's credit", async () => {
  const system = await startQueueSystem({ storage: 'memory' });
  const provider = system.provider();
  const body = 'x'.repeat(64 * 1024);
  const backlog = Array.from({ length: 250 }, () => ({ body }));
  for (const code of [QUEUE, DEAD]) await settled(system, provider.publishMany(code, backlog));
  const client = system.client();
  const order: number[] = [];
  for (const code of [QUEUE, DEAD]) client.consume(code, { group: 'g' }, () => void order.push(code));
  for (let round = 0; round < 100 && order.length < 500; round++) await stored(system);
  assert.equal(order.length, 500);
  const second = order.slice(0, 250).filter((code) => code === DEAD).length;
  assert.ok(second >= 80, `${second} of the first 250 messages came from the second queue`);
});
