import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Subscription as Request } from '@trunkline/publisher/core';
import type { Subscription } from '@trunkline/subscriber/core';
import { MemorySystem } from '../support/memory-system.js';

/** Starts a stream that retains the responses "a" and "b". */
async function start() {
  const system = await MemorySystem.start([{ code: 1, keep: { ring: 10 } }]);
  const provider = system.provider();
  const requests: Request[] = [];
  provider.provide(1, (request) => {
    requests.push(request);
    for (const body of ['a', 'b']) request.respond(body);
  });
  system.client().subscribe(1, {}, () => {});
  await system.settle();
  const subscription = system.client().subscribe(1);
  const seen: string[] = [];
  subscription.on('snapshot', () => seen.push('snapshot'));
  subscription.on('status', ({ state }) => seen.push(state));
  subscription.on('end', () => seen.push('end'));
  const loop = async (source: Subscription = subscription, pause = 10) => {
    for await (const message of source) {
      await system.sleep(pause);
      seen.push(message.text());
    }
  };
  return { system, provider, request: requests[0]!, subscription, seen, loop };
}

test('a slow loop finishes earlier messages before each event', async () => {
  const { system, request, seen, loop } = await start();
  const done = loop();
  await system.settle();
  request.respond('c');
  request.end();
  await system.advance(100);
  await done;
  assert.deepEqual(seen, ['live', 'a', 'b', 'snapshot', 'c', 'ended', 'end']);
});

test('a status event waits for the slower of two loops', async () => {
  const { system, provider, subscription, seen, loop } = await start();
  void loop(subscription, 1);
  void loop(subscription, 20);
  await system.settle();
  void provider.close();
  await system.advance(100);
  assert.deepEqual(seen, ['live', 'a', 'b', 'a', 'b', 'snapshot', 'stale']);
});

test('a loop that starts after accepted() receives the snapshot before its event', async () => {
  const { system, subscription, seen, loop } = await start();
  void Promise.all([subscription.accepted()]).then(() => loop());
  await system.advance(100);
  assert.deepEqual(seen, ['live', 'a', 'b', 'snapshot']);
});

test('events are emitted if nothing reads the messages', async () => {
  const { system, subscription, seen } = await start();
  void subscription.accepted();
  await system.advance(100);
  assert.deepEqual(seen, ['live', 'snapshot']);
});

test('events continue for a listener after a loop has exited', async () => {
  const { system, subscription, seen } = await start();
  subscription.on('message', () => {});
  const iterator = subscription[Symbol.asyncIterator]();
  await system.settle();
  assert.deepEqual(seen, ['live']);
  await iterator.return();
  assert.deepEqual(seen, ['live', 'snapshot']);
});

test('concurrent next() calls are not held up by an event between their messages', async () => {
  const { system, request, subscription } = await start();
  const iterator = subscription[Symbol.asyncIterator]();
  const results = Promise.all([iterator.next(), iterator.next(), iterator.next()]);
  await system.settle();
  request.respond('c');
  await system.settle();
  assert.deepEqual(
    (await results).map(({ value }) => value?.text()),
    ['a', 'b', 'c'],
  );
});

for (const event of ['end', 'status', 'gap'] as const) {
  test(`a loop body can wait for the ${event} event, with further messages buffered`, async () => {
    const { system, request, subscription } = await start();
    const bodies: string[] = [];
    await system.settle();
    const emitted = new Promise<void>((resolve) => subscription.on(event, () => resolve()));
    void (async () => {
      for await (const message of subscription) {
        await emitted;
        bodies.push(message.text());
      }
    })();
    if (event === 'end') request.end();
    else if (event === 'gap') request.gap();
    else request.stale('closed');
    await system.advance(2500);
    assert.deepEqual(bodies, ['a', 'b']);
  });
}

test('events wait for a loop as long as each iteration takes less than two seconds', async () => {
  const { system, request, subscription, seen, loop } = await start();
  void loop(subscription, 1900);
  await system.settle();
  request.respond('c');
  request.end();
  await system.advance(6000);
  assert.deepEqual(seen, ['live', 'a', 'b', 'snapshot', 'c', 'ended', 'end']);
});
