import assert from 'node:assert/strict';
import { test } from 'node:test';
import { items, member, numbers, settled, startQueueSystem, stored } from '../support/queue-clients.js';

test('delivers to connected members, and an unresponsive member holds at most its window until it times out', async () => {
  const system = await startQueueSystem({ ackTimeout: '30s' });
  const provider = system.provider();
  const group = [
    await member(system, { window: 5 }),
    await member(system, { window: 50 }),
    await member(system, { window: 50 }),
  ];
  group[0]!.kill();
  await stored(system);
  await items(system, provider, 20);
  await stored(system);
  assert.equal(group[1]!.got.length + group[2]!.got.length, 20);
  assert.equal(group[0]!.got.length, 0);

  const silent = await member(system, { window: 5 });
  system.kill(silent.client.connection, false);
  await settled(
    system,
    provider.publishMany(
      4001,
      Array.from({ length: 10 }, () => ({ body: '99' })),
    ),
  );
  await stored(system);
  assert.ok(group[1]!.got.length + group[2]!.got.length >= 25);
  await system.advance(60_000);
  const got = [...group[1]!.got, ...group[2]!.got];
  assert.equal(new Set(got.map(({ sequence }) => sequence)).size, 30);
});

test('redelivers only the unacknowledged messages of a lost member, flagged as redelivered', async () => {
  const system = await startQueueSystem();
  const one = await member(system, { window: 12 });
  await items(system, system.provider(), 12);
  await stored(system);
  for (const message of one.got.slice(0, 2)) await settled(system, message.ack());
  const other = await member(system);
  assert.equal(other.got.length, 0);
  one.kill();
  await stored(system);
  assert.deepEqual(numbers(other.got), [3, 4, 5, 6, 7, 8, 9, 10, 11, 12]);
  assert.ok(other.got.every(({ redelivered, deliveries }) => redelivered && deliveries === 2));
});
