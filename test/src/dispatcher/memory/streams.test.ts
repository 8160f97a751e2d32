import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog, Timers } from '@trunkline/proto/internal';
import { MemoryBudget } from '../../../../dispatcher/dist/memory/budget.js';
import { member, QUEUE, startQueueSystem } from '../../support/queue-clients.js';

const MIB = 1024 * 1024;

/** A budget of 256 MiB, of which the process itself uses 90 and the sources 40. */
function start() {
  let now = 0;
  const clock = { now: () => now };
  const ports = { clock, timers: new Timers(clock, { set() {}, clear() {} }), flusher: { add() {} } };
  const used = (): number => 90 * MIB + budget.retained.bytes + budget.queues.bytes;
  const probe = { defaultLimit: 256 * MIB, used, resident: used, collectGarbage() {}, trimAllocator() {} };
  const budget = new MemoryBudget(ports as never, silentLog, probe);
  const releases: number[] = [];
  budget.onExceeded = (bytes) => releases.push(bytes);
  budget.setLimit();
  budget.reportSources({ used: 40 * MIB, resident: 40 * MIB });
  const add = (account: 'retained' | 'queues', mebibytes: number) => {
    budget[account].add(mebibytes * MIB);
    now += 1000;
    budget.flush();
  };
  return { budget, releases, add };
}

for (const retained of [0, 20, 70]) {
  test(`a backlog neither refuses nor ends streams that retain ${retained} MiB`, () => {
    const { budget, releases, add } = start();
    add('retained', retained);
    add('queues', 80);
    assert.deepEqual([budget.alarm, budget.refusesStreams, releases], [true, false, []]);
    add('queues', -80);
    assert.deepEqual([budget.alarm, budget.refusesStreams], [false, false]);
  });
}

test('new streams are refused before running ones stop growing or end, until memory is released', () => {
  const { budget, releases, add } = start();
  const after = (mebibytes: number) => {
    add('retained', mebibytes);
    return [budget.refusesStreams, budget.retained.isFrozen, releases.splice(0).length];
  };
  assert.deepEqual(after(90), [false, false, 0]);
  assert.deepEqual(after(15), [true, false, 0]);
  assert.deepEqual(after(15), [true, true, 0]);
  assert.deepEqual(after(15), [true, true, 1]);
  assert.deepEqual(after(-45), [false, false, 0]);
});

test('the process of the sources refuses streams only for the memory that its streams use', () => {
  const { budget, releases, add } = start();
  const admits = (streams: number) => {
    budget.reportSources({ used: 200 * MIB, resident: 200 * MIB, streams: streams * MIB });
    add('retained', 1);
    return budget.makeRoomForStream();
  };
  assert.deepEqual([admits(0), admits(30), admits(0), releases], [true, false, true, []]);
});

test('the due times of delayed messages neither refuse nor end streams', async () => {
  const system = await startQueueSystem();
  const provider = system.provider();
  await member(system);
  for (let job = 0; job < 8000; job++) void provider.publish(QUEUE, 'reminder', { delayMs: 3_600_000 });
  await system.advance(1000);
  const { memory } = system.server.owner.queues;
  const releases: number[] = [];
  memory.onExceeded = (bytes) => releases.push(bytes);
  const used = () => memory.retained.bytes + memory.cache.bytes + 8000 * 25;
  Reflect.set(memory, 'probe', { used, resident: used, collectGarbage() {}, trimAllocator() {} });
  memory.setLimit(1_000_000);
  memory.retained.add(850_000);
  await system.advance(2000);
  assert.deepEqual([memory.underPressure, memory.refusesStreams, releases], [true, false, []]);
  memory.retained.add(80_000);
  await system.advance(2000);
  assert.deepEqual([memory.refusesStreams, releases], [true, []]);
});

test('the forecast for a lower limit includes the memory of the process itself', () => {
  const { budget, add } = start();
  budget.setLimit(1024 * MIB);
  add('retained', 160);
  assert.deepEqual(budget.forecast(512 * MIB), { shortened: 0, ended: 0, refuses: false });
  assert.equal(Math.round(budget.forecast(256 * MIB).ended / MIB), 48);
});
