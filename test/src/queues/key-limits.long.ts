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
  const { worker, publish, publishAll, problems, system, admin } = await startLarge();
  const { started } = await worker();
  await publishAll(99_999, (index) => `t${index}x1`, { delayMs: 3_600_000 });
  await publish('a1 b1');
  await system.advance(1000);
  assert.equal(started(), 'a1');
  assert.match(await problems(), /group g reads no new messages because .*the limit of 100,000 keys/);
  await settled(system, admin.queues.remove(QUEUE, 1));
  await system.advance(1000);
  assert.equal(started(), 'b1');
});
