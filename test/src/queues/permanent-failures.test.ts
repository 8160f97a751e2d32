import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog } from '@trunkline/proto/internal';
import { Client, type ConsumeOptions, PermanentError, type QueueHandler } from '@trunkline/subscriber/core';
import { DEAD, events, QUEUE, settled, stored } from '../support/memory-queue-system.js';
import { MemorySystem } from '../support/memory-system.js';
import { QUICK_RETRY } from '../support/quick-retry.js';

async function start(queue: object = { deadLetter: DEAD }, dead: object = {}) {
  const services = [
    { code: QUEUE, kind: 'queue', retry: QUICK_RETRY, ...queue },
    { code: DEAD, kind: 'queue', ...dead },
  ];
  const system = await MemorySystem.start(services, { dataDirectory: '/data' });
  const warnings: string[] = [];
  const log = { ...silentLog, warn: (_: object, text: string) => void warnings.push(text) };
  const [provider, client] = [system.provider(), new Client(system.dial(), { log })];
  const publish = async (...bodies: string[]) => {
    await settled(
      system,
      provider.publishMany(
        QUEUE,
        bodies.map((body) => ({ body })),
      ),
    );
    await system.advance(500);
  };
  const deadLetters = async () =>
    (await settled(system, client.queues.peek(DEAD, { limit: 100 }))).map(
      ({ text, attrs }) => `${text}: ${attrs!.deadReason} (${attrs!.deadCount})`,
    );
  const depth = async () => (await settled(system, client.queues.list()))[0]!.messages;
  const runs: string[] = [];
  const work = (handler: QueueHandler, options: ConsumeOptions = { group: 'g' }) =>
    events(
      client.consume(QUEUE, options, (message) => {
        runs.push(message.text());
        return handler(message);
      }),
    );
  return { system, provider, client, warnings, publish, deadLetters, depth, runs, work };
}

const gone = () => {
  throw new PermanentError('gone');
};

for (const ack of ['auto', 'manual']) {
  test(`a thrown PermanentError makes a dead letter at once, with ${ack} acknowledgement`, async () => {
    const { publish, deadLetters, depth, runs, work, warnings } = await start();
    const seen = work(
      (message) => (message.text() === 'sync' ? gone() : Promise.reject(new PermanentError('later', { cause: 410 }))),
      { group: 'g', ack: ack as 'auto' | 'manual' },
    );
    await publish('sync', 'async');
    assert.deepEqual(await deadLetters(), ['sync: gone (1)', 'async: later: 410 (1)']);
    assert.deepEqual([runs, await depth(), warnings], [['sync', 'async'], 0, []]);
    assert.deepEqual(seen, ['active', 'error HANDLER_FAILED', 'error HANDLER_FAILED']);
  });
}

test('only the class makes a failure permanent, also as a subclass or from another copy of the package', async () => {
  const other = await import(new URL('../../../lib/subscriber.js', import.meta.url).href);
  assert.notEqual(other.PermanentError, PermanentError);
  class Gone extends PermanentError {
    override name = 'Gone';
  }
  const revoked = Proxy.revocable({}, {});
  revoked.revoke();
  // The equal messages also show that neighboring rejections of different kinds are not merged.
  const errors: Record<string, unknown> = {
    copy: new other.PermanentError('x'),
    name: Object.assign(new Error('x'), { name: 'PermanentError', permanent: true }),
    subclass: new Gone('x'),
    cause: new Error('x', { cause: new PermanentError('x') }),
    revoked: revoked.proxy,
    nothing: null,
  };
  const { publish, deadLetters, work, depth } = await start();
  work(
    async (message) => {
      if (!message.redelivered) throw errors[message.text()];
    },
    { group: 'g', concurrency: 10 },
  );
  await publish(...Object.keys(errors));
  assert.deepEqual([await deadLetters(), await depth()], [['copy: x (1)', 'subclass: x (1)'], 0]);
  assert.deepEqual([errors.copy instanceof PermanentError, errors.copy instanceof Gone], [true, false]);
});

test('a loop fails a message permanently with nack, and the dead letter counts its earlier attempts', async () => {
  const { client, publish, deadLetters, depth } = await start();
  const loop = (async () => {
    for await (const message of client.consume(QUEUE, { group: 'g' })) {
      await assert.rejects(message.nack({ permanent: 'false' as never }), { code: 'OPTION_INVALID' });
      if (message.text() === 'last') {
        await message.nack({ permanent: true, delayMs: 60_000 });
        return;
      }
      await message.nack({ permanent: message.deliveries === 3, reason: 'invalid', delayMs: 0 });
    }
  })();
  await publish('first');
  await publish('last');
  await loop;
  assert.deepEqual([await deadLetters(), await depth()], [['first: invalid (3)', 'last: failed permanently (1)'], 0]);
});

test('with "drop", the message is dropped for its group only, logged, and stays dropped', async (t) => {
  const { system, publish, runs, work, depth, client } = await start({ deadLetter: 'drop' });
  const warn = t.mock.method(system.server.owner.queues.log, 'warn');
  const audited: string[] = [];
  client.consume(QUEUE, { group: 'audit' }, (message) => void audited.push(message.text()));
  work(gone);
  await publish('a', 'b');
  const lines = warn.mock.calls.map(({ arguments: [fields] }) => fields as Record<string, unknown>);
  assert.deepEqual(
    lines.map(({ group, cause, messages, lastReason }) => [group, cause, messages, lastReason]),
    [['g', 'a handler failed them permanently', 2, 'gone']],
  );
  await system.server.restart();
  await system.advance(5000);
  assert.deepEqual([runs, audited, await depth()], [['a', 'b'], ['a', 'b'], 0]);
});

for (const queue of [{}, { deadLetter: DEAD }]) {
  test(`a consumer without a group moves past a permanent failure in a queue with ${JSON.stringify(queue)}`, async () => {
    const { system, publish, runs, work } = await start(queue);
    const seen = work(gone, { group: null });
    await stored(system);
    await publish('a');
    await system.server.restart();
    await system.advance(5000);
    await publish('b');
    assert.deepEqual([runs, seen.filter((event) => event.startsWith('gap'))], [['a', 'b'], []]);
  });
}

test('a permanent failure waits for room in the dead letter queue, without a retry', async () => {
  const { system, client, publish, deadLetters, runs, work } = await start({ deadLetter: DEAD }, { maxMessages: 1 });
  work(gone);
  await publish('a', 'b');
  await system.advance(5000);
  await settled(system, client.queues.purge(DEAD));
  await system.advance(5000);
  assert.deepEqual([runs, await deadLetters()], [['a', 'b'], ['b: gone (1)']]);
});

test('a permanent failure after the timeout does not affect the next delivery', async () => {
  const { system, publish, deadLetters, work, depth } = await start({ deadLetter: DEAD, ackTimeout: '100ms' });
  work((message) => (message.redelivered ? undefined : system.sleep(300).then(gone)));
  await publish('slow');
  assert.deepEqual([await deadLetters(), await depth()], [[], 0]);
});

for (const deadLetter of [DEAD, undefined]) {
  test(`a permanent failure releases its key, ${deadLetter ? 'with' : 'without'} a dead letter queue`, async () => {
    const { system, provider, runs, work } = await start({ order: 'key', ...(deadLetter && { deadLetter }) });
    work(gone);
    await settled(
      system,
      provider.publishMany(
        QUEUE,
        ['a', 'b', 'c'].map((body) => ({ body, key: 'acme' })),
      ),
    );
    await system.advance(500);
    assert.deepEqual(runs, ['a', 'b', 'c']);
  });
}
