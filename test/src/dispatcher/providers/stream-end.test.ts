import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MemoryDispatcher, nothing } from '../../support/memory-dispatcher.js';

const service = { code: 100, name: 'test', providers: 'dynamic' };

test('maps an unknown END code to REFUSED and an empty END code to COMPLETED', async () => {
  for (const [sent, told] of [
    ['SOMETHING_NEW', 'REFUSED'],
    ['', 'COMPLETED'],
    ['EXITED', 'EXITED'],
  ] as const) {
    const made = await MemoryDispatcher.start([service]);
    const provider = await made.provider(100);
    const subscriber = await made.peer();
    subscriber.request(100, 1);
    await made.settle();
    const request = provider.take('REQUEST')[0]!;
    provider.answer(request);
    provider.end(request, { code: sent });
    await made.settle();
    assert.deepEqual(
      subscriber.take('END').map(({ fields }) => fields.code),
      [told],
    );
    assert.deepEqual(made.leftovers(), nothing);
  }
});
