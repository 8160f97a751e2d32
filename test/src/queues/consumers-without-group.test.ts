import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { QueueMessage } from '@trunkline/subscriber/core';
import type { MemoryLink } from '../support/memory-link.js';
import {
  events,
  QUEUE,
  DEAD as RING,
  settled,
  startQueueSystem,
  stored,
  texts,
} from '../support/memory-queue-system.js';
import { repeated, startTenants } from './tenants.js';

const bodies = (...texts: string[]) => texts.map((body) => ({ body }));

test('a consumer without a group receives all messages of a memory queue whose sequences restarted', async () => {
  const system = await startQueueSystem();
  const provider = system.provider();
  const got: QueueMessage[] = [];
  const consumer = system.client().consume(RING, { group: null }, (message) => void got.push(message));
  const eventLog = events(consumer);
  await stored(system);
  await settled(system, provider.publishMany(RING, bodies('a', 'b', 'c')));
  await stored(system);
  // The restart discards the memory queue's messages.
  await system.server.restart();
  // Publish before the consumer has reconnected.
  const early = system.provider();
  await settled(system, early.publish(RING, 'd'));
  await system.advance(3000);
  await settled(system, provider.publishMany(RING, bodies('e', 'f')));
  await stored(system);
  assert.deepEqual(texts(got), ['a', 'b', 'c', 'd', 'e', 'f']);
  assert.ok(eventLog.includes('gap 0 history lost'), eventLog.join());
});

test('a consumer without a group receives new messages after the store was wiped', async () => {
  const system = await startQueueSystem();
  const provider = system.provider();
  const got: QueueMessage[] = [];
  system.client().consume(QUEUE, { group: null }, (message) => void got.push(message));
  await stored(system);
  await settled(system, provider.publishMany(QUEUE, bodies('a', 'b', 'c')));
  await stored(system);
  system.server.disk.wipe();
  await system.server.restart();
  await system.advance(3000);
  await settled(system, system.provider().publishMany(QUEUE, bodies('d', 'e')));
  await stored(system);
  assert.deepEqual(texts(got), ['a', 'b', 'c', 'd', 'e']);
});

test('a consumer without a group that has received nothing misses no message while disconnected', async () => {
  const system = await startQueueSystem();
  const provider = system.provider();
  await settled(system, provider.publishMany(QUEUE, bodies('before')));
  const client = system.client();
  const got: QueueMessage[] = [];
  const consumer = client.consume(QUEUE, { group: null }, (message) => void got.push(message));
  const eventLog = events(consumer);
  await stored(system);
  (client.connection.session!.link as MemoryLink).cut();
  await system.settle();
  assert.equal(consumer.state, 'disconnected');
  await settled(system, provider.publishMany(QUEUE, bodies('a', 'b')));
  system.server.network.restore(system.server.configuration.listen[0]!.address);
  await system.advance(3000);
  await settled(system, provider.publish(QUEUE, 'c'));
  await stored(system);
  assert.deepEqual(
    [eventLog, texts(got)],
    [
      ['active', 'disconnected', 'active'],
      ['a', 'b', 'c'],
    ],
  );
});

test('a consumer without a group gets neither a dead-lettered message nor its successors again after a reconnect', async () => {
  for (const restart of [false, true]) {
    const system = await startQueueSystem({ maxDeliveries: 3, deadLetter: RING });
    const client = system.client();
    const got: QueueMessage[] = [];
    const consumer = client.consume(QUEUE, { group: null }, (message) => {
      got.push(message);
      if (message.text() === 'poison') throw new Error('no');
    });
    consumer.on('error', () => {});
    const gaps: unknown[] = [];
    consumer.on('gap', (gap) => gaps.push(gap));
    await stored(system);
    await settled(system, system.provider().publishMany(QUEUE, bodies('poison', 'a', 'b')));
    await system.advance(200);
    for (let round = 0; round < 3; round++) {
      if (restart) await system.server.restart();
      else (client.connection.session!.link as MemoryLink).cut();
      await system.settle();
      system.server.network.restore(system.server.configuration.listen[0]!.address);
      await system.advance(3000);
    }
    assert.equal(consumer.state, 'active');
    assert.equal(got.filter((message) => message.text() === 'poison').length, 3, `restart: ${restart}`);
    assert.equal(got.length, 5);
    assert.deepEqual(gaps, []);
  }
});

for (const reconnects of [false, true]) {
  test(`a consumer without a group receives a scheduled message after later ones, reconnecting: ${reconnects}`, async () => {
    const system = await startQueueSystem();
    const [client, provider] = [system.client(), system.provider()];
    const got: QueueMessage[] = [];
    const eventLog = events(client.consume(QUEUE, { group: null }, (message) => void got.push(message)));
    await stored(system);
    await settled(system, provider.publish(QUEUE, 'scheduled', { delayMs: 10_000 }));
    await settled(system, provider.publish(QUEUE, 'plain'));
    if (reconnects) (client.connection.session!.link as MemoryLink).cut();
    await system.settle();
    system.server.network.restore(system.server.configuration.listen[0]!.address);
    await system.advance(11_000);
    assert.deepEqual(texts(got), ['plain', 'scheduled']);
    assert.ok(!eventLog.some((event) => event.startsWith('gap')), eventLog.join());
  });
}

for (const cutsFirst of [false, true]) {
  test(`a consumer without a group receives each scheduled message once across restarts, cut first: ${cutsFirst}`, async () => {
    const system = await startQueueSystem();
    const [client, provider] = [system.client(), system.provider()];
    const got: QueueMessage[] = [];
    const eventLog = events(client.consume(QUEUE, { group: null }, (message) => void got.push(message)));
    await stored(system);
    await settled(system, provider.publish(QUEUE, 'late', { delayMs: 100_000 }));
    await settled(system, provider.publish(QUEUE, 'early', { delayMs: 1000 }));
    await settled(system, provider.publish(QUEUE, 'middle', { delayMs: 30_000 }));
    if (cutsFirst) (client.connection.session!.link as MemoryLink).cut();
    await system.settle();
    system.server.network.restore(system.server.configuration.listen[0]!.address);
    await system.advance(10_000);
    await settled(system, provider.publish(QUEUE, 'plain'));
    for (const expected of [['early', 'plain', 'middle'], ['late'], []]) {
      await system.advance(100);
      await system.server.restart();
      await system.advance(60_000);
      assert.deepEqual(texts(got.splice(0)), expected);
    }
    assert.ok(!eventLog.some((event) => event.startsWith('gap')), eventLog.join());
  });
}

test('messages that were deleted behind a scheduled one are a gap, unless the consumer had finished them', async () => {
  const system = await startQueueSystem();
  const [client, provider] = [system.client(), system.provider()];
  const got: QueueMessage[] = [];
  client.consume(QUEUE, { group: 'workers' }, () => {});
  const options = { group: null, ack: 'manual', window: 1 } as const;
  const eventLog = events(client.consume(QUEUE, options, (message) => void got.push(message)));
  await stored(system);
  await settled(system, provider.publish(QUEUE, 'scheduled', { delayMs: 60_000 }));
  await settled(system, provider.publishMany(QUEUE, [{ body: 'finished' }, { body: 'held' }, { body: 'unseen' }]));
  await settled(system, got[0]!.ack());
  await system.advance(1000);
  await system.server.restart();
  system.server.owner.queues.find(QUEUE)!.makeRoom({ messages: 1, bytes: Number.POSITIVE_INFINITY });
  await system.advance(20_000);
  const lateLog = events(client.consume(QUEUE, { group: 'late', start: { after: 0 } }, () => {}));
  await system.advance(50_000);
  assert.deepEqual(
    [...eventLog, ...lateLog].filter((event) => event.startsWith('gap')),
    ['gap 2 retention', 'gap 3 retention'],
  );
  assert.deepEqual(texts(got), ['finished', 'held', 'scheduled']);
});

/** Starts a queue that keeps its messages, with a consumer without a group whose jobs end when the test settles them. */
async function startLoner(options: object = {}) {
  const tenants = await startTenants({ retain: '1h', ...options });
  const { system } = tenants;
  const start = async () => {
    const worker = await tenants.watch({ group: null, start: 'earliest' });
    const cut = async () => {
      (worker.client.connection.session!.link as MemoryLink).cut();
      await system.settle();
    };
    return { ...worker, cut };
  };
  const reconnect = async () => {
    system.server.network.restore(system.server.configuration.listen[0]!.address);
    await system.advance(3000);
  };
  const restart = async () => {
    await system.server.restart();
    await system.advance(3000);
  };
  const deadLetters = async () =>
    (await settled(system, tenants.admin.queues.peek(RING))).map(({ attrs }) => attrs!.deadSequence);
  const privateGroup = () => [...system.server.owner.queues.find(QUEUE)!.allGroups()][0]!;
  return { ...tenants, privateGroup, start, reconnect, restart, deadLetters };
}

test('a consumer without a group does not repeat a scheduled job that was already due when it was read', async () => {
  const { publish, system, start, restart } = await startLoner({ order: 'key' });
  await publish('b1');
  await publish('a1', { delayMs: 10 });
  await publish('a2');
  await system.advance(100);
  const { started, ack } = await start();
  await ack('a1');
  await ack('a2');
  await restart();
  assert.equal(started(), 'b1 a1 a2 b1');
});

test('a consumer without a group does not repeat a finished job that is held during a reconnect', async () => {
  const { publish, start, restart, reconnect, privateGroup } = await startLoner({ order: 'key' });
  await publish('b1 a1 a2');
  const { started, ack, cut, consumer } = await start();
  await ack('a1');
  await ack('a2');
  // The acknowledgement of the duplicate of a1 is lost, so that a2 is still held at the next reconnect.
  const received = consumer.received.bind(consumer);
  consumer.received = () => {
    consumer.received = received;
    void cut();
  };
  await restart();
  assert.equal(privateGroup().states.heldCount, 1);
  await reconnect();
  assert.equal(started(), 'b1 a1 a2 b1');
});

test('a consumer without a group moves on if its acknowledgement crosses the redelivery', async () => {
  const { publish, system, start, restart, privateGroup } = await startLoner({ order: 'key' });
  await publish('a1 a2');
  const { started, ack, last } = await start();
  const late = last('a1').ack();
  privateGroup().redeliver();
  await settled(system, late);
  assert.equal(started(), 'a1 a1');
  await ack('a1');
  await ack('a2');
  await restart();
  assert.equal(started(), 'a2');
});

test('a consumer without a group does not run a duplicate whose acknowledgement is refused', async () => {
  const { publish, system, start, restart, privateGroup } = await startLoner();
  await publish('b1 a1');
  const { started, ack, consumer } = await start();
  consumer.on('error', () => {});
  await ack('a1');
  const received = consumer.received.bind(consumer);
  consumer.received = () => {
    consumer.received = received;
    const group = privateGroup();
    group.pause(true);
    group.redeliver();
  };
  await restart();
  privateGroup().pause(false);
  await stored(system);
  assert.equal(started(), 'b1 a1 b1');
});

test('an expired job of a consumer without a group becomes a dead letter after a crash has prevented that', async () => {
  const { publish, system, start, restart, deadLetters } = await startLoner({ deadLetter: RING });
  const { server } = system;
  const startedAt = server.runtime.time;
  await publish('a1', { ttlMs: 10 });
  await publish('b1');
  await system.advance(100);
  server.disk.behaviour.flush = [2000, 2000];
  const { started, ack } = await start();
  await ack('b1');
  server.disk.behaviour.flush = [1, 1];
  server.disk.crash(0);
  // The date stands still by itself. The next process would take that for a clock that was set back before the expiry.
  server.date += server.runtime.time - startedAt;
  await restart();
  assert.deepEqual([started(), await deadLetters()], ['b1', [1]]);
});

test('a consumer without a group learns of a dead letter that was stored while it was disconnected', async () => {
  const { publish, start, restart, reconnect, deadLetters } = await startLoner({ deadLetter: RING, maxDeliveries: 1 });
  await publish('a1');
  const { started, last, cut, consumer } = await start();
  const gap = consumer.gap.bind(consumer);
  consumer.gap = () => {};
  await Promise.all([last('a1').nack(), publish('b1')]);
  await cut();
  consumer.gap = gap;
  await reconnect();
  await restart();
  assert.deepEqual([started().match(/a1/g), (await deadLetters()).filter((each) => each === 1)], [['a1'], [1]]);
});

test('a reconnected consumer without a group is told again of the latest 1,024 dead letters', async () => {
  const { publish, start, reconnect, system } = await startLoner({ deadLetter: RING });
  await publish('a1');
  await publish(repeated(1100, String), { ttlMs: 10 });
  await system.advance(100);
  const { cut, consumer } = await start();
  await system.advance(1000);
  await cut();
  const reported: number[] = [];
  consumer.gap = ({ first }) => void reported.push(first);
  await reconnect();
  assert.deepEqual(
    reported,
    repeated(1024, (index) => 78 + index),
  );
});
