import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  BACKGROUND_SLICE,
  BACKGROUND_TURN,
  Background,
  MAX_BACKGROUND_SLICE,
} from '../../../../dispatcher/dist/core/background.js';
import { MemoryRuntime } from '../../support/memory-link.js';

/** Starts background work on `count` items, each of which advances the clock by `ms`. */
function start(world: MemoryRuntime, background: Background, count: number, ms: number): Promise<void> {
  return background.each(Array.from({ length: count }).values(), () => {
    world.time += ms;
    return undefined;
  });
}

test('all background work shares one short time budget per round', async () => {
  const world = new MemoryRuntime();
  const context = world.context();
  const background = new Background(context);
  const lengths: number[] = [];
  const onTimer = context.turns.onTimer.bind(context.turns);
  context.turns.onTimer = () => {
    const began = world.time;
    onTimer();
    lengths.push(world.time - began);
  };
  const before = world.time;
  const all = Promise.all(Array.from({ length: 20 }, () => start(world, background, 50, 0.05)));
  assert.ok(world.time - before <= BACKGROUND_TURN + 0.06, 'work that starts synchronously shares the budget too');
  await world.advance(500);
  await all;
  assert.ok(lengths.length > 100, `${lengths.length} turns`);
  assert.ok(Math.max(...lengths) <= BACKGROUND_TURN + 0.11, `${Math.max(...lengths)} ms without a pause`);
});

test('short background work does not wait for earlier long work', async () => {
  const world = new MemoryRuntime();
  const background = new Background(world.context());
  const done: string[] = [];
  const long = start(world, background, 1000, 0.1).then(() => done.push('long'));
  const short = start(world, background, 3, 0.1).then(() => done.push('short'));
  await world.advance(1000);
  await Promise.all([long, short]);
  assert.deepEqual(done, ['short', 'long']);
});

test('an exception in background work rejects only the promise for that work', async () => {
  const world = new MemoryRuntime();
  const background = new Background(world.context());
  const other = start(world, background, 100, 0.1);
  const failing = background.each([1, 2, 3].values(), (each) => {
    if (each === 2) throw new Error('no');
    return undefined;
  });
  const refused = assert.rejects(failing, /^Error: no$/);
  await world.advance(1000);
  await Promise.all([other, refused]);
});

test('input is handled between the time slices of background work', async () => {
  const world = new MemoryRuntime();
  const slices: number[] = [];
  const afterInput = (run: () => void) =>
    world.later(() => {
      const began = world.time;
      run();
      slices.push(world.time - began);
    });
  const done = start(world, new Background({ ...world.context(), afterInput }), 5000, 0.002);
  await world.advance(500);
  await done;
  assert.ok(slices.length > 200, `${slices.length} slices`);
  assert.ok(Math.max(...slices) <= 1.5 * BACKGROUND_SLICE, `${Math.max(...slices)} ms`);
});

test('background work gets its share of the time under foreground load, and no more', async () => {
  for (const others of [2, 5, 20, 40, 1000]) {
    const world = new MemoryRuntime();
    const slices: number[] = [];
    const afterInput = (run: () => void) =>
      world.later(() => {
        world.time += others;
        const began = world.time;
        run();
        slices.push(world.time - began);
      });
    const done = start(world, new Background({ ...world.context(), afterInput }), 10_000, 0.01);
    await world.advance(10_000 * others);
    await done;
    const own = slices[1]!;
    assert.ok(own >= Math.min(others / 7, MAX_BACKGROUND_SLICE), `${own} ms after ${others} ms of foreground work`);
    assert.ok(
      own <= Math.min((others + 1) / 5, MAX_BACKGROUND_SLICE + 0.1),
      `${own} ms after ${others} ms of foreground work`,
    );
  }
});
