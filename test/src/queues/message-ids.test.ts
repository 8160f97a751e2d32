import assert from 'node:assert/strict';
import { test } from 'node:test';
import { readQueueOptions } from '@trunkline/dispatcher/internal';
import { purgeMatching, type QueueMessage } from '@trunkline/subscriber/core';
import { configure } from '../support/memory-dispatcher.js';
import { DEAD, QUEUE, settled, startQueueSystem, stored } from '../support/memory-queue-system.js';

async function start(options: object = {}) {
  const system = await startQueueSystem(options);
  /** Publishes one message for each ID from a new publisher. An empty ID stands for a message without an ID. */
  const publish = async (ids: readonly string[], code = QUEUE) => {
    const provider = system.provider();
    const messages = ids.map((id) => (id === '' ? {} : { id, key: id }));
    return settled(system, provider.publishMany(code, messages)).finally(() => provider.close());
  };
  const restart = async () => {
    await system.server.restart();
    await stored(system);
  };
  const memory = () => system.server.owner.core.memory;
  /** Crashes the dispatcher and returns the keys of the store records that hold IDs. */
  const storedIds = async () => {
    system.server.disk.crash();
    const { records } = await system.server.disk.attach().open();
    return [...records.keys()].filter((key) => key.startsWith('ids/'));
  };
  return { system, publish, restart, memory, storedIds };
}

for (const code of [QUEUE, DEAD]) {
  test(`queue ${code} stores each ID once, keeps the order, and confirms duplicates with the original sequence`, async () => {
    const { system, publish } = await start();
    const got: (string | undefined)[] = [];
    system.client().consume(code, { group: 'g' }, ({ id }) => void got.push(id));
    const long = 'é'.repeat(255);
    assert.deepEqual(await publish(['a', '', 'b', 'a', '', long], code), [1, 2, 3, 1, 4, 5]);
    assert.deepEqual(await Promise.all([publish([long, 'c'], code), publish(['c', 'b'], code)]), [
      [5, 6],
      [6, 3],
    ]);
    assert.deepEqual(got, ['a', undefined, 'b', undefined, long, 'c']);
    assert.equal(system.server.owner.queues.find(code)!.counters.duplicates, 4);
  });
}

test('after a crash at any moment, publishing the same IDs again stores each message once', async () => {
  const ids = Array.from({ length: 5000 }, (_, index) => `job-${index}`);
  for (let ms = 0; ms < 12; ms++) {
    const { system, publish, restart } = await start();
    system.server.disk.behaviour.flush = [2, 3];
    const provider = system.provider();
    provider
      .publishMany(
        QUEUE,
        ids.map((id) => ({ id })),
      )
      .catch(() => {});
    await system.advance(ms);
    await Promise.all([restart(), provider.close()]);
    assert.deepEqual(
      await publish(ids),
      ids.map((_, index) => index + 1),
    );
  }
});

test('the window is limited by count and by age, also across a restart, and then frees its memory and records', async () => {
  const { system, publish, restart, memory, storedIds } = await start({ deduplication: { window: '1m', maxIds: 3 } });
  await publish(['a', 'b']);
  await publish(['c', 'd']);
  await restart();
  assert.deepEqual(await publish(['b', 'a']), [2, 5]);
  await system.advance(50_000);
  assert.deepEqual(await publish(['d']), [4]);
  assert.ok(memory().ids.bytes > 0);
  await system.advance(11_000);
  assert.deepEqual(await publish(['d']), [6]);
  await system.advance(62_000);
  assert.deepEqual([memory().ids.bytes, await storedIds()], [0, []]);
});

test('a rejected publish does not use up its ID', async () => {
  const { system, publish, restart } = await start({ maxMessages: 2 });
  system.server.disk.failCommits(1);
  await assert.rejects(publish(['a', 'a']), { code: 'STORE_FAILED', sequences: [undefined, undefined] });
  await system.advance(2000);
  assert.deepEqual(await publish(['']), [1]);
  await restart();
  await assert.rejects(publish(['a', 'b']), { code: 'QUEUE_FULL', sequences: [2, undefined] });
  await settled(system, system.client().queues.remove(QUEUE, 1));
  assert.deepEqual(await publish(['a', 'b']), [2, 3]);
});

test('deleting a queue deletes its IDs', async () => {
  const { system, publish, memory, storedIds } = await start();
  const { queues } = system.client();
  await settled(system, queues.declare(77, { deduplication: { window: '1h' } }));
  await publish(['a'], 77);
  await settled(system, queues.delete(77));
  assert.deepEqual([memory().ids.bytes, await storedIds()], [0, []]);
});

test('new IDs are rejected while the windows exhaust the memory, and duplicates are still detected', async () => {
  const { system, publish, memory } = await start();
  await publish(Array.from({ length: 2000 }, (_, index) => `job-${index}`));
  memory().setLimit(memory().ids.bytes);
  await stored(system);
  await assert.rejects(publish(['job-7', 'new']), { code: 'LIMIT_EXCEEDED', sequences: [8, undefined] });
});

test('invalid IDs and windows are rejected', async () => {
  const provider = (await start()).system.provider();
  for (const id of ['', 7, null, 'x'.repeat(256), '\ud800']) {
    await assert.rejects(provider.publish(QUEUE, 'x', { id: id as string }), { code: 'META_INVALID' });
  }
  await assert.rejects(provider.publishMany(QUEUE, [{}, {}], { id: 'a' }), { code: 'OPTION_INVALID' });
  for (const deduplication of ['1m', { window: '0s' }, { window: '36501d' }, { maxIds: 0 }, { size: 1 }]) {
    assert.throws(() => readQueueOptions({ deduplication }), { message: /deduplication/ });
    const queue = { code: QUEUE, kind: 'queue', storage: 'memory', deduplication };
    assert.throws(() => configure([queue]), { message: /deduplication/ });
  }
});

test('a message keeps its publish time across redeliveries, restarts and changes of the system date', async () => {
  const { system, publish, restart } = await start({ ackTimeout: '0s' });
  const { server } = system;
  const [first, began] = [server.date, server.runtime.clock.now()];
  let shift = 0;
  Object.defineProperty(server, 'date', { get: () => first + shift + server.runtime.clock.now() - began });
  const dates: number[] = [];
  for (const jump of [0, 3_600_000, -7_200_000]) {
    dates.push(server.date);
    await publish(['']);
    shift += jump;
    await system.advance(11_000);
  }
  await restart();
  dates.push(server.date);
  await publish(['']);
  await restart();
  const client = system.client();
  const got: QueueMessage[] = [];
  client.consume(QUEUE, { group: 'g', ack: 'manual' }, (message) => void got.push(message));
  await stored(system);
  await settled(system, got[0]!.nack());
  assert.deepEqual(
    got.map(({ publishedAt }) => publishedAt),
    [...dates, dates[0]],
  );
  const peeked = await settled(system, client.queues.peek(QUEUE));
  assert.deepEqual(
    peeked.map(({ publishedAt }) => publishedAt),
    dates,
  );
});

test('an ID that is evicted within its window causes one warning per window, and no failure', async (t) => {
  const { system, publish } = await start({ deduplication: { window: '1m', maxIds: 2 } });
  const { queues } = system.server.owner;
  const warnings = t.mock.method(queues, 'warn').mock;
  const failures = t.mock.method(queues.failures, 'note').mock;
  await publish(['a', 'b']);
  await system.advance(61_000);
  await publish(['c', 'd']);
  assert.equal(warnings.callCount(), 0);
  await publish(['e', 'f']);
  await system.advance(50_000);
  await publish(['g', 'h']);
  assert.equal(warnings.callCount(), 1);
  assert.match(warnings.calls[0]!.arguments[2], /maxIds/);
  await system.advance(11_000);
  await publish(['i']);
  assert.deepEqual([warnings.callCount(), failures.callCount()], [2, 0]);
});

for (const code of [QUEUE, DEAD]) {
  test(`removing a message of queue ${code} frees only its ID`, async () => {
    const { system, publish } = await start();
    const client = system.client();
    await publish(['a', 'b', '', 'c'], code);
    await publish(['d'], code);
    for (const sequence of [1, 3, 5]) await settled(system, client.queues.remove(code, sequence));
    assert.deepEqual(await publish(['a', 'b', 'c', 'd', 'a'], code), [6, 2, 4, 7, 6]);
  });
}

test('a freed ID stays free across a crash, even if an earlier message with it was evicted', async () => {
  const { system, publish, restart, memory } = await start({ deduplication: { maxIds: 3 } });
  await publish(['a', 'b', 'c']);
  await publish(['d']);
  assert.deepEqual(await publish(['a']), [5]);
  const client = system.client();
  for (const sequence of [5, 4]) await settled(system, client.queues.remove(QUEUE, sequence));
  await restart();
  assert.deepEqual(await publish(['c', 'a', 'd']), [3, 6, 7]);
  await system.advance(11 * 60_000);
  assert.equal(memory().ids.bytes, 0);
});

test('a purge frees the IDs of the messages that it deletes, and not those of processed ones', async () => {
  const { system, publish, restart } = await start();
  const client = system.client();
  const consumer = client.consume(QUEUE, { group: 'g', ack: 'manual' }, (message) =>
    message.id === 'b' ? message.ack() : undefined,
  );
  await publish(['a', 'b', 'c', 'd']);
  await settled(system, consumer.close());
  const purge = purgeMatching(client, QUEUE, 'key == "c"');
  for (let round = 0; round < 4; round++) await stored(system);
  assert.equal((await purge).purged, 1);
  assert.deepEqual(await publish(['a', 'c']), [1, 5]);
  await settled(system, client.queues.purge(QUEUE));
  await restart();
  assert.deepEqual(await publish(['a', 'b', 'c', 'd']), [6, 2, 7, 8]);
});
