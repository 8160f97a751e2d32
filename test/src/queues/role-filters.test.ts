import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import { Connection, silentLog } from '@trunkline/proto/internal';
import { Client, type ConsumeOptions, type QueueMessage } from '@trunkline/subscriber/core';
import { QUEUE, settled, stored } from '../support/memory-queue-system.js';
import { FRONT, MemorySystem } from '../support/memory-system.js';
import { QUICK_RETRY } from '../support/quick-retry.js';

const REGIONS = ['eu', 'us'];

/** Starts a queue with one role for each region, which may see only messages with that tag. */
async function start() {
  const roles = Object.fromEntries(REGIONS.map((name) => [name, { consume: 'all', filter: `tag == "${name}"` }]));
  const access = {
    roles: { ...roles, all: { consume: 'all', groups: 'all', publish: 'all', admin: ['view', 'queues'] } },
    tokens: REGIONS.map((name) => ({ name, role: name, sha256: createHash('sha256').update(name).digest('hex') })),
    anonymous: 'all',
  };
  const system = await MemorySystem.start([{ code: QUEUE, kind: 'queue', retry: QUICK_RETRY }], {
    dataDirectory: '/data',
    access,
  });
  const provider = system.provider();
  const admin = system.client();
  const consume = async (token: string, options: Partial<ConsumeOptions> = {}) => {
    const { runtime, network } = system.server;
    const terms = { context: runtime.context(), transport: network, addresses: [FRONT], log: silentLog, token };
    const got: QueueMessage[] = [];
    const consumer = new Client(new Connection(terms)).consume(QUEUE, { group: 'workers', ...options }, (message) => {
      got.push(message);
    });
    await stored(system);
    return { got, consumer, sequences: () => got.map(({ sequence }) => sequence) };
  };
  const publish = async (...tags: string[]) => {
    await settled(
      system,
      provider.publishMany(
        QUEUE,
        tags.map((tag) => ({ tag })),
      ),
    );
    await stored(system);
  };
  const queue = async () => (await settled(system, admin.queues.list()))[0]!;
  return { system, admin, consume, publish, queue };
}

for (const filter of ['', 'false']) {
  test(`a consumer with a role filter and the filter "${filter}" leaves an idle group and its other messages unchanged`, async () => {
    const { system, consume, publish, queue } = await start();
    await (await consume('')).consumer.close();
    await publish('eu', 'us', 'eu', 'us');
    const eu = await consume('eu', filter === '' ? {} : { filter });
    assert.deepEqual(eu.sequences(), filter === '' ? [1, 3] : []);
    await eu.consumer.close();
    await publish('us', 'eu');
    await system.server.restart();
    await system.advance(3000);
    assert.equal((await queue()).groups[0]!.filter, '');
    const workers = await consume('');
    assert.deepEqual(workers.sequences(), filter === '' ? [2, 4, 5, 6] : [1, 2, 3, 4, 5, 6]);
    assert.ok(workers.got.every(({ deliveries, redelivered }) => deliveries === 1 && !redelivered));
  });
}

test('a consumer with a role filter cannot create a group that skips the existing messages', async () => {
  const { consume, publish } = await start();
  await publish('us', 'us');
  await consume('eu', { start: 'latest' });
  assert.deepEqual((await consume('')).sequences(), [1, 2]);
});

test('consumers with different role filters share a group, and each receives only its own messages', async () => {
  const { system, consume, publish, queue } = await start();
  const eu = await consume('eu', { window: 3 });
  const tags = Array.from({ length: 5000 }, (_, index) => REGIONS[index % 7 < 5 ? 1 : 0]!);
  const expected = (region: string) => tags.flatMap((tag, index) => (tag === region ? [index + 1] : []));
  await publish(...tags.slice(0, 2500));
  const us = await consume('us', { window: 50 });
  await publish(...tags.slice(2500));
  await system.advance(500);
  assert.deepEqual([eu.sequences(), us.sequences()], [expected('eu'), expected('us')]);
  assert.equal((await queue()).messages, 0);
});

test('a consumer with a role filter receives the matching messages that return to its group', async () => {
  const { system, consume, publish } = await start();
  const worker = await consume('', { ack: 'manual' });
  await publish('eu', 'us', 'eu');
  const eu = await consume('eu', { ack: 'manual' });
  await worker.consumer.close();
  await stored(system);
  await settled(system, eu.got[0]!.nack({ delayMs: 100 }));
  await system.advance(200);
  assert.deepEqual(eu.sequences(), [1, 3, 1]);
});

test("messages that no connected consumer's role may see appear in the problem list", async () => {
  const { system, admin, consume, publish } = await start();
  await consume('eu');
  await publish('us', 'eu', 'us');
  const overview = await settled(system, admin.request(0, { params: { show: 'overview' } }));
  const [problem] = (overview.json() as { items: { text: string }[] }).items;
  assert.match(problem!.text, /group workers has messages that the roles of its consumers may not see, 2 messages/);
});
