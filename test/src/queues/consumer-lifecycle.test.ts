import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Client, Consumer, QueueMessage } from '@trunkline/subscriber/core';
import { nothing } from '../support/memory-dispatcher.js';
import type { MemorySystem } from '../support/memory-system.js';
import { items, member, numbers, QUEUE, settled, startQueueSystem, stored } from '../support/queue-clients.js';

type Leave = (system: MemorySystem, client: Client, consumers: readonly Consumer[]) => unknown;

const ways: Record<string, Leave> = {
  'closes gracefully': (_parts, client) => client.close(),
  'is killed': (system, client) => system.kill(client.connection),
  'disappears silently': (system, client) => system.kill(client.connection, false),
  'closes its consumers one by one': async (system, _client, consumers) => {
    for (const consumer of consumers) await settled(system, consumer.close());
  },
  'closes half of its consumers and is killed': async (system, client, consumers) => {
    for (const consumer of consumers.slice(10)) void consumer.close();
    await system.settle();
    system.kill(client.connection);
  },
  'is kicked by an operator': (system, client) => {
    const { dispatcher } = system.server;
    for (const peer of [...dispatcher.peers.values()]) if (peer.requests.size > 0) dispatcher.kick(peer.id);
    return client;
  },
};

for (const [what, leave] of Object.entries(ways)) {
  test(`a client that ${what} leaves only its named groups behind, and its messages are redelivered`, async () => {
    const system = await startQueueSystem({ ackTimeout: '8s' });
    const { runtime: world, owner: dispatcher } = system.server;
    await items(system, system.provider(), 5);
    const queue = dispatcher.queues.find(QUEUE)!;
    await system.advance(5000);
    const timers = world.timers.size;
    const sessions = dispatcher.peers.size;
    const client = system.client();
    const consumers = Array.from({ length: 20 }, (_, index) => {
      const group = index % 2 === 0 ? { group: null } : { group: `g${index % 6}` };
      const filter = index % 6 === 3 ? { filter: 'key == ""' } : {};
      return client.consume(QUEUE, { start: 'earliest', ack: 'manual', ...group, ...filter }, () => {});
    });
    await stored(system);
    assert.equal(queue.privateGroups.size, 10);
    const out = () => [...queue.allGroups()].reduce((sum, { inFlightCount }) => sum + inFlightCount, 0);
    assert.equal(out(), 13 * 5);
    await leave(system, client, consumers);
    await system.advance(10_000);
    await client.close();
    await system.advance(60_000);
    assert.deepEqual(system.server.leftovers(), nothing);
    assert.deepEqual([dispatcher.peers.size, world.timers.size], [sessions, timers]);
    assert.deepEqual([out(), queue.privateGroups.size], [0, 0]);
    for (const { members, waitingCount } of queue.groups.values()) {
      assert.deepEqual([members.length, waitingCount], [0, 5]);
    }
    // The groups have not advanced, so a new consumer receives every message.
    const other = await member(system, { group: 'g1' });
    assert.deepEqual(numbers(other.got), [1, 2, 3, 4, 5]);
  });
}

test('consume, close and consume in one tick deliver each message once and none to the closed consumer', async () => {
  const system = await startQueueSystem();
  const client = system.client();
  const first: QueueMessage[] = [];
  const second: QueueMessage[] = [];
  const options = { group: 'g', ack: 'manual', window: 10 } as const;
  const closed = client.consume(QUEUE, options, (message) => void first.push(message));
  void closed.close();
  const consumer = client.consume(QUEUE, options, (message) => void second.push(message));
  await items(system, system.provider(), 20);
  await stored(system);
  assert.deepEqual([closed.state, consumer.state], ['ended', 'active']);
  assert.deepEqual([numbers(first), numbers(second)], [[], [1, 2, 3, 4, 5, 6, 7, 8, 9, 10]]);
  const group = system.server.owner.queues.find(QUEUE)!.groups.get('g')!;
  assert.deepEqual([group.members.length, group.inFlightCount], [1, 10]);
  await settled(system, consumer.close());
  const other = await member(system);
  assert.deepEqual(
    [second.length, other.got.length, other.got.every(({ deliveries }) => deliveries <= 2)],
    [10, 20, true],
  );
});

test('two consumers of one client in the same group are independent members', async () => {
  const system = await startQueueSystem();
  const client = system.client();
  const got: QueueMessage[][] = [[], []];
  const [one, two] = got.map((seen) =>
    client.consume(QUEUE, { group: 'g', window: 4, ack: 'manual' }, (message) => void seen.push(message)),
  );
  await items(system, system.provider(), 8);
  await stored(system);
  assert.deepEqual([got[0]!.length, got[1]!.length], [4, 4]);
  await settled(system, Promise.all([one!.close(), one!.close()]));
  for (const message of got[1]!.splice(0)) await settled(system, message.ack());
  await stored(system);
  assert.equal(two!.state, 'active');
  assert.deepEqual(numbers(got[1]!), numbers(got[0]!), "the closed consumer's messages go to the remaining one");
  for (const message of got[1]!) await settled(system, message.ack());
  assert.equal(system.server.owner.queues.find(QUEUE)!.depth, 0);
});

test('does not retry a refused consumer in the next session', async () => {
  const system = await startQueueSystem();
  const client = system.client();
  const ends: string[] = [];
  for (const [code, options] of [
    [99, {}],
    [QUEUE, { filter: 'key ==' }],
  ] as const) {
    client.consume(code, { group: 'g', ...options }, () => {}).on('end', (error) => ends.push(error.code));
  }
  const sound = client.consume(QUEUE, { group: 'sound' }, () => {});
  await stored(system);
  assert.deepEqual(ends.toSorted(), ['FILTER_INVALID', 'UNKNOWN_SERVICE']);
  const asked = () => system.wire.filter(({ from, type }) => type === 'REQUEST' && !from.startsWith('from')).length;
  const before = asked();
  await system.server.restart();
  await system.advance(5000);
  assert.equal(sound.state, 'active');
  assert.equal(asked() - before, 1);
  assert.equal(ends.length, 2);
});
