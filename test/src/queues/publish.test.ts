import assert from 'node:assert/strict';
import { test } from 'node:test';
import { PublishManyError } from '@trunkline/publisher/core';
import type { QueueMessage } from '@trunkline/subscriber/core';
import { QUEUE, settled, startQueueSystem, stored, texts } from '../support/memory-queue-system.js';

test('publish resolves with the sequence, and consumers receive the message', async () => {
  const system = await startQueueSystem();
  const provider = system.provider();
  const client = system.client();
  const got: QueueMessage[] = [];
  client.consume(QUEUE, { group: 'g' }, (message) => void got.push(message));
  await system.settle();
  const one = provider.publish(QUEUE, { price: 1.5 }, { tag: 't', key: 'k', attrs: { n: 7 } });
  const two = provider.publish(QUEUE, 'text');
  assert.equal(provider.unconfirmed, 2);
  assert.deepEqual(await settled(system, Promise.all([one, two])), [1, 2]);
  assert.equal(provider.unconfirmed, 0);
  await stored(system);
  const [first, second] = got;
  assert.deepEqual(first!.json(), { price: 1.5 });
  assert.deepEqual([first!.tag, first!.key, { ...first!.attrs }], ['t', 'k', { n: 7 }]);
  assert.deepEqual([first!.sequence, first!.deliveries, first!.redelivered], [1, 1, false]);
  assert.equal(second!.text(), 'text');
  assert.equal(system.server.owner.queues.find(QUEUE)!.depth, 0);
});

test('publishMany resolves with all sequences, and reports which messages were refused', async () => {
  const system = await startQueueSystem({ maxMessages: 3 });
  const provider = system.provider();
  assert.deepEqual(await settled(system, provider.publishMany(QUEUE, [{ body: 'a' }, { body: 'b' }])), [1, 2]);
  assert.deepEqual(await settled(system, provider.publishMany(QUEUE, [])), []);
  const refused = settled(system, provider.publishMany(QUEUE, [{ body: 'c' }, { body: 'd' }]));
  await assert.rejects(refused, (error: unknown) => {
    assert.ok(error instanceof PublishManyError);
    assert.equal(error.code, 'QUEUE_FULL');
    assert.deepEqual(error.sequences, [3, undefined]);
    return true;
  });
});

test('rejects a publish with a code for an unknown queue, an oversized message or a full store', async () => {
  const system = await startQueueSystem({ maxMessage: 100 });
  const provider = system.provider();
  await system.settle();
  await assert.rejects(settled(system, provider.publish(99, 'x')), { code: 'UNKNOWN_SERVICE' });
  await assert.rejects(settled(system, provider.publish(QUEUE, 'x'.repeat(100))), { code: 'MESSAGE_TOO_LARGE' });
  await assert.rejects(provider.publish(0, 'x'), { code: 'OPTION_INVALID' });
  await assert.rejects(provider.publish(QUEUE, 'x', { timeoutMs: 0 }), { code: 'OPTION_INVALID' });
  await assert.rejects(provider.publish(QUEUE, 'x', { ttlMs: -1 }), { code: 'META_INVALID' });
  system.server.disk.behaviour.capacity = 0;
  await assert.rejects(settled(system, provider.publish(QUEUE, 'x')), { code: 'STORE_FULL', retryable: true });
  system.server.disk.behaviour.capacity = Number.POSITIVE_INFINITY;
  await system.advance(1000);
  assert.equal(await settled(system, provider.publish(QUEUE, 'x')), 1);
  assert.equal(provider.unconfirmed, 0);
});

test('sends publishes made before connecting, and stores publishes resent after a reconnect once', async () => {
  const system = await startQueueSystem();
  const provider = system.provider();
  const early = provider.publish(QUEUE, 'early');
  assert.equal(await settled(system, early), 1);
  // Lose the confirmations with the session, after the queue has already received the messages.
  system.server.disk.behaviour.flush = [50, 50];
  const pending = Promise.all(['a', 'b', 'c'].map((body) => provider.publish(QUEUE, body)));
  await system.advance(1);
  system.server.network.cut(system.server.configuration.listen[0]!.address);
  await system.settle();
  await system.advance(60);
  system.server.network.restore(system.server.configuration.listen[0]!.address);
  await system.advance(5000);
  assert.deepEqual(await pending, [2, 3, 4]);
  assert.equal(system.server.owner.queues.find(QUEUE)!.last, 4);
});

test('stores a publish once when it is resent after a dispatcher restart', async () => {
  const system = await startQueueSystem();
  const provider = system.provider();
  await system.settle();
  for (let round = 0; round < 10; round++) {
    const pending = Promise.all(['a', 'b'].map((body) => provider.publish(QUEUE, `${body}${round}`)));
    await system.advance(round % 3);
    await system.server.restart();
    await system.advance(5000);
    await settled(system, pending);
  }
  const got: QueueMessage[] = [];
  system.client().consume(QUEUE, { group: 'g' }, (message) => void got.push(message));
  await stored(system);
  assert.deepEqual(
    texts(got).sort(),
    Array.from({ length: 10 }, (_, n) => [`a${n}`, `b${n}`])
      .flat()
      .sort(),
  );
});

test('a publish ended by a timeout, abort or close reports whether it may have been stored', async () => {
  const system = await startQueueSystem();
  const provider = system.provider();
  await system.settle();
  system.server.disk.behaviour.flush = [10_000, 10_000];
  const late = assert.rejects(provider.publish(QUEUE, 'x', { timeoutMs: 500 }), {
    code: 'TIMEOUT',
    message: /may have/,
  });
  const abort = new AbortController();
  const aborted = assert.rejects(provider.publish(QUEUE, 'y', { signal: abort.signal }), { code: 'ABORTED' });
  await system.advance(600);
  abort.abort();
  await late;
  await aborted;
  const closed = assert.rejects(provider.publish(QUEUE, 'z'), { code: 'DISCONNECTED', message: /may have/ });
  await system.settle();
  await provider.close();
  await closed;
  await assert.rejects(provider.publish(QUEUE, 'z'), { code: 'CLOSED' });
  assert.equal(provider.unconfirmed, 0);
});

test('limits the total size of unconfirmed publishes', async () => {
  const system = await startQueueSystem();
  const provider = system.provider();
  const body = new Uint8Array(1024 * 1024);
  const results = Array.from({ length: 80 }, () => provider.publish(QUEUE, body).then(String, (error) => error.code));
  await system.advance(1000);
  const codes = await Promise.all(results);
  assert.ok(codes.includes('LIMIT_EXCEEDED'));
  assert.equal(codes.filter((code) => code !== 'LIMIT_EXCEEDED').length, system.server.owner.queues.find(QUEUE)!.last);
});
