import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type LaneView, returnHandler } from '@trunkline/dispatcher';
import { withHandler } from './return-helpers.js';

const MONTH = 30 * 86_400_000;

for (const [elapsed, expected] of [
  [499.1, ['b-']],
  [499.3, ['a1', 'b1', 'b-']],
] as const) {
  test(`a newer message discards a held one only before it is due: ${elapsed} of 499.2 ms`, async (t) => {
    const handler = returnHandler(
      (lane) => (message) => (message.removed ? lane.send(message) : lane.hold(message, 499.2)),
      { hold: 'latest' },
    );
    const { system, send, seen } = await withHandler(handler);
    await send('a1 b1');
    // Time passes without a run of the timers, as in a busy process.
    const { core } = system.server.dispatcher;
    const later = core.now() + elapsed;
    const now = t.mock.method(core, 'now', () => later);
    await send('a2 b-');
    now.mock.restore();
    await system.advance(1000);
    assert.deepEqual(seen, [...expected, 'a2']);
  });
}

test('messages that are held without a delay are conflated, but not postponed by a later one', async () => {
  const delays = [0, 0, 0, 500];
  const handler = returnHandler((lane) => (message) => lane.hold(message, delays.shift()!), { hold: 'latest' });
  const { send, seen } = await withHandler(handler);
  await send('a1 a2 a3 a4');
  assert.deepEqual(seen, ['a3']);
});

test('lane.hold never throws, and keeps a message whose delay is too long for a timer', async () => {
  let holdAgain = (_delay: number) => {};
  const handler = returnHandler(
    (lane) => (message) => {
      holdAgain = (delay) => lane.hold(message, delay);
      holdAgain(MONTH);
    },
    { hold: 'all' },
  );
  const { system, send, seen, end } = await withHandler(handler);
  await send('a1');
  holdAgain(Number.MAX_VALUE);
  await system.advance(1000);
  assert.equal(seen.length, 0);
  for (const delay of [Number.NaN, Number.POSITIVE_INFINITY, 1n, Symbol(), Object.create(null)]) holdAgain(delay);
  await end();
  assert.deepEqual(new Set(seen), new Set(['gap handler', 'a1']));
});

test('lane.wake clamps a delay that is negative or too long', async () => {
  let lane!: LaneView;
  let wakes = 0;
  const { system } = await withHandler({
    open(opened) {
      lane = opened;
      return { deliver() {}, onTimer: () => void wakes++ };
    },
  });
  for (const delay of [-1, MONTH, Number.POSITIVE_INFINITY]) {
    lane.wake(delay);
    await system.advance(1000);
    assert.equal(wakes, 1);
  }
});
