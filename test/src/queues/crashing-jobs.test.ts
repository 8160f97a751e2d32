import assert from 'node:assert/strict';
import { test } from 'node:test';
import { DEAD } from '../support/memory-queue-system.js';
import { items, member, QUEUE, startQueueSystem } from '../support/queue-clients.js';

for (const [maxDeliveries, jobs, workers] of [
  [3, 5, 1],
  [5, 5, 1],
  [5, 40, 1],
  [3, 40, 2],
] as const) {
  test(`a job that crashes its worker is the only dead letter (${maxDeliveries} deliveries, ${jobs} jobs, ${workers} workers)`, async () => {
    const system = await startQueueSystem({ maxDeliveries, deadLetter: DEAD });
    await items(system, system.provider(), jobs);
    const done = new Set<number>();
    const supervise = () => {
      const client = system.client();
      let isAlive = true;
      client.consume(QUEUE, { group: 'g', concurrency: 5 }, async ({ sequence }) => {
        await system.sleep(sequence === 3 ? 50 : 300);
        if (!isAlive) return;
        if (sequence !== 3) return void done.add(sequence);
        isAlive = false;
        system.kill(client.connection);
        await system.sleep(1000);
        supervise();
      });
    };
    for (let count = 0; count < workers; count++) supervise();
    await system.advance(20_000);
    assert.deepEqual([done.size, system.server.owner.queues.find(DEAD)!.depth], [jobs - 1, 1]);
  });
}

test('the jobs of a single crash are retried together', async () => {
  const system = await startQueueSystem({ maxDeliveries: 2, deadLetter: DEAD });
  const first = await member(system, { concurrency: 5 });
  await items(system, system.provider(), 5);
  first.kill();
  assert.equal((await member(system, { concurrency: 5 })).got.length, 5);
});

for (const concurrency of [1, 4]) {
  test(`a job that crashes its process dead-letters no job of another queue (concurrency ${concurrency})`, async () => {
    const options = { maxDeliveries: 3, deadLetter: DEAD };
    const system = await startQueueSystem(options, [{ code: 4003, kind: 'queue', ...options }]);
    const provider = system.provider();
    for (let job = 0; job < 8; job++) void provider.publish(4003, 'mail');
    await items(system, provider, 8);
    const done = new Set<string>();
    const supervise = () => {
      const client = system.client();
      let isAlive = true;
      for (const code of [QUEUE, 4003]) {
        client.consume(code, { group: 'g', concurrency }, async (message) => {
          const isFatal = message.text() === '1';
          await system.sleep(isFatal ? 50 : 300);
          if (!isAlive) return;
          if (!isFatal) return void done.add(`${code} ${message.sequence}`);
          isAlive = false;
          system.kill(client.connection);
          await system.sleep(1000);
          supervise();
        });
      }
    };
    supervise();
    await system.advance(20_000);
    assert.deepEqual([done.size, system.server.owner.queues.find(DEAD)!.depth], [15, 1]);
  });
}
