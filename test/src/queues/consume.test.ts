import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { QueueMessage } from '@trunkline/subscriber/core';
import { DEAD, events, QUEUE, settled, startQueueSystem, stored, texts } from '../support/memory-queue-system.js';

const bodies = (count: number) => Array.from({ length: count }, (_, index) => ({ body: `m${index + 1}` }));

test('a group shares messages, another group gets all of them, and a consumer without a group starts at the latest', async () => {
  const system = await startQueueSystem();
  const provider = system.provider();
  const got: Record<string, QueueMessage[]> = { one: [], two: [], all: [], live: [] };
  const note = (name: string) => (message: QueueMessage) => void got[name]!.push(message);
  await settled(system, provider.publishMany(QUEUE, bodies(20)));
  system.client().consume(QUEUE, { group: 'g', window: 4 }, note('one'));
  system.client().consume(QUEUE, { group: 'g', window: 4 }, note('two'));
  system.client().consume(QUEUE, { group: 'h' }, note('all'));
  system.client().consume(QUEUE, { group: null }, note('live'));
  await stored(system);
  await settled(system, provider.publishMany(QUEUE, bodies(20)));
  await stored(system);
  assert.equal(got.one!.length + got.two!.length, 40);
  assert.ok(got.one!.length > 8 && got.two!.length > 8);
  assert.equal(got.all!.length, 40);
  assert.deepEqual(
    got.live!.map(({ sequence }) => sequence),
    Array.from({ length: 20 }, (_, index) => index + 21),
  );
});

test('acknowledges when the handler returns or the loop continues, and rejects on a throw or loop exit', async () => {
  const system = await startQueueSystem();
  const provider = system.provider();
  const client = system.client();
  const seen: QueueMessage[] = [];
  const consumer = client.consume(QUEUE, { group: 'g' }, async (message) => {
    seen.push(message);
    if (message.text() === 'm2' && !message.redelivered) throw new Error('not yet');
  });
  const eventLog = events(consumer);
  await settled(system, provider.publishMany(QUEUE, bodies(3)));
  await stored(system);
  assert.deepEqual(texts(seen), ['m1', 'm2', 'm3', 'm2:2']);
  assert.deepEqual(eventLog, ['active', 'error HANDLER_FAILED']);
  assert.equal(system.server.owner.queues.find(QUEUE)!.depth, 0);
  await consumer.close();

  const loop = client.consume(QUEUE, { group: 'g' });
  await settled(system, provider.publishMany(QUEUE, bodies(3)));
  const taken: string[] = [];
  for await (const message of loop) {
    taken.push(message.text());
    if (taken.length === 2) break;
  }
  await stored(system);
  assert.deepEqual(taken, ['m1', 'm2']);
  assert.equal(system.server.owner.queues.find(QUEUE)!.depth, 2);
});

test('supports ack, nack and extend, and fails only the call that is late or repeated', async () => {
  const system = await startQueueSystem({ ackTimeout: '2s' });
  const provider = system.provider();
  const client = system.client();
  const seen: QueueMessage[] = [];
  const consumer = client.consume(QUEUE, { group: 'g', ack: 'manual' }, (message) => void seen.push(message));
  await settled(system, provider.publishMany(QUEUE, bodies(5)));
  await stored(system);
  const [one, two, three, four, five] = seen.splice(0);
  await settled(system, one!.ack());
  await assert.rejects(one!.ack(), { code: 'NOT_HELD' });
  await assert.rejects(one!.nack(), { code: 'NOT_HELD' });
  await settled(system, two!.nack({ delayMs: 500, reason: 'busy' }));
  for (const delayMs of [1e12, -1, -0.5]) await assert.rejects(three!.nack({ delayMs }), { code: 'OPTION_INVALID' });
  await system.advance(1500);
  assert.deepEqual(texts(seen.splice(0)), ['m2:2']);
  await settled(system, three!.extend());
  await settled(system, four!.extend({ timeMs: 60_000 }));
  await system.advance(600);
  assert.deepEqual(texts(seen.splice(0)), ['m5:2']);
  await assert.rejects(five!.extend(), { code: 'NOT_HELD' });
  await settled(system, five!.ack());
  await assert.rejects(five!.ack(), { code: 'NOT_HELD' });
  await system.advance(1500);
  assert.deepEqual(texts(seen.splice(0)).sort(), ['m2:3', 'm3:2']);
  await settled(system, four!.ack());
  assert.equal(consumer.state, 'active');
});

test('immediately redelivers the messages of a killed consumer to other members', async () => {
  const system = await startQueueSystem();
  const provider = system.provider();
  const first = system.client();
  const unacked: QueueMessage[] = [];
  first.consume(QUEUE, { group: 'g', window: 10, ack: 'manual' }, (message) => void unacked.push(message));
  await settled(system, provider.publishMany(QUEUE, bodies(12)));
  await stored(system);
  assert.equal(unacked.length, 10);
  const got: QueueMessage[] = [];
  system.client().consume(QUEUE, { group: 'g' }, (message) => void got.push(message));
  await stored(system);
  assert.deepEqual(texts(got), ['m11', 'm12']);
  system.kill(first.connection);
  await stored(system);
  assert.deepEqual(
    texts(got).slice(2),
    Array.from({ length: 10 }, (_, index) => `m${index + 1}:2`),
  );
});

test('a consumer resumes after dispatcher restarts, and acknowledged messages are not redelivered', async () => {
  const system = await startQueueSystem();
  const provider = system.provider();
  const client = system.client();
  const acked = new Set<string>();
  /** Messages whose acknowledgement may have been stored, but whose reply was lost with the session. */
  const perhaps = new Set<string>();
  const twice: string[] = [];
  const consumer = client.consume(QUEUE, { group: 'g', ack: 'manual', window: 5 }, async (message) => {
    const text = message.text();
    if (acked.has(text)) twice.push(text);
    await message.ack().then(
      () => acked.add(text),
      () => perhaps.add(text),
    );
  });
  const eventLog = events(consumer);
  await settled(system, provider.publishMany(QUEUE, bodies(30)));
  for (let round = 0; round < 4; round++) {
    await system.advance(round);
    await system.server.restart();
    await system.advance(3000);
  }
  await stored(system);
  assert.equal(new Set([...acked, ...perhaps]).size, 30);
  assert.deepEqual(twice, []);
  assert.ok(eventLog.includes('disconnected'));
  assert.equal(consumer.state, 'active');
});

test('a consumer without a group resumes after its last acknowledged message', async () => {
  const system = await startQueueSystem();
  const provider = system.provider();
  const got: QueueMessage[] = [];
  system.client().consume(QUEUE, { group: null, start: 'earliest' }, (message) => void got.push(message));
  await settled(system, provider.publishMany(QUEUE, bodies(3)));
  await stored(system);
  await system.server.restart();
  await system.advance(3000);
  await settled(system, provider.publishMany(QUEUE, bodies(2)));
  await stored(system);
  assert.deepEqual(texts(got), ['m1', 'm2', 'm3', 'm1', 'm2']);
});

test('dead-letters a message after maxDeliveries rejections', async () => {
  const system = await startQueueSystem({ maxDeliveries: 2, deadLetter: DEAD });
  const provider = system.provider();
  const client = system.client();
  const consumer = client.consume(QUEUE, { group: 'g' }, () => {
    throw new Error('bad message');
  });
  events(consumer);
  const dead: QueueMessage[] = [];
  client.consume(DEAD, { group: 'd' }, (message) => void dead.push(message));
  await settled(system, provider.publish(QUEUE, 'x', { key: 'k', attrs: { n: 1 } }));
  await stored(system);
  await stored(system);
  assert.deepEqual(texts(dead), ['x']);
  assert.deepEqual(
    { ...dead[0]!.attrs },
    {
      n: 1,
      deadReason: 'bad message',
      deadOrigin: QUEUE,
      deadOriginId: String(dead[0]!.attrs.deadOriginId),
      deadGroup: 'g',
      deadSequence: 1,
      deadCount: 2,
    },
  );
  assert.equal(dead[0]!.key, 'k');
});

test('refuses a consumer with an invalid or conflicting filter, an unknown code or invalid options', async () => {
  const system = await startQueueSystem();
  const client = system.client();
  const filtered = client.consume(QUEUE, { group: 'g', filter: 'attrs.n > 1' }, () => {});
  events(filtered);
  const broken = client.consume(QUEUE, { group: 'h', filter: 'attrs.n >' }, () => {});
  const other = client.consume(QUEUE, { group: 'g', filter: 'attrs.n > 2' }, () => {});
  const unknown = client.consume(98, { group: null }, () => {});
  const eventLog = [broken, other, unknown].map(events);
  await stored(system);
  await filtered.accepted();
  await assert.rejects(broken.accepted(), { code: 'FILTER_INVALID' });
  await assert.rejects(other.accepted(), { code: 'FILTER_INVALID' });
  await assert.rejects(unknown.accepted(), { code: 'UNKNOWN_SERVICE' });
  assert.deepEqual(eventLog, [
    ['ended', 'end FILTER_INVALID'],
    ['ended', 'end FILTER_INVALID'],
    ['ended', 'end UNKNOWN_SERVICE'],
  ]);
  for (const options of [{ window: 0 }, { ack: 'no' }, { concurrency: 0 }, { start: 'now' }, { group: 5 }]) {
    assert.throws(() => client.consume(QUEUE, { group: 'g', ...(options as object) }), { code: 'OPTION_INVALID' });
  }
});

test('refuses a consumer that names no group, and shows both forms', async () => {
  const client = (await startQueueSystem()).client();
  const message = /^group (is required|must not be empty): .*\{ group: 'workers' \}.*\{ group: null \}/;
  for (const options of [undefined, {}, { group: undefined }, { group: '' }]) {
    assert.throws(() => client.consume(QUEUE, options as never, () => {}), { code: 'OPTION_INVALID', message });
  }
});

test('declares, inspects, changes and deletes queues through the admin service', async () => {
  const system = await startQueueSystem();
  const client = system.client();
  const provider = system.provider();
  const ask = async (params: object) => (await settled(system, client.request(0, { params }))).json() as never;
  const options = { storage: 'disk', maxMessages: 100, ackTimeout: '1m' };
  await ask({ do: 'declareQueue', code: 77, name: 'seven', options });
  await settled(system, provider.publishMany(77, [{ body: { n: 1 }, key: 'k' }, { body: 'b' }, { body: 'c' }]));
  await system.server.restart();
  await system.advance(3000);
  const { items } = (await ask({ show: 'queues' })) as { items: Record<string, unknown>[] };
  const seven = items.find(({ code }) => code === 77)!;
  assert.deepEqual([seven.name, seven.messages, seven.declaredBy, seven.storage], ['seven', 3, 'admin', 'disk']);
  const peeked = (await ask({ do: 'peek', code: 77, limit: 2 })) as { items: Record<string, unknown>[] };
  assert.deepEqual(
    peeked.items.map(({ sequence, body, text, key }) => [sequence, body ?? text, key]),
    [
      [1, { n: 1 }, 'k'],
      [2, 'b', ''],
    ],
  );
  const search = async (terms: object) => {
    const page = (await ask({ do: 'peek', code: 77, ...terms })) as { items: { sequence: number }[]; next?: number };
    return [page.items.map(({ sequence }) => sequence), page.next];
  };
  assert.deepEqual(await search({ find: 'C' }), [[3], undefined]);
  assert.deepEqual(await search({ find: 'key == "k"', until: 3 }), [[1], 3]);
  assert.deepEqual(await search({ until: 2 }), [[1, 2], 2]);
  assert.deepEqual(await search({ until: 3, limit: 1 }), [[1], 1]);
  assert.deepEqual(await ask({ do: 'remove', code: 77, sequence: 2 }), { removed: true });
  const unacked: QueueMessage[] = [];
  client.consume(77, { group: 'g', ack: 'manual' }, (message) => void unacked.push(message));
  await stored(system);
  assert.deepEqual(texts(unacked), ['{"n":1}', 'c']);
  assert.deepEqual(await ask({ do: 'redeliver', code: 77, group: 'g' }), { redelivered: 2 });
  await stored(system);
  assert.deepEqual(texts(unacked).slice(2), ['{"n":1}:2', 'c:2']);
  assert.deepEqual(await ask({ do: 'purge', code: 77 }), { purged: 2 });
  assert.deepEqual(await ask({ do: 'deleteGroup', code: 77, group: 'g' }), { deleted: true });
  assert.deepEqual(await ask({ do: 'deleteQueue', code: 77 }), { deleted: true });
  assert.deepEqual(await ask({ do: 'deleteQueue', code: 77 }), { deleted: false });
  for (const wrong of [
    { maxBytes: 'x' },
    { storage: 'tape' },
    { ackTimeout: 5 },
    { color: 'red' },
    { maxMessages: 0 },
  ]) {
    await assert.rejects(ask({ do: 'declareQueue', code: 78, options: wrong }), { code: 'PARAMS_INVALID' });
  }
  await assert.rejects(ask({ do: 'purge', code: 78 }), { code: 'UNKNOWN_SERVICE' });
  await assert.rejects(ask({ do: 'deleteQueue', code: QUEUE }), { code: 'OPTION_INVALID' });
});

test('a loop with concurrent next() calls acknowledges those messages on the following call', async () => {
  const system = await startQueueSystem();
  const provider = system.provider();
  const loop = system.client().consume(QUEUE, { group: 'g' })[Symbol.asyncIterator]();
  const both = Promise.all([loop.next(), loop.next()]);
  await stored(system);
  await settled(system, provider.publishMany(QUEUE, bodies(3)));
  await stored(system);
  const taken = (await both).map(({ value }) => value!.text());
  assert.deepEqual(taken, ['m1', 'm2']);
  const queue = system.server.owner.queues.find(QUEUE)!;
  assert.equal(queue.depth, 3);
  assert.equal((await loop.next()).value!.text(), 'm3');
  await stored(system);
  assert.equal(queue.depth, 1);
  await loop.return!();
  await stored(system);
  assert.equal(queue.depth, 1);
  assert.equal(queue.groups.get('g')!.inFlightCount, 0);
});

test('peek returns exact integers and the beginning of an oversized body', async () => {
  const system = await startQueueSystem();
  const provider = system.provider();
  const client = system.client();
  const exact = '{"n":9007199254740993}';
  await settled(
    system,
    provider.publishMany(QUEUE, [
      { body: exact, json: true },
      { body: new Uint8Array(3_000_000).fill(7) },
      { body: Uint8Array.of(255) },
      { body: { n: 1 } },
    ]),
  );
  const first = await settled(system, client.queues.peek(QUEUE, { limit: 10 }));
  assert.deepEqual(
    first.map(({ body }) => body),
    [{ n: 9007199254740993n }],
    'the reply is limited in size',
  );
  const [long] = await settled(system, client.queues.peek(QUEUE, { after: 1 }));
  assert.deepEqual([long!.size, long!.hex], [3_000_000, '07'.repeat(1024)]);
  const rest = await settled(system, client.queues.peek(QUEUE, { after: 2 }));
  assert.deepEqual(
    rest.map(({ body, hex }) => body ?? hex),
    ['ff', { n: 1 }],
  );
});

test('calls no handler after close, even from inside a handler, and redelivers the remaining messages', async () => {
  const system = await startQueueSystem({ retain: '1h' });
  const provider = system.provider();
  await settled(system, provider.publishMany(QUEUE, bodies(6)));
  for (const concurrency of [1, 10]) {
    const calls: string[] = [];
    const consumer = system.client().consume(QUEUE, { group: `g${concurrency}`, concurrency }, async (message) => {
      calls.push(message.text());
      if (calls.length === 3) await consumer.close();
    });
    await stored(system);
    assert.deepEqual(calls, ['m1', 'm2', 'm3']);
    assert.equal(consumer.buffered, 0);
    const rest: QueueMessage[] = [];
    const other = system.client().consume(QUEUE, { group: `g${concurrency}` }, (message) => void rest.push(message));
    await stored(system);
    const last = texts(rest).slice(-3);
    assert.deepEqual(
      last.map((text) => text.split(':')[0]),
      ['m4', 'm5', 'm6'],
    );
    await other.close();
  }
});

test('an unawaited acknowledgement causes no unhandled rejection when it is late or the session ends', async () => {
  const system = await startQueueSystem();
  const provider = system.provider();
  const client = system.client();
  const got: QueueMessage[] = [];
  client.consume(QUEUE, { group: 'g', ack: 'manual' }, (message) => {
    got.push(message);
    if (message.redelivered) return;
    // These promises are deliberately ignored. The test runner fails the test on any unhandled rejection.
    message.extend();
    if (message.text() === 'm3') message.nack();
    else message.ack();
    message.ack();
  });
  await stored(system);
  system.server.disk.behaviour.flush = [50, 50];
  provider.publishMany(QUEUE, bodies(3)).catch(() => {});
  await system.advance(60);
  assert.ok(got.length >= 3);
  system.server.network.cut(system.server.configuration.listen[0]!.address);
  await system.settle();
  got[0]!.ack();
  system.server.network.restore(system.server.configuration.listen[0]!.address);
  await system.advance(5000);
  await stored(system);
  assert.ok(texts(got).includes('m3:2'));
});
