import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Overview } from '@trunkline/dispatcher/internal';
import { QUEUE, settled } from '../support/memory-queue-system.js';
import { repeated, startTenants } from './tenants.js';

const BATCH = 10_000;

async function startLarge() {
  const tenants = await startTenants({ order: 'key', ackTimeout: '0s' });
  const { system, publish, ask } = tenants;
  system.server.owner.core.memory.setLimit(2 ** 31);
  const publishAll = async (count: number, nameOf: (index: number) => string, fields?: object) => {
    for (let first = 0; first < count; first += BATCH) {
      const names = repeated(Math.min(BATCH, count - first), (index) => nameOf(first + index));
      await publish(names, fields);
    }
  };
  const problems = async () => (await ask<Overview>({ show: 'overview' })).items.map(({ text }) => text).join();
  return { ...tenants, publishAll, problems };
}

test('a group reads nothing further while it holds 1,000,000 messages, and continues with one fewer', async () => {
  const { worker, publish, publishAll, group, problems, system } = await startLarge();
  const { started, ack } = await worker();
  await publishAll(1_000_000, (index) => `a${index}`);
  await publish('b1');
  await system.advance(1000);
  assert.deepEqual([started(), (await group()).held], ['a0 b1', 999_999]);
  await publish('a1000000 c1');
  await system.advance(1000);
  assert.deepEqual([started(), (await group()).held], ['', 1_000_000]);
  assert.match(await problems(), /group g reads no new messages because .*the limit of 1,000,000 held messages/);
  await ack('a0');
  await system.advance(1000);
  assert.deepEqual([started(), (await group()).held], ['a1 c1', 999_999]);
});

test('a group reads nothing further while 100,000 keys have an unfinished message, and continues with one fewer', async () => {
  const { publish, publishAll, problems, system, admin } = await startLarge();
  const names: string[] = [];
  const started = () => names.splice(0).join(' ');
  system.client().consume(QUEUE, { group: 'g', ack: 'manual' }, (job) => {
    if (job.key.startsWith('t')) void job.nack({ delayMs: 3_600_000 });
    else names.push(job.text());
  });
  await publishAll(99_999, (index) => `t${index}x1`);
  await publish('a1 b1');
  await system.advance(1000);
  assert.equal(started(), 'a1');
  assert.match(await problems(), /group g reads no new messages because .*the limit of 100,000 keys/);
  await settled(system, admin.queues.remove(QUEUE, 1));
  await system.advance(1000);
  assert.equal(started(), 'b1');
});

test('a group whose consumers are busy reads ahead only while that is no problem', async () => {
  const { worker, publishAll, problems, system } = await startLarge();
  await worker({ window: 1 });
  await publishAll(100_000, (index) => `t${index}x1`);
  await system.advance(10_000);
  const { next } = system.server.owner.queues.find(QUEUE)!.groups.get('g')!;
  assert.ok(next > 75_000 && next < 76_000, `${next}`);
  assert.equal(await problems(), '');
});

test('scheduled jobs count toward no limit of keys, and all run when they are due together', async () => {
  const { publish, publishAll, problems, system } = await startLarge();
  let done = 0;
  system.client().consume(QUEUE, { group: 'g' }, () => void done++);
  await publishAll(110_000, (index) => `t${index}x1`, { delayMs: 60_000 });
  await publish('a1');
  await system.advance(1000);
  assert.deepEqual([done, await problems()], [1, '']);
  await system.advance(90_000);
  assert.equal(done, 110_001);
});
