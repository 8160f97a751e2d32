import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MemoryDispatcher } from '../../support/memory-dispatcher.js';

const HIGHEST = 2 ** 32 - 1;

test('generation numbers wrap around to 1, and a late response from the previous generation triggers CANCEL', async () => {
  const made = await MemoryDispatcher.start([{ code: 100, linger: '1s' }]);
  Reflect.set(made.dispatcher.core, 'generations', HIGHEST - 1);
  const provider = await made.provider(100);
  const subscriber = await made.peer();
  subscriber.request(100, 1);
  await made.settle();
  const [first] = provider.take('REQUEST');
  provider.respond(first!, 'old');
  provider.withdraw(100);
  await made.settle();
  provider.offer(100);
  await made.settle();
  const [second] = provider.take('REQUEST');
  assert.deepEqual([first!.generation, second!.generation, second!.line], [HIGHEST, 1, first!.line]);
  provider.take();
  provider.respond(second!, 'new');
  provider.respond(first!, 'late');
  await made.settle();
  assert.deepEqual(
    provider.take().map(({ type, generation }) => [type, generation]),
    [['CANCEL', HIGHEST]],
  );
  const seen = subscriber.take('RESPONSE').map(({ body, generation }) => [body, generation]);
  assert.deepEqual(seen, [
    ['old', HIGHEST],
    ['new', 1],
  ]);
});
