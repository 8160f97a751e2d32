import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MemoryDispatcher } from '../../support/memory-dispatcher.js';

const service = { code: 100, name: 'test', providers: 'dynamic' };

test('cancelled requests do not accumulate in the queue of a provider that never answers', async () => {
  const made = await MemoryDispatcher.start([{ ...service, requestWindow: 1 }]);
  await made.provider(100);
  const subscriber = await made.peer();
  for (let request = 1; request <= 2000; request++) {
    subscriber.request(100, request, { params: request });
    if (request > 1) subscriber.cancel(request);
  }
  await made.settle();
  const [provider] = made.sessions.flatMap((peer) => peer.provider ?? []);
  assert.ok(provider!.pacer.size < 200, `${provider!.pacer.size} requests are queued`);
  assert.equal(provider!.upstreams.size, 1);
});
