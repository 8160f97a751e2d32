import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { QueueOptions } from '../../../../dispatcher/dist/queues/index.js';
import { int, MemoryAmqpBroker, nack, type TestChannel, table, text } from '../../support/memory-amqp-broker.js';
import { MemoryQueueEngine } from '../../support/memory-queue-engine.js';

function deletionsOf(engine: MemoryQueueEngine) {
  const lines: Readonly<Record<string, unknown>>[] = [];
  engine.onLog = (message, fields) => void (message.startsWith('deleted unprocessed') && lines.push(fields));
  return lines;
}

const nativeCases: readonly [
  cause: string,
  count: number,
  Partial<QueueOptions>,
  ((engine: MemoryQueueEngine) => unknown)?,
][] = [
  ['maxAge', 3, { maxAge: 500 }],
  ['TTL', 3, { messageTtl: 500 }],
  ['maxMessages', 2, { maxMessages: 1, full: 'dropOldest' }],
  ['purged', 3, {}, ({ queue }) => queue.purge()],
  ['first group', 3, {}, (engine) => engine.consume('g', 1, { start: 'latest' })],
  ['in memory', 3, { storage: 'memory' }, ({ queues }) => void queues.close()],
  [
    'maxDeliveries',
    2,
    { maxDeliveries: 1, deadLetter: 'drop' },
    async (engine) => {
      const consumer = engine.consume('g');
      await engine.settle();
      consumer.nack(1, 2);
    },
  ],
  [
    'group was deleted',
    3,
    {},
    (engine) => {
      for (const name of ['g', 'h']) engine.consume(name, 1);
      engine.queue.groupSet.delete('g');
    },
  ],
];

for (const [cause, count, options, act] of nativeCases) {
  test(`a deletion is logged with the cause "${cause}"`, async () => {
    const engine = await MemoryQueueEngine.start(options);
    const lines = deletionsOf(engine);
    await engine.store('a', 'b', 'c');
    await act?.(engine);
    await engine.advance(1000);
    assert.deepEqual(
      lines.map(({ code, messages }) => [code, messages]),
      [[4001, count]],
    );
    assert.match(String(lines[0]!.cause), new RegExp(cause));
  });
}

const ttl = { 'x-message-ttl': int(100) };
const expiringTo = (key: string, exchange = '') => ({
  args: table({ ...ttl, 'x-dead-letter-exchange': text(exchange), 'x-dead-letter-routing-key': text(key) }),
});
const amqpCases: readonly [cause: string, terms: object, ((client: TestChannel) => unknown)?][] = [
  ['TTL', { args: table(ttl) }],
  ['x-max-length', { args: table({ 'x-max-length': int(0) }) }],
  ['x-expires', { args: table({ 'x-expires': int(500) }) }],
  ['exchange does not exist', expiringTo('q', 'missing')],
  ['to no queue', expiringTo('missing')],
  ['cycle', expiringTo('q')],
  ['QUEUE_FULL', expiringTo('full')],
  ['rejected', {}, async (client) => nack(false, ...(await client.consume('q')).got)],
  ['purged', {}, ({ channel }) => channel.purgeQueue('q')],
  ['queue was deleted', {}, ({ channel }) => channel.deleteQueue('q', { ifEmpty: false, ifUnused: false })],
  ['exclusive', { exclusive: true }, ({ connection }) => connection.close()],
  ['auto-delete', { autoDelete: true }, (client) => client.consume('q').then(() => client.close())],
];

for (const [cause, terms, act] of amqpCases) {
  test(`a deletion from an AMQP queue is logged with the cause "${cause}"`, async () => {
    const world = await MemoryAmqpBroker.start();
    const [lines, client] = [deletionsOf(world.queues), world.connect()];
    await client.queue('full', { args: table({ 'x-max-length': int(0), 'x-overflow': text('reject-publish') }) });
    await client.fill(await client.queue('q', terms), 'a', 'b');
    await act?.(client);
    await world.advance(1000);
    assert.deepEqual(
      lines.map(({ queue, vhost, messages }) => [queue, vhost, messages]),
      [['q', '/', 2]],
    );
    assert.match(String(lines[0]!.cause), new RegExp(cause));
  });
}

test('processed, filtered and dead-lettered messages are not logged as deleted', async () => {
  const engine = await MemoryQueueEngine.start({ retain: 60_000, maxDeliveries: 1, deadLetter: 4002 });
  const lines = deletionsOf(engine);
  const consumer = engine.consume('g', 10, { filter: 'a' });
  await engine.store('a', 'a', 'b');
  void consumer.ack(1);
  consumer.nack(2);
  await engine.settle();
  assert.equal(engine.queue.purge(), 3);
  await engine.advance(1000);
  assert.deepEqual(lines, []);
});

test('the rate limit, the limit on queues and a shutdown lose no count of deletions', async () => {
  const engine = await MemoryQueueEngine.start();
  const lines = deletionsOf(engine);
  for (let second = 0; second < 15; second++) {
    for (let group = 0; group < 1200; group++) engine.queues.noteDeleted(engine.queue, 1, 'cause', `${group}`);
    await engine.advance(1000);
  }
  void engine.queues.close();
  await engine.settle();
  assert.deepEqual(
    [lines.length, lines.reduce((sum, { messages }) => sum + Number(messages), 0)],
    [3 * 1001, 15 * 1200],
  );
});
