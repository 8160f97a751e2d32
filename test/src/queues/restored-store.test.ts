import assert from 'node:assert/strict';
import { test } from 'node:test';
import { RESTORE_RECORD } from '../../../dispatcher/dist/queues/storage/store.js';
import { startTenants } from './tenants.js';

test('a consumer without a group gets a gap after a restore, and none after a later restart', async () => {
  const { system, publish, watch } = await startTenants();
  const { consumer, started } = await watch({ group: null, ack: 'auto' });
  const gaps: string[] = [];
  consumer.on('gap', ({ reason }) => gaps.push(reason));
  await publish('1 2');
  await system.advance(1000);
  assert.equal(started(), '1 2');

  // This is the state of a restored queue that has grown to the consumer's position again.
  system.server.disk.crash();
  const store = system.server.disk.attach();
  await store.open();
  const put = new Map([[RESTORE_RECORD, new Uint8Array(8).fill(7)]]);
  await Promise.all([store.commit({ append: [], put, trim: [], drop: [] }), system.advance(100)]);
  await system.server.restart();
  await system.advance(10_000);
  assert.deepEqual([gaps, started()], [['history lost'], '1 2']);

  await system.server.restart();
  await system.advance(10_000);
  await publish('3');
  assert.deepEqual([gaps, started()], [['history lost'], '3']);
});
