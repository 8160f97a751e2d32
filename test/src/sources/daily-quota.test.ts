import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { Budget } from '../../../dispatcher/dist/sources/process/budget.js';
import { SavedBudget } from '../../../dispatcher/dist/sources/process/saved-budget.js';
import { SealedRecord } from '../../../dispatcher/dist/sources/process/sealed-record.js';
import { quiet } from '../support/in-process-daemon.js';
import { Dice } from '../support/simulated-runtime.js';
import { until } from '../support/wait.js';
import { observe } from './harness.js';
import { DailyQuota } from './quota-scenario.js';
import { PATIENCE } from './servers.js';

const HOUR = 3_600_000;
const DAY = 24 * HOUR;

/** Successive processes with one disk, on a virtual clock. A record reaches the disk only with `flush`. */
function machineOf(t: TestContext, limit: Budget['limit']) {
  const machine = { now: DAY, writes: 0, disk: new SealedRecord('budget', 'api').current, start };
  t.mock.method(Date, 'now', () => machine.now);
  function start() {
    const record = new SealedRecord('budget', 'api');
    record.adopt(machine.disk);
    const keepers = {
      reportSoon: () => machine.writes++,
      hasStored: () => machine.disk.version >= record.current.version,
    };
    const saved = new SavedBudget({ budget: record }, keepers);
    const budget = new Budget({ now: () => machine.now }, limit, undefined, saved);
    saved.restore();
    const flush = () => Object.assign(machine, { disk: record.current });
    return { saved, budget, flush, send: () => budget.take() === 0 || (flush() && budget.take() === 0) };
  }
  return machine;
}

test('a daily quota holds through a restart, a reload and kill -9', async (t) => {
  const quota = await DailyQuota.start(t);
  const system = await quota.add('a');
  const client = await system.client({ ...quiet, limits: {} });
  observe(client, 20, { id: 'first' });
  await until(() => quota.counts[2] === 1, 'one request is spent', PATIENCE);
  await client.close();
  await quota.disrupt(system, 'restart');
  await quota.hasLeft(system, [2, 10, 19]);
  for (const how of ['reload', 'kill'] as const) {
    await quota.demand(system, 2);
    await quota.disrupt(system, how);
  }
  await quota.demand(system, 21);
  assert.ok(quota.counts.every((count) => count > 0));
});

test('no day has more than the budget, whenever a process stops or crashes', (t) => {
  const limit = { requests: 20, per: DAY, burst: 1 };
  const machine = machineOf(t, limit);
  for (limit.burst of [1, 2, 10, 20]) {
    const dice = new Dice(limit.burst);
    const times: number[] = [];
    let runner = machine.start();
    for (let step = 0; step < 2000; step++) {
      machine.now += dice.next() < 0.01 ? 3 * DAY : Math.floor(HOUR * dice.next() ** 4);
      if (runner.budget.take() === 0) times.push(machine.now);
      const ends = dice.next() < 0.2;
      if (ends && dice.next() < 0.5) runner.saved.release();
      if (dice.next() < 0.7) runner.flush();
      if (ends) runner = machine.start();
    }
    assert.ok(times.length > 20, `${times.length} requests with the burst ${limit.burst}`);
    for (const [at, time] of times.slice(20).entries()) assert.ok(time - times[at]! >= DAY);
  }
});

test('an orderly stop keeps the rest of the bucket, a crash costs a quarter, and downtime refills it', (t) => {
  const machine = machineOf(t, { requests: 200, per: DAY, burst: 20 });
  const runner = machine.start();
  assert.ok(runner.send());
  assert.equal(machine.start().budget.left, 14);
  runner.saved.release();
  runner.flush();
  assert.equal(machine.start().budget.left, 19);
  machine.now += DAY;
  assert.equal(machine.start().budget.left, 20);
});

test('thousands of requests in an hour cost four writes', (t) => {
  const machine = machineOf(t, { requests: 5000, per: HOUR, burst: 500 });
  const runner = machine.start();
  let sent = 0;
  for (; machine.now < DAY + HOUR; machine.now += 500) if (runner.send()) sent++;
  assert.deepEqual([sent > 4500, machine.writes], [true, 4]);
});
