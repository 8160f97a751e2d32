import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MemoryDispatcher } from '../../support/memory-dispatcher.js';

test('refuses a second overflow policy for a group that the session has already joined', async () => {
  const service = { code: 100, returnHandlers: ['group'], overflow: ['dropOldest', 'disconnect'] };
  const made = await MemoryDispatcher.start([service]);
  const provider = await made.provider(100);
  const peer = await made.peer();
  const options = { group: 'g', filter: 'key == "k"' };
  peer.request(100, 1, options);
  await made.settle();
  provider.answer(provider.take('REQUEST')[0]!);
  await made.settle();
  peer.request(100, 2, { ...options, overflow: 'disconnect' });
  peer.request(100, 3, options);
  await made.settle();
  const answers = peer.take().map(({ type, fields }) => [type, fields.request, fields.code]);
  assert.deepEqual(answers, [
    ['ACCEPTED', 1, undefined],
    ['REFUSED', 2, 'OVERFLOW_NOT_ALLOWED'],
    ['ACCEPTED', 3, undefined],
  ]);
  peer.cancel(1);
  peer.cancel(3);
  await made.settle();
  assert.equal(made.dispatcher.core.filters.size, 0);
});
