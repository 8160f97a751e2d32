import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Subscription as Request } from '@trunkline/publisher/core';
import type { QueueMessage } from '@trunkline/subscriber/core';
import { QUEUE, startQueueSystem, stored, texts } from '../support/memory-queue-system.js';

test('a recorded stream runs without subscribers, and a disconnected group misses nothing', async () => {
  const params = { symbol: 'ACME' };
  const system = await startQueueSystem({}, [{ code: 1, record: { queue: QUEUE, params: [params] } }]);
  const provider = system.provider();
  const running: Request[] = [];
  provider.provide(1, (request) => {
    running.push(request);
  });
  await stored(system);
  assert.deepEqual(
    running.map((request) => request.params),
    [params],
  );
  const got: QueueMessage[] = [];
  const first = system.client();
  first.consume(QUEUE, { group: 'g' }, (message) => void got.push(message));
  await stored(system);
  running[0]!.respond('one', { key: 'k', attrs: { n: 1 } });
  await stored(system);
  await first.close();
  running[0]!.respond('two');
  await stored(system);
  system.client().consume(QUEUE, { group: 'g' }, (message) => void got.push(message));
  await stored(system);
  assert.deepEqual(texts(got), ['one', 'two']);
  assert.equal(got[0]!.key, 'k');
  assert.deepEqual({ ...got[0]!.attrs }, { n: 1, originCode: 1, originParams: '{"symbol":"ACME"}' });

  // The dispatcher resubscribes when the provider ends a recorded stream.
  running[0]!.end();
  await system.advance(1500);
  assert.equal(running.length, 2);
  const live: string[] = [];
  const subscription = system.client().subscribe(1, { params }, (message) => void live.push(message.text()));
  await stored(system);
  running[1]!.respond('three');
  await stored(system);
  await subscription.unsubscribe();
  await stored(system);
  running[1]!.respond('four');
  await stored(system);
  assert.deepEqual(live, ['three']);
  assert.deepEqual(texts(got), ['one', 'two', 'three', 'four']);
  assert.equal(running.length, 2);
});

test('a full recording queue does not affect live subscribers', async () => {
  const system = await startQueueSystem({ maxMessages: 1 }, [{ code: 1, record: { queue: QUEUE, params: 'active' } }]);
  const provider = system.provider();
  provider.provide(1, (request) => {
    for (const text of ['a', 'b', 'c']) request.respond(text);
  });
  const live: string[] = [];
  system.client().subscribe(1, {}, (message) => void live.push(message.text()));
  await stored(system);
  assert.deepEqual(live, ['a', 'b', 'c']);
  assert.equal(system.server.owner.queues.find(QUEUE)!.depth, 1);
  assert.equal(system.server.owner.core.counters.unrecorded, 2);
});

test('a slow store applies backpressure to the recorded provider, without loss and with limited memory', async () => {
  const system = await startQueueSystem({}, [{ code: 1, record: { queue: QUEUE, params: [1] } }]);
  const provider = system.provider();
  let taken = 0;
  let request: Request | undefined;
  provider.provide(1, (given) => {
    request = given;
  });
  await stored(system);
  const body = new Uint8Array(64 * 1024);
  const respond = () => {
    while (taken < 1000 && request!.respond(body)) taken++;
  };
  system.server.disk.behaviour.flush = [10_000, 10_000];
  for (let round = 0; round < 20; round++) {
    respond();
    await system.advance(10);
  }
  const minBytes = 4 * 1024 * 1024;
  // The SDK buffers up to eight receive windows.
  assert.ok(taken * body.length >= minBytes && taken * body.length < 11 * minBytes, `${taken} responses were accepted`);
  system.server.disk.behaviour.flush = [0, 2];
  await system.advance(20_000);
  for (let round = 0; round < 200 && taken < 1000; round++) {
    respond();
    await system.advance(10);
  }
  await stored(system);
  assert.equal(taken, 1000);
  assert.equal(system.server.owner.queues.find(QUEUE)!.depth, 1000);
});

test('a call after an invalidation does not join a recorded run that began before it, and both are recorded', async () => {
  const service = { code: 1, cache: '1m', deadline: '1m', record: { queue: QUEUE, params: [1] } };
  const system = await startQueueSystem({}, [service]);
  const runs: Request[] = [];
  system.provider().provide(1, (run) => void runs.push(run));
  await stored(system);
  const client = system.client();
  await Promise.all([client.request(0, { params: { do: 'invalidate', code: 1 } }), system.advance(100)]);
  const later = client.request(1, { params: 1 });
  await system.advance(100);
  for (const [index, run] of runs.entries()) run.respond(`run ${index}`, { final: true });
  await system.advance(3000);
  const { depth } = system.server.owner.queues.find(QUEUE)!;
  assert.deepEqual([(await later).text(), depth, runs.length], ['run 1', 2, 3]);
});
