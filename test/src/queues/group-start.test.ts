// Which messages a group gets, whenever and with whatever filter its first consumer starts.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ConsumeOptions } from '@trunkline/subscriber/core';
import { configure } from '../support/memory-dispatcher.js';
import { QUEUE, settled, startQueueSystem, stored } from '../support/memory-queue-system.js';
import type { MemorySystem } from '../support/memory-system.js';

const EU = 'tag == "eu"';

async function publish(system: MemorySystem, ...tags: string[]): Promise<void> {
  const messages = tags.map((tag) => ({ body: tag, tag }));
  await settled(system, system.provider().publishMany(QUEUE, messages));
}

/** Runs a consumer until the queue is quiet, and returns its messages, gaps and refusal. */
async function consume(system: MemorySystem, options: ConsumeOptions): Promise<string[]> {
  const lines: string[] = [];
  const consumer = system.client().consume(QUEUE, options, ({ tag }) => void lines.push(tag));
  consumer.on('gap', ({ count }) => lines.push(`gap ${count}`));
  consumer.on('end', ({ code }) => lines.push(code));
  await system.advance(200);
  await settled(system, consumer.stop());
  return lines;
}

function reload({ server }: MemorySystem, options: object): void {
  server.configuration = configure([{ code: QUEUE, kind: 'queue', ...options }], { dataDirectory: '/data' });
  server.reload(server.configuration);
}

for (const storage of ['disk', 'memory']) {
  test(`declared groups get all their messages in any order of start, with storage in ${storage}`, async () => {
    const system = await startQueueSystem({ storage, groups: ['eu', 'billing', 'shipping'] });
    await system.server.restart();
    await publish(system, 'us', 'eu');
    assert.deepEqual(await consume(system, { group: 'eu', filter: EU }), ['eu']);
    assert.deepEqual(await consume(system, { group: 'billing' }), ['us', 'eu']);
    assert.deepEqual(await consume(system, { group: 'shipping' }), ['us', 'eu']);
    assert.equal(system.server.owner.queues.find(QUEUE)!.depth, 0);
  });
}

test('a late group gets one gap for the deleted messages, unless it starts at the end', async () => {
  const system = await startQueueSystem();
  await publish(system, 'a', 'b');
  assert.deepEqual(await consume(system, { group: 'billing' }), ['a', 'b']);
  await publish(system, 'c');
  assert.deepEqual(await consume(system, { group: 'shipping' }), ['gap 2', 'c']);
  assert.deepEqual(await consume(system, { group: 'shipping' }), []);
  assert.deepEqual(await consume(system, { group: 'audit', start: 'latest' }), []);
});

test('a late filtered group gets a gap for messages that were deleted behind an unfinished one', async () => {
  const system = await startQueueSystem();
  await settled(system, system.provider().publish(QUEUE, 'later', { tag: 'eu', delayMs: 3_600_000 }));
  await publish(system, 'us', 'us');
  assert.deepEqual(await consume(system, { group: 'eu', filter: EU }), []);
  assert.deepEqual(await consume(system, { group: 'us', filter: 'tag == "us"' }), ['gap 2']);
});

test('a group that a reload declares keeps its gap and messages through a crash and its removal from the list', async () => {
  const system = await startQueueSystem();
  await publish(system, 'a');
  await consume(system, { group: 'billing' });
  reload(system, { groups: ['shipping'] });
  await publish(system, 'b');
  await consume(system, { group: 'billing' });
  await assert.rejects(settled(system, system.client().queues.deleteGroup(QUEUE, 'shipping')), /"groups" first/);
  reload(system, {});
  await stored(system);
  await system.server.restart();
  assert.deepEqual(await consume(system, { group: 'shipping' }), ['gap 1', 'b']);
  assert.equal(await settled(system, system.client().queues.deleteGroup(QUEUE, 'shipping')), true);
});

test('a declaration at run time has its groups again after a restart', async () => {
  const system = await startQueueSystem();
  const { queues } = system.client();
  await settled(system, queues.declare(77, { groups: ['billing'] }));
  await settled(system, queues.declare(78, { groups: ['billing'], storage: 'memory' }));
  await system.server.restart();
  for (const code of [77, 78]) assert.deepEqual([...system.server.owner.queues.find(code)!.groups.keys()], ['billing']);
});

test('a consumer that omits the stored filter is refused, and "true" replaces the filter', async () => {
  const system = await startQueueSystem();
  await consume(system, { group: 'g', filter: EU });
  await publish(system, 'us', 'eu');
  await system.server.restart();
  assert.deepEqual(await consume(system, { group: 'g' }), ['FILTER_INVALID']);
  assert.equal(system.server.owner.queues.find(QUEUE)!.groups.get('g')!.filter!.text, EU);
  assert.deepEqual(await consume(system, { group: 'g', filter: 'true' }), ['us', 'eu']);
  await publish(system, 'us');
  assert.deepEqual(await consume(system, { group: 'g' }), ['us']);
});

test('the filter "true" joins the running consumers of a group only if they have no other', async () => {
  const system = await startQueueSystem();
  system.client().consume(QUEUE, { group: 'all' }, () => {});
  system.client().consume(QUEUE, { group: 'eu', filter: EU }, () => {});
  await stored(system);
  assert.deepEqual(await consume(system, { group: 'all', filter: 'true' }), []);
  for (const filter of ['true', ''])
    assert.deepEqual(await consume(system, { group: 'eu', filter }), ['FILTER_INVALID']);
});

test('a late group gets a gap for consumed messages, but not for removed ones, also after a crash', async () => {
  const system = await startQueueSystem();
  const [provider, client] = [system.provider(), system.client()];
  for (const body of 'abcde') await settled(system, provider.publish(QUEUE, body));
  for (const sequence of [1, 3]) await settled(system, client.queues.remove(QUEUE, sequence));
  await system.server.restart();
  const missedBy = async (group: string) => {
    const counts: number[] = [];
    const consumer = system.client().consume(QUEUE, { group }, () => {});
    consumer.on('gap', ({ count }) => counts.push(count));
    await system.advance(500);
    return counts;
  };
  assert.deepEqual([await missedBy('first'), await missedBy('late')], [[], [3]]);
});

test('a full queue without a named group names the remedy for private copies', async () => {
  const system = await startQueueSystem({ maxMessages: 1 });
  const provider = system.provider();
  await settled(
    system,
    system
      .client()
      .consume(QUEUE, { group: null }, () => {})
      .accepted(),
  );
  await settled(system, provider.publish(QUEUE, 'a'));
  await assert.rejects(settled(system, provider.publish(QUEUE, 'b')), { code: 'QUEUE_FULL', message: /"dropOldest"/ });
});
