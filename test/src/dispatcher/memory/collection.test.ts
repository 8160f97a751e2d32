import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog, Timers } from '@trunkline/proto/internal';
import { MemoryBudget } from '../../../../dispatcher/dist/memory/budget.js';

const MIB = 1024 * 1024;

/** Sizes are in MiB. Without `resident`, the resident size is that of the live data and the garbage. */
interface Load {
  readonly live?: number;
  readonly resident?: number;
  readonly garbagePerStep?: number;
  readonly collectionMs?: number;
  readonly trimMs?: number;
}

/** Returns a budget with a limit of 512 MiB, and the state of its simulated process. */
function simulate({ live = 50, resident, collectionMs = 100, trimMs = 0 }: Load) {
  const state = { now: 0, used: live, peak: 0, collections: 0, trims: 0 };
  const clock = { now: () => state.now };
  const timers = new Timers(clock, { set() {}, clear() {} });
  const budget = new MemoryBudget({ clock, timers, flusher: { add() {} } } as never, silentLog, {
    defaultLimit: 512 * MIB,
    used: () => state.used * MIB,
    resident: () => (resident ?? state.used) * MIB,
    collectGarbage() {
      state.collections++;
      state.used = live;
      state.now += collectionMs;
    },
    trimAllocator() {
      state.trims++;
      state.now += trimMs;
    },
  });
  budget.setLimit();
  const addGarbage = (size: number) => {
    state.used += size;
    state.peak = Math.max(state.peak, state.used);
  };
  return { budget, state, addGarbage, timers };
}

/** Adds garbage every 50 ms for two seconds. */
function run({ garbagePerStep = 20, ...load }: Load) {
  const { budget, state, addGarbage } = simulate(load);
  for (; state.now < 2000; state.now += 50) {
    budget.flush();
    addGarbage(garbagePerStep);
  }
  return state;
}

/** Lets full rings give up 4 MiB per millisecond, 400 MiB in all. */
function burstIntoRings(load: Load) {
  const { budget, state, addGarbage } = simulate(load);
  const { rings } = budget.retained;
  const ring = { oldBytes: 0, heapIndex: 0, discardOldest: () => rings.others.update(ring, 0) };
  for (let step = 0; step < 100; step++, state.now++) {
    budget.flush();
    rings.others.update(ring, 4 * MIB);
    addGarbage(rings.shorten(4 * MIB) / MIB);
  }
  return state;
}

/** Adds 1 MiB of garbage per second for a minute, during which no account changes. */
function trickle(load: Load) {
  const { budget, state, addGarbage, timers } = simulate(load);
  budget.flush();
  for (let second = 0; second < 60; second++) {
    state.now += 1000;
    addGarbage(1);
    timers.advance();
  }
  return state;
}

test('forced collections take a tenth of the time while resident memory is high', () => {
  assert.equal(run({ resident: 450 }).collections, 2);
});

test('forced collections take up to half of the time when resident memory reaches the limit', () => {
  assert.equal(run({ resident: 500 }).collections, 10);
});

test('garbage that passes the limit between two slow collections is collected after the short pause', () => {
  assert.equal(run({ live: 400, collectionMs: 400 }).peak, 560);
});

test('live data above the limit does not shorten the pause between collections', () => {
  assert.equal(run({ live: 550, garbagePerStep: 0 }).collections, 2);
});

test('a burst into full rings is collected as soon as it passes the limit, however slow collections are', () => {
  for (const collectionMs of [20, 400]) assert.equal(burstIntoRings({ live: 486, collectionMs }).peak, 514);
});

test('rings that give up responses do not shorten the pause while live data is above the limit', () => {
  assert.equal(burstIntoRings({ live: 550 }).collections, 1);
});

test('garbage that no account reports is collected while resident memory is far above the limit', () => {
  assert.equal(trickle({ resident: 580 }).peak, 59);
});

test('a trickle of garbage forces no collection while resident memory is near the limit', () => {
  assert.equal(trickle({ resident: 520 }).collections, 0);
});

test('the allocator is trimmed every second, but only while resident memory is far above the limit', () => {
  assert.deepEqual([trickle({ resident: 580 }).trims, trickle({ resident: 520 }).trims], [60, 0]);
});

test('slow trims of the allocator take a fiftieth of the time', () => {
  assert.equal(trickle({ resident: 580, trimMs: 200 }).trims, 6);
});
