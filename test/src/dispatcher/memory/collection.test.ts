import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog, Timers } from '@trunkline/proto';
import { MemoryBudget } from '../../../../dispatcher/dist/memory/budget.js';

const MIB = 1024 * 1024;
const COLLECTION_MS = 100;

/** Returns the number of forced collections while 20 MiB of garbage arrive every 50 ms for two seconds. */
function collectionsAt(residentMiB: number): number {
  let now = 0;
  let garbage = 0;
  let collections = 0;
  const clock = { now: () => now };
  const ports = { clock, timers: new Timers(clock, { set() {}, clear() {} }), flusher: { add() {} } };
  const budget = new MemoryBudget(ports as never, silentLog, {
    defaultLimit: 512 * MIB,
    used: () => 50 * MIB + garbage,
    resident: () => residentMiB * MIB,
    collectGarbage() {
      collections++;
      garbage = 0;
      now += COLLECTION_MS;
    },
  });
  budget.setLimit();
  for (; now < 2000; now += 50) {
    budget.flush();
    garbage += 20 * MIB;
  }
  return collections;
}

test('forced collections take a tenth of the time while resident memory is high', () => {
  assert.equal(collectionsAt(450), 2);
});

test('forced collections take up to half of the time when resident memory reaches the limit', () => {
  assert.equal(collectionsAt(500), 10);
});
