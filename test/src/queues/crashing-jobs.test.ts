import assert from 'node:assert/strict';
import { test } from 'node:test';
import { DEAD } from '../support/memory-queue-system.js';
import { items, member, QUEUE, startQueueSystem } from '../support/queue-clients.js';
import { QUICK_RETRY } from '../support/quick-retry.js';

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
    const system = await startQueueSystem({ maxDeliveries: 3, deadLetter: DEAD }, [
      { code: 4003, kind: 'queue', retry: QUICK_RETRY },
    ]);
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

const SHARED = {
  concurrency: 1,
  window: 256,
  workers: 1,
  fatalLimit: 3,
  mailLimit: 3,
  mailTime: 300,
  retry: QUICK_RETRY,
};
for (const variant of [
  {},
  { concurrency: 4 },
  { concurrency: 4, workers: 2 },
  { fatalLimit: 8 },
  { fatalLimit: 2, mailLimit: 2, concurrency: 4 },
  { mailLimit: 5, mailTime: 5000 },
  { window: 1, retry: 'immediate' as const },
]) {
  test(`a job that crashes its process dead-letters no job of another queue: ${JSON.stringify(variant)}`, async () => {
    const { concurrency, window, workers, fatalLimit, mailLimit, mailTime, retry } = { ...SHARED, ...variant };
    const mail = { code: 4003, kind: 'queue', maxDeliveries: mailLimit, deadLetter: DEAD, retry } as const;
    const system = await startQueueSystem({ maxDeliveries: fatalLimit, deadLetter: DEAD, retry }, [mail]);
    const provider = system.provider();
    for (let job = 0; job < 8; job++) void provider.publish(4003, 'mail');
    await items(system, provider, 8);
    const done: [code: number, sequence: number][] = [];
    let crashes = 0;
    const supervise = () => {
      const client = system.client();
      let isAlive = true;
      for (const code of [QUEUE, 4003]) {
        client.consume(code, { group: 'g', concurrency, window }, async (message) => {
          const isFatal = message.text() === '1';
          await system.sleep(isFatal ? 50 : code === QUEUE ? 300 : mailTime);
          if (!isAlive) return;
          if (!isFatal) return void done.push([code, message.sequence]);
          isAlive = false;
          crashes++;
          system.kill(client.connection);
          await system.sleep(1000);
          supervise();
        });
      }
    };
    for (let count = 0; count < workers; count++) supervise();
    await system.advance(60_000);
    assert.deepEqual([done.length, system.server.owner.queues.find(DEAD)!.depth], [15, 1]);
    assert.ok(crashes <= fatalLimit + 1, `${crashes} crashes`);
    const mails = done.filter(([code]) => code === 4003).map(([, sequence]) => sequence);
    if (window === 1) assert.deepEqual(mails, [1, 2, 3, 4, 5, 6, 7, 8]);
  });
}

for (const maxDeliveries of [1, 3]) {
  test(`later jobs do not wait for a long job after shared crashes (${maxDeliveries} deliveries)`, async () => {
    const system = await startQueueSystem({ maxDeliveries, deadLetter: DEAD }, [
      { code: 4003, kind: 'queue', retry: QUICK_RETRY },
    ]);
    const provider = system.provider();
    void provider.publish(4003, 'report');
    await items(system, provider, 1);
    const started: number[] = [];
    for (let run = 0; run <= maxDeliveries; run++) {
      const client = system.client();
      client.consume(4003, { group: 'g' }, () => system.sleep(10_000));
      client.consume(QUEUE, { group: 'g' }, ({ sequence }) => system.sleep(1000 + started.push(sequence)));
      await system.advance(500);
      if (run < maxDeliveries) system.kill(client.connection);
      await system.advance(2000);
    }
    await items(system, provider, 2);
    await system.advance(15_000);
    assert.deepEqual(started, maxDeliveries === 1 ? [1, 2, 3] : [1, 1, 1, 2, 3, 1]);
  });
}

for (const hasLongJob of [false, true]) {
  test(`later jobs run beside the repetition of a last attempt, on ${hasLongJob ? 'a busy' : 'an idle'} worker`, async () => {
    const system = await startQueueSystem({ maxDeliveries: 3, deadLetter: DEAD }, [
      { code: 4003, kind: 'queue', retry: QUICK_RETRY },
    ]);
    const provider = system.provider();
    void provider.publish(4003, 'report');
    await items(system, provider, 1);
    const crashing = system.client();
    crashing.consume(4003, { group: 'g' }, () => system.sleep(20_000));
    crashing.consume(QUEUE, { group: 'g' }, (job) => (job.deliveries < 3 ? job.nack() : system.sleep(20_000)));
    await system.advance(5000);
    const { got } = await member(system, { concurrency: 8 });
    if (hasLongJob) await items(system, provider, 1);
    system.kill(crashing.connection);
    await system.advance(1000);
    await items(system, provider, 3);
    assert.deepEqual(
      got.map(({ deliveries }) => deliveries),
      hasLongJob ? [1, 4, 1, 1, 1] : [4, 1, 1, 1],
    );
  });
}
