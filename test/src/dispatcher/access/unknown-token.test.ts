import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MemoryDispatcher } from '../../support/memory-dispatcher.js';

const service = (code: number | string, more: object = {}) => ({
  code,
  name: `s${code}`,
  providers: 'dynamic',
  ...more,
});

test('rejects a peer without a valid token before creating any state for it', async () => {
  const made = await MemoryDispatcher.start([service(100)], { tokens: ['right'] });
  const peer = await made.peer();
  assert.equal(peer.closed, 'UNAUTHENTICATED');
  assert.equal(made.sessions.length, 0);
});
