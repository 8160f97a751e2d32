import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { getHeapStatistics } from 'node:v8';
import { collectAll } from '@trunkline/proto/internal/node';
import { MemoryAmqpBroker, table, text } from '../../../support/memory-amqp-broker.js';

async function liveHeap(): Promise<number> {
  collectAll();
  // node:test keeps a record of each promise until the turn after its collection.
  await setImmediate();
  collectAll();
  return getHeapStatistics().used_heap_size;
}

test('an idle queue takes less than 4 kB of heap, also after its counts have been read', async () => {
  const QUEUES = 5000;
  const world = await MemoryAmqpBroker.start();
  const client = world.connect();
  const before = await liveHeap();
  for (let index = 0; index < QUEUES; index++) client.count(await client.queue(`q${index}`));
  const bytes = ((await liveHeap()) - before) / QUEUES;
  assert.ok(bytes < 4000, `${bytes} bytes per queue`);
  assert.equal(client.count('q0'), 0);
});

test('a restart rewrites the record of a consumer group only if the group had consumers', async () => {
  const world = await MemoryAmqpBroker.start();
  const client = world.connect();
  for (const name of ['empty', 'filled', 'busy']) await client.queue(name, { durable: true });
  await client.fill('filled', 'a');
  await client.fill('busy', 'b');
  await client.consume('busy');
  await world.advance(1000);
  const { disk } = world.queues;
  const { attach } = disk;
  const written: string[] = [];
  disk.attach = () => {
    const store = attach.call(disk);
    const { commit } = store;
    store.commit = (changes) => {
      written.push(...changes.put.keys());
      return commit.call(store, changes);
    };
    return store;
  };
  await world.crash();
  const { id } = world.broker.queues.named('/', 'busy')!.queue;
  assert.deepEqual([...new Set(written.filter((key) => key.startsWith('group/')))], [`group/${id}/amqp`]);
});

test('binding twice and unbinding work for a queue with few bindings and with many', async () => {
  const world = await MemoryAmqpBroker.start();
  const client = world.connect();
  await client.queue('q');
  const { bindings } = world.broker.vhosts.get('/')!.queues.get('q')!;
  const args = table({ any: text('value') });
  const keys = Array.from({ length: 40 }, (_, index) => `key${index}`);
  for (const [index, key] of keys.entries()) {
    for (const each of [table(), args, table(), args]) await client.bind('amq.direct', 'q', key, each);
    assert.equal(bindings.size, 2 * (index + 1));
  }
  for (const key of keys) {
    await client.unbind('amq.direct', 'q', key);
    client.send('amq.direct', key, 'routed');
    await world.settle();
    await client.unbind('amq.direct', 'q', key, args);
    client.send('amq.direct', key, 'unroutable');
    await world.settle();
  }
  assert.deepEqual([bindings.size, client.count('q')], [0, keys.length]);
});
