import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog, Timers } from '@trunkline/proto';
import { MemoryBudget } from '../../../../dispatcher/dist/memory/budget.js';

const MIB = 1024 * 1024;

/** Sizes are in MiB. Without `resident`, the resident size is that of the live data and the garbage. */
interface Load {
  readonly live?: number;
  readonly resident?: number;
  readonly garbagePerStep?: number;
  readonly collectionMs?: number;
}

/** Adds garbage every 50 ms for two seconds, under a limit of 512 MiB. */
function run({ live = 50, resident, garbagePerStep = 20, collectionMs = 100 }: Load) {
  let now = 0;
  let used = live;
  let peak = 0;
  let collections = 0;
  const clock = { now: () => now };
  const ports = { clock, timers: new Timers(clock, { set() {}, clear() {} }), flusher: { add() {} } };
  const budget = new MemoryBudget(ports as never, silentLog, {
    defaultLimit: 512 * MIB,
    used: () => used * MIB,
    resident: () => (resident ?? used) * MIB,
    collectGarbage() {
      collections++;
      used = live;
      now += collectionMs;
    },
  });
  budget.setLimit();
  for (; now < 2000; now += 50) {
    budget.flush();
    used += garbagePerStep;
    peak = Math.max(peak, used);
  }
  return { collections, peak };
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
