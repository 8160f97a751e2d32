import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type LaneMessage, returnHandler } from '@trunkline/dispatcher';
import { withHandler } from './return-helpers.js';

const read = (message: LaneMessage) => message.json<{ value: number }>().value;

const deadband = returnHandler((lane) => {
  const sent = new Map();
  return (message) => {
    if (message.removed) sent.delete(message.key);
    else if (Math.abs(read(message) - sent.get(message.key)) < 2) return;
    else sent.set(message.key, read(message));
    lane.send(message);
  };
});

/** Sends tombstones at once, skips zeros and holds the rest. */
const holding = (hold: 'latest' | 'all', delayMs = 5000) =>
  returnHandler(
    (lane) => (message) => {
      if (message.removed) lane.send(message);
      else if (read(message) !== 0) lane.hold(message, delayMs);
    },
    { hold },
  );

test('a handler sees tombstones, and a snapshot and a final response bypass it', async () => {
  const { send, seen, subscribe } = await withHandler(deadband, { keep: 'lastPerKey' });
  await send('a1 a2 a3 a- a3 a4');
  const late = await subscribe();
  await send('a3!');
  assert.deepEqual(seen, ['a1', 'a3', 'a-', 'a3', 'a3']);
  assert.deepEqual(late.seen, ['a4', 'a3']);
});

test('a value that leaves the filter reaches the handler as a tombstone', async () => {
  const options = { filter: 'body.value < 5', removals: true };
  const { send, seen } = await withHandler(deadband, { keep: 'lastPerKey' }, options);
  await send('a4 a5 a4');
  assert.deepEqual(seen, ['a4', 'a-', 'a4']);
});

test("a handler's state starts over with the provider", async () => {
  const { system, send, seen, provider, provide } = await withHandler(deadband);
  await send('a1');
  void provider.close();
  provide();
  await system.advance(2000);
  await send('a1 a2');
  assert.deepEqual(seen, ['a1', 'gap history', 'gap history', 'a1']);
});

test('a handler chooses recipients, and cannot change a body or the list of members', async () => {
  const handler = returnHandler(
    (lane) => (message) => {
      message.body.fill(0);
      (lane.members as unknown[]).reverse();
      lane.send(message, [lane.members[read(message) % 2]!]);
    },
    { snapshots: false },
  );
  const { send, seen, subscribe } = await withHandler(handler);
  const second = await subscribe();
  await send('a1 a2 a3');
  assert.deepEqual([seen, second.seen], [['a2'], ['a1', 'a3']]);
  await send('a4!');
  assert.deepEqual([...seen, ...second.seen].sort(), ['a1', 'a2', 'a3', 'a4']);
});

for (const [hold, atOnce, later] of [
  ['latest', ['b-'], ['a2']],
  ['all', ['b1', 'b-'], ['a1', 'a2']],
] as const) {
  test(`with hold "${hold}", no held message follows a tombstone or a final response`, async () => {
    const { system, send, seen } = await withHandler(holding(hold));
    await send('a1 b1 a2 b-');
    assert.deepEqual(seen.splice(0), atOnce);
    await system.advance(5100);
    assert.deepEqual(seen.splice(0), later);
    await send('a3 b4!');
    assert.deepEqual(seen, ['a3', 'b4']);
  });
}

for (const [hold, keep, expected] of [
  ['latest', 'none', ['b-', 'a1']],
  ['latest', 'lastPerKey', ['b-', 'a0']],
  ['latest', { ring: 10 }, ['b-', 'a0']],
  ['all', { ring: 10 }, ['b-', 'a1', 'a0']],
  ['all', { ring: 1 }, ['b-', 'gap history', 'a0']],
] as const) {
  test(`a reconnect keeps a held message in order, with hold "${hold}" and keep ${JSON.stringify(keep)}`, async () => {
    const { system, send, seen, reconnect } = await withHandler(holding(hold), { keep, linger: '1m' });
    await send('a1 b- a0');
    await system.advance(500);
    await reconnect();
    await system.advance(6000);
    assert.deepEqual(seen, expected);
  });
}

test('a handler can send a held message early, and to no effect once it is replaced or the lane is closed', async () => {
  const senders: (() => void)[] = [];
  const handler = returnHandler(
    (lane) => (message) => {
      lane.hold(message, 5000);
      senders.push(() => lane.send(message));
    },
    { hold: 'latest' },
  );
  const { system, send, seen, errors, subscription } = await withHandler(handler);
  const { outboxes } = system.server.dispatcher.core.memory;
  await send('a1 a2 b3');
  for (const sender of senders.slice(0, 2)) sender();
  await system.settle();
  assert.ok(outboxes.bytes > 0);
  void subscription.close();
  await system.settle();
  assert.equal(outboxes.bytes, 0);
  senders[2]!();
  await system.advance(6000);
  assert.deepEqual([seen, errors, outboxes.bytes], [['a2'], [], 0]);
});

test('a held message whose recipient has left causes a gap', async () => {
  const handler = returnHandler((lane) => (message) => lane.hold(message, 100, lane.members.slice(1)), { hold: 'all' });
  const { system, send, seen, subscribe } = await withHandler(handler);
  const { subscription } = await subscribe();
  await send('a1');
  void subscription.close();
  await system.advance(200);
  assert.deepEqual(seen, ['gap handler']);
});

test('held messages are sent early above the limit of a lane, and when memory is low', async () => {
  const { system, send, seen } = await withHandler(holding('all'));
  const words = Array.from({ length: 64 }, (_, index) => `a${index + 1}`);
  for (const word of words) await send(word, 'x'.repeat(512 * 1024));
  assert.deepEqual(seen, words.slice(0, 9));
  const low = await withHandler(holding('all'));
  Object.defineProperty(low.system.server.dispatcher.core.memory.outboxes, 'isFrozen', { value: true });
  await low.send('a1');
  assert.deepEqual(low.seen, ['a1']);
  assert.ok(system.server.dispatcher.core.memory.outboxes.bytes < 32 * 1024 * 1024);
});

test('a graceful shutdown delivers the held messages', async () => {
  const { system, send, seen } = await withHandler(holding('latest', 600_000));
  await send('a1');
  void system.server.dispatcher.stop();
  await system.advance(20_000);
  assert.deepEqual(seen, ['a1']);
});

test('returnHandler rejects invalid arguments', () => {
  assert.throws(() => returnHandler({} as never), { code: 'OPTION_INVALID' });
  assert.throws(() => holding(true as never), { code: 'OPTION_INVALID' });
});

test('a call gets the last response although the default handler would skip it', async () => {
  const firstOnly = returnHandler((lane) => (message) => message.sequence === 1 && lane.send(message));
  const { system, provider } = await withHandler(firstOnly, { returnHandlers: ['custom'] });
  void provider.close();
  system.provider().provide(1, async function* () {
    yield 'progress';
    yield 'result';
  });
  await system.settle();
  const call = system.client().request(1, { params: 'call' });
  await system.advance(1000);
  assert.equal((await call).text(), 'result');
});
