import assert from 'node:assert/strict';
import { test } from 'node:test';
import { payload, Type } from '@trunkline/proto/internal';
import type { QueueMessage } from '@trunkline/subscriber/core';
import { QUEUE, settled, startQueueSystem, stored, texts } from '../support/memory-queue-system.js';
import { items, member } from '../support/queue-clients.js';

test('an invalid acknowledgement fails only its own call', async () => {
  const system = await startQueueSystem();
  const one = await member(system, { window: 5 });
  const other = await member(system, { window: 5 });
  await items(system, system.provider(), 10);
  await stored(system);
  const [first, second, third] = one.got;
  await settled(system, first!.ack());
  await assert.rejects(settled(system, first!.ack()), { code: 'NOT_HELD' });
  await settled(system, second!.nack({ delayMs: 60_000 }));
  await assert.rejects(settled(system, second!.ack()), { code: 'NOT_HELD' });
  const { session } = one.client.connection;
  assert.ok(session !== undefined);
  // Reconnect, so that the third message belongs to an earlier session.
  system.server.network.cut(system.server.configuration.listen[0]!.address);
  await system.settle();
  system.server.network.restore(system.server.configuration.listen[0]!.address);
  await system.advance(5000);
  await assert.rejects(settled(system, third!.ack()), { code: 'NOT_HELD' });
  // Both consumers are still active and hold all of the remaining messages.
  const { queues } = system.server.owner;
  assert.equal(queues.find(4001)!.groups.get('g')!.inFlightCount, 8);
  assert.equal(one.consumption.state, 'active');
  assert.equal(other.consumption.state, 'active');
});

test('an out-of-range delay fails only its own call, and the messages stay in flight', async () => {
  const system = await startQueueSystem();
  const one = await member(system);
  await items(system, system.provider(), 3);
  await stored(system);
  for (const delayMs of [1e12, -1, -0.5, Number.NaN]) {
    await assert.rejects(settled(system, one.got[0]!.nack({ delayMs })), { code: 'OPTION_INVALID' });
  }
  for (const timeMs of [0, 1e12, -0.5]) {
    await assert.rejects(settled(system, one.got[0]!.extend({ timeMs })), { code: 'OPTION_INVALID' });
  }
  assert.equal(system.server.owner.queues.find(4001)!.groups.get('g')!.inFlightCount, 3);
  for (const message of one.got) await settled(system, message.ack());
});

test('an ack that is repeated, follows a nack, or names another session or an unknown sequence fails alone', async () => {
  const system = await startQueueSystem({ ackTimeout: '1h' });
  const provider = system.provider();
  const client = system.client();
  const held: QueueMessage[] = [];
  const consumer = client.consume(QUEUE, { group: 'g', ack: 'manual', window: 10 }, (message) => {
    held.push(message);
  });
  const other: QueueMessage[] = [];
  const second = system.client().consume(QUEUE, { group: 'h', ack: 'manual' }, (message) => void other.push(message));
  await settled(system, provider.publishMany(QUEUE, [{ body: 'a' }, { body: 'b' }, { body: 'c' }, { body: 'd' }]));
  await stored(system);
  const [a, b, c, d] = held.splice(0);
  await settled(system, a!.ack());
  await assert.rejects(settled(system, a!.ack()), { code: 'NOT_HELD' });
  await settled(system, b!.nack({ delayMs: 1000 }));
  await assert.rejects(settled(system, b!.ack()), { code: 'NOT_HELD' });
  await assert.rejects(settled(system, b!.extend()), { code: 'NOT_HELD' });
  // Send acknowledgements that the SDK never would: an unknown sequence, another consumer's line ID, and malformed
  // ranges.
  const { session } = client.connection;
  const failures: unknown[] = [];
  const line = consumer.target!.line;
  const settle = (to: number, call: number, ranges: number[]) =>
    session!.send({ type: Type.ACK, code: QUEUE, line: to }, payload.settle.encode({ call, ranges }));
  const from = system.wire.length;
  settle(line, 77_001, [999, 999]);
  settle(second.target!.line, 77_002, [1, 1]);
  settle(line, 77_003, [3]);
  settle(line, 77_004, [4, 2]);
  await stored(system);
  for (const { type } of system.wire.slice(from)) if (type === 'SETTLED') failures.push(type);
  assert.equal(failures.length, 4, 'each call gets a reply');
  // The other in-flight messages of both consumers are unaffected.
  await settled(system, c!.ack());
  await settled(system, d!.ack());
  for (const message of other) await settled(system, message.ack());
  await system.advance(1500);
  assert.deepEqual(texts(held), ['b:2']);
  assert.equal(consumer.state, 'active');
});

test('rejects the ack of a message delivered in an earlier session', async () => {
  const system = await startQueueSystem();
  const provider = system.provider();
  const client = system.client();
  const held: QueueMessage[] = [];
  client.consume(QUEUE, { group: 'g', ack: 'manual' }, (message) => void held.push(message));
  await settled(system, provider.publish(QUEUE, 'a'));
  await stored(system);
  // Wait for the next commit, which stores the delivery count.
  await system.advance(100);
  await system.server.restart();
  await system.advance(3000);
  const [before, after] = held;
  await assert.rejects(settled(system, before!.ack()), { code: 'NOT_HELD' });
  assert.deepEqual(texts(held), ['a', 'a:2']);
  await settled(system, after!.ack());
  assert.equal(system.server.owner.queues.find(QUEUE)!.depth, 0);
});
