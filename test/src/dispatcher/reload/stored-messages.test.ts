import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Client } from '@trunkline/subscriber/core';
import { configure, noHandlers } from '../../support/memory-dispatcher.js';
import { settled, stored } from '../../support/memory-queue-system.js';
import { MemorySystem } from '../../support/memory-system.js';

const CODE = 4001;
const HOUR = 3_600_000;
const queue = (options: object = {}, code = CODE) => ({ code, name: `q${code}`, kind: 'queue', ...options });
const file = (...services: object[]) => configure(services, { dataDirectory: '/data' });

/** A dispatcher whose queue has held five messages for a minute. */
class Filled {
  private constructor(readonly system: MemorySystem) {}

  static async start(options: object = {}, ...others: object[]): Promise<Filled> {
    const system = await MemorySystem.start([queue(options), ...others], { dataDirectory: '/data' });
    const publisher = system.provider();
    await settled(system, Promise.all([1, 2, 3, 4, 5].map((body) => publisher.publish(CODE, { body }))));
    await system.advance(60_000);
    return new Filled(system);
  }

  get dispatcher() {
    return this.system.server.owner;
  }

  async reload(services: object[], discard = false): Promise<void> {
    const { reloader, configuration } = this.dispatcher;
    // In a cluster, a file without the section would be reported as needing a restart.
    const next = { ...file(...services), ...(configuration.cluster && { cluster: configuration.cluster }) };
    await settled(this.system, reloader.prepare(next));
    reloader.apply(next, noHandlers, { discard });
    await this.system.advance(2000);
  }

  async restart(services: object[]): Promise<void> {
    const { server } = this.system;
    server.configuration = file(...services);
    await settled(this.system, server.restart());
  }

  async admin<T>(use: (client: Client) => Promise<T>): Promise<T> {
    return settled(this.system, use(this.system.client()));
  }

  async listed(): Promise<unknown[]> {
    const rows = await this.admin((client) => client.queues.list());
    return rows.map(({ code, messages, orphaned }) => [code, messages, orphaned]);
  }

  async problems(): Promise<string[]> {
    const answer = await this.admin((client) => client.request(0, { params: { show: 'overview' } }));
    const { items } = answer.json() as { items: { text: string }[] };
    // A cluster names the node.
    return items.map(({ text }) => text.replace(/^on owner: /, ''));
  }
}

for (const [edit, reason] of [
  [{ storage: 'memory' }, /the storage of queue 4001 cannot be changed.*trunkline delete 4001/],
  [{ full: 'dropOldest', maxMessages: 4 }, /"maxMessages" of queue 4001.*trunkline reload --discard/],
  [{ full: 'dropOldest', maxBytes: 40 }, /"maxBytes" of queue 4001/],
  [{ maxAge: '30s' }, /"maxAge" of queue 4001/],
  [{ messageTtl: '30s' }, /"messageTtl" of queue 4001/],
] as const) {
  test(`reload and startup refuse ${JSON.stringify(edit)} for a queue with messages`, async () => {
    const filled = await Filled.start();
    await assert.rejects(filled.reload([queue(edit)]), { message: reason });
    await assert.rejects(filled.restart([queue(edit)]), { message: reason });
    await filled.restart([queue()]);
    assert.deepEqual(await filled.listed(), [[CODE, 5, false]]);
  });
}

test('a stricter limit that the stored messages meet is applied', async () => {
  const filled = await Filled.start();
  await filled.reload([queue({ maxMessages: 2 })]);
  await filled.reload([queue({ full: 'dropOldest', maxMessages: 5, maxAge: '2h' })]);
  await filled.restart([queue({ maxAge: '1h' })]);
  assert.equal(filled.dispatcher.queues.find(CODE)!.options.maxAge, HOUR);
  assert.deepEqual(await filled.listed(), [[CODE, 5, false]]);
});

for (const limit of [{ maxMessages: 2 }, { maxBytes: 40 }]) {
  test(`startup applies all options but ${JSON.stringify(limit)} if that would delete processed messages`, async () => {
    const filled = await Filled.start({ retain: '1h' });
    filled.system.client().consume(CODE, { group: 'done' }, () => {});
    await filled.system.advance(2000);
    await filled.restart([queue({ retain: '2h', ...limit })]);
    assert.deepEqual(await filled.listed(), [[CODE, 5, false]]);
    assert.equal(filled.dispatcher.queues.find(CODE)!.options.retain, 2 * HOUR);
    assert.match((await filled.problems()).join(), /not fully applied/);
    await filled.reload([queue({ retain: '2h', ...limit })], true);
    assert.ok(filled.dispatcher.queues.find(CODE)!.depth <= 2);
  });
}

test('a shorter "retain" is refused while it would delete consumed messages', async () => {
  const filled = await Filled.start({ retain: '1h' });
  filled.dispatcher.queues.find(CODE)!.groupSet.open('done', undefined, 5);
  await assert.rejects(filled.reload([queue()]), { message: /"retain" of queue 4001/ });
  await filled.reload([queue({ retain: '30m' })]);
  assert.deepEqual(await filled.listed(), [[CODE, 5, false]]);
});

test('"messageTtl" is refused only for old messages that a group still needs', async () => {
  const filled = await Filled.start({ retain: '1h' });
  const { groupSet } = filled.dispatcher.queues.find(CODE)!;
  groupSet.open('done', undefined, 5);
  const slow = groupSet.open('slow', undefined, 4);
  const edited = [queue({ retain: '1h', messageTtl: '30s' })];
  await assert.rejects(filled.reload(edited), { message: /"messageTtl" of queue 4001/ });
  slow.advanceTo(6);
  slow.settle(5, 5);
  await settled(filled.system, filled.system.provider().publish(CODE, 'young'));
  await filled.restart(edited);
  assert.deepEqual(await filled.listed(), [[CODE, 6, false]]);
});

test('an old message that is not due yet conflicts with no age limit, and does not hide one that is due', async () => {
  const filled = await Filled.start();
  await filled.admin((client) => client.queues.purge(CODE));
  const publisher = filled.system.provider();
  await settled(filled.system, publisher.publish(CODE, 'scheduled', { delayMs: HOUR }));
  await filled.system.advance(60_000);
  await filled.reload([queue({ messageTtl: '50s' })]);
  await settled(filled.system, publisher.publish(CODE, 'due'));
  await filled.system.advance(40_000);
  await assert.rejects(filled.reload([queue({ messageTtl: '30s' })]), { message: /"messageTtl" of queue 4001/ });
});

test('a shorter "retain" is judged by the consumed messages behind a delayed one', async () => {
  const filled = await Filled.start({ retain: '1h' });
  await filled.admin((client) => client.queues.purge(CODE));
  const publisher = filled.system.provider();
  filled.system.client().consume(CODE, { group: 'workers' }, () => {});
  await settled(filled.system, publisher.publish(CODE, 'scheduled', { delayMs: HOUR }));
  await filled.system.advance(60_000);
  await settled(filled.system, publisher.publish(CODE, 'done'));
  await filled.reload([queue({ retain: '50s' })]);
  await assert.rejects(filled.reload([queue()]), { message: /"retain" of queue 4001/ });
});

test('a declaration that would delete messages is refused, unless it has "discard"', async () => {
  const filled = await Filled.start();
  const declare = (options: object, more = {}) =>
    filled.admin((client) => client.request(0, { params: { do: 'declareQueue', code: 77, options, ...more } }));
  await declare({ retain: '7d' });
  filled.system.client().consume(77, { group: 'workers' }, () => {});
  await settled(filled.system, filled.system.provider().publish(77, 'done'));
  await filled.system.advance(60_000);
  const declared = filled.dispatcher.queues.find(77)!;
  for (const [options, limit] of [
    [{ ackTimeout: '5m' }, 'retain'],
    [{ retain: '7d', maxAge: '10s' }, 'maxAge'],
  ] as const) {
    const message = new RegExp(`"${limit}" of queue 77 would delete.*trunkline declare 77 --discard`);
    await assert.rejects(declare(options), { code: 'OPTION_INVALID', message });
  }
  assert.equal(declared.options.retain, 7 * 24 * HOUR);
  await declare({ retain: '1h', messageTtl: '1s' });
  assert.equal(declared.depth, 1);
  await declare({ retain: '1s' }, { discard: true });
  await filled.system.advance(2000);
  assert.equal(declared.depth, 0);
});

test('"maxDeliveries" is refused while it would drop a message that has already failed that often', async () => {
  const filled = await Filled.start();
  let isFailed = false;
  filled.system.client().consume(CODE, { group: 'workers' }, (message) => {
    if (isFailed) return;
    isFailed = true;
    void message.nack({ delayMs: HOUR });
  });
  await stored(filled.system);
  await assert.rejects(filled.reload([queue({ maxDeliveries: 1, deadLetter: 'drop' })]), {
    message: /"maxDeliveries" of queue 4001/,
  });
  await filled.reload([queue({ maxDeliveries: 2, deadLetter: 'drop' })]);
  await filled.reload([queue({ maxDeliveries: 1 })]);
  await filled.reload([queue({ maxDeliveries: 1, deadLetter: 4002 }), queue({}, 4002)]);
});

test('"discard" applies a limit that deletes messages, but no change of storage', async () => {
  const filled = await Filled.start();
  await assert.rejects(filled.reload([queue({ storage: 'memory' })], true), { code: 'OPTION_INVALID' });
  await filled.reload([queue({ full: 'dropOldest', maxMessages: 2 })], true);
  assert.deepEqual(await filled.listed(), [[CODE, 2, false]]);
  assert.deepEqual(await filled.problems(), [
    'q4001 (4001): 3 unread messages dropped by a full queue',
    'q4001 (4001): 100% full, 2 of 2 messages',
  ]);
});

for (const storage of ['disk', 'memory']) {
  test(`a removed ${storage} queue is listed as orphaned until it is restored or deleted`, async () => {
    const filled = await Filled.start({ storage });
    await filled.reload([{ code: CODE }]);
    assert.deepEqual(await filled.listed(), [[CODE, 5, true]]);
    assert.match((await filled.problems()).join(), /q4001 \(4001\) is not in the configuration, 5 stored messages/);
    assert.equal((await filled.admin((client) => client.queues.peek(CODE))).length, 5);

    const other = { storage: storage === 'disk' ? 'memory' : 'disk' } as const;
    await assert.rejects(filled.reload([queue(other)]), { code: 'OPTION_INVALID' });
    await filled.reload([queue({ storage })]);
    assert.deepEqual(await filled.listed(), [[CODE, 5, false]]);

    await filled.reload([]);
    const declare = (client: Client) =>
      client.request(0, { params: { do: 'declareQueue', code: CODE, options: other } });
    await assert.rejects(filled.admin(declare), { code: 'OPTION_INVALID' });
    assert.equal(await filled.admin((client) => client.queues.purge(CODE)), 5);
    assert.equal(await filled.admin((client) => client.queues.delete(CODE)), true);
    await filled.restart([]);
    assert.deepEqual([await filled.listed(), await filled.problems()], [[], []]);
  });
}

test('two configured queues can swap their AMQP names', async () => {
  const filled = await Filled.start();
  const named = (first: string, second: string) =>
    configure([queue({ amqp: first }), queue({ amqp: second }, 4002)], { dataDirectory: '/data', amqp: {} });
  filled.dispatcher.reload(named('a', 'b'), noHandlers);
  const { queues: report } = filled.dispatcher.reload(named('b', 'a'), noHandlers);
  await stored(filled.system);
  assert.deepEqual(
    report?.changed.map(({ fields }) => fields),
    [['amqp'], ['amqp']],
  );
  const { queues } = filled.dispatcher;
  assert.deepEqual([queues.named('/', 'b')?.queue.depth, queues.named('/', 'a')?.queue.depth], [5, 0]);
});

test('"maxAge" of a scheduled message counts from its due time', async () => {
  const filled = await Filled.start();
  await settled(filled.system, filled.system.provider().publish(CODE, 'scheduled', { delayMs: 50_000 }));
  await filled.system.advance(60_000);
  await assert.rejects(filled.reload([queue({ maxAge: '30s' })]), { message: /would delete 5 of 6 stored/ });
  await filled.reload([queue({ maxAge: '30s' })], true);
  await filled.system.advance(5000);
  assert.deepEqual(await filled.listed(), [[CODE, 1, false]]);
});

test('a longer "retain" protects an old message that is acknowledged afterwards', async () => {
  const filled = await Filled.start({ retain: '30s' });
  const jobs = filled.dispatcher.queues.find(CODE)!;
  const group = jobs.groupSet.open('workers', undefined, 0);
  group.advanceTo(6);
  group.settle(5, 5);
  await filled.system.advance(2000);
  assert.equal(jobs.depth, 4);
  await filled.reload([queue({ retain: '1h' })]);
  group.settle(2, 2);
  await filled.system.advance(2000);
  assert.equal(jobs.depth, 4);
});

test('declare applies a lower size limit without discard, and "dropOldest" then deletes unprocessed messages', async () => {
  const filled = await Filled.start();
  const declare = (maxMessages: number) =>
    filled.admin((client) => client.queues.declare(5100, { maxMessages, full: 'dropOldest' }));
  const publish = (count: number) => {
    const messages = Array.from({ length: count }, (_, body) => ({ body }));
    return settled(filled.system, filled.system.provider().publishMany(5100, messages));
  };
  await declare(100);
  await publish(20);
  await declare(10);
  await publish(1);
  assert.deepEqual((await filled.listed())[1], [5100, 10, false]);
});
