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

for (const isLongJobFirst of [true, false]) {
  const title = isLongJobFirst ? 'wait for a long job' : 'hold up the jobs';
  test(`a last attempt after crashes does not ${title} of another queue in its process`, async () => {
    const system = await startQueueSystem({ maxDeliveries: 3, deadLetter: DEAD }, [{ code: 4003, kind: 'queue' }]);
    const provider = system.provider();
    void provider.publish(4003, 'report');
    await items(system, provider, 2);
    for (let crash = 0; crash < 2; crash++) {
      (await member(system, { concurrency: 2 })).kill();
      await system.advance(5000);
    }
    const client = system.client();
    const codes = isLongJobFirst ? [4003, QUEUE] : [QUEUE, 4003];
    const attempts: number[] = [];
    for (const code of codes) {
      client.consume(code, { group: 'g' }, ({ deliveries }) => new Promise(() => attempts.push(deliveries)));
      await system.advance(1000);
    }
    assert.deepEqual(attempts, isLongJobFirst ? [1, 3] : [3, 1]);
  });
}
