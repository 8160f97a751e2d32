import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MemoryDispatcher } from '../../support/memory-dispatcher.js';

const service = (code: number | string, more: object = {}) => ({
  code,
  name: `s${code}`,
  providers: 'dynamic',
  ...more,
});

test('two overflow policies in one session get separate lanes', async () => {
  const made = await MemoryDispatcher.start([service(100)]);
  const provider = await made.provider(100);
  const peer = await made.peer();
  peer.request(100, 1, { overflow: 'latest' });
  peer.request(100, 2, { overflow: 'dropOldest' });
  await made.settle();
  provider.respond(provider.take('REQUEST')[0]!, 'x');
  await made.settle();
  assert.equal(new Set(peer.take('RESPONSE').map(({ line }) => line)).size, 2);
});
