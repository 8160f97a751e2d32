import assert from 'node:assert/strict';
import { test } from 'node:test';
import { QUEUE, settled, stored } from '../support/memory-queue-system.js';
import { startTenants } from './tenants.js';

test('a group survives a crash after its position has passed a removed job that still runs', async () => {
  const { system, admin, publish, worker, group } = await startTenants({ retain: '1h' });
  await publish('1 2 3');
  const { ack, client } = await worker();
  await ack('2');
  await settled(system, admin.queues.remove(QUEUE, 1));
  await ack('3');
  system.kill(client.connection, false);
  await system.server.restart();
  await system.advance(10_000);
  const restored = await group();
  assert.deepEqual([restored?.name, restored?.position], ['g', 3]);
});

test('a filtered group gets no gap after a crash for a removed message that it had skipped', async () => {
  const { system, admin, publish, worker } = await startTenants({ retain: '1h' });
  const { consumer } = await worker({ filter: 'key == "b"' });
  const gaps: unknown[] = [];
  consumer.on('gap', (gap) => gaps.push(gap));
  await publish('a1');
  await publish('a2');
  await settled(system, admin.queues.remove(QUEUE, 1));
  await stored(system);
  await system.server.restart();
  await system.advance(10_000);
  assert.deepEqual([consumer.state, gaps], ['active', []]);
});
