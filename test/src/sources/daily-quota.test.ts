import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { Budget } from '../../../dispatcher/dist/sources/process/budget.js';
import { SavedBudget } from '../../../dispatcher/dist/sources/process/saved-budget.js';
import { SealedRecord } from '../../../dispatcher/dist/sources/process/sealed-record.js';
import { temporaryFolder } from '../support/cli-daemon.js';
import { freePort } from '../support/process-system.js';
import { Dice } from '../support/simulated-runtime.js';
import { until } from '../support/wait.js';
import { observe, startApi, startSources, stringParams } from './harness.js';
import { DailyQuota } from './quota-scenario.js';
import { PATIENCE } from './servers.js';

const MINUTE = 60_000;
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
    const saved = new SavedBudget({ budget: record }, keepers, { now: () => machine.now });
    const budget = new Budget({ now: () => machine.now }, limit, undefined, saved);
    saved.restore();
    const flush = () => Object.assign(machine, { disk: record.current });
    return { saved, budget, flush, send: () => budget.take() === 0 || (flush() && budget.take() === 0) };
  }
  return machine;
}

test('after kill -9, each source sends a new burst as far as its daily quota allows', async (t) => {
  const quota = await DailyQuota.start(t, PATIENCE);
  const system = await quota.add('a');
  const spends = (counts: number[]) =>
    quota.demand(system, 21, async () => {
      await until(() => `${quota.counts}` === `${counts}`, `${counts} requests have arrived`, PATIENCE);
      await quota.hasLeft(system, [0, 0, 0]);
    });
  await spends([2, 10, 20]);
  await quota.disrupt(system, 'kill');
  await spends([4, 20, 20]);
});

for (const per of [MINUTE, DAY])
  test(`no period of ${per} ms has more than the budget, whenever a process stops or crashes`, (t) => {
    const limit = { requests: 20, per, burst: 1 };
    const machine = machineOf(t, limit);
    for (limit.burst of [1, 2, 10, 20]) {
      const dice = new Dice(limit.burst);
      const times: number[] = [];
      let runner = machine.start();
      for (let step = 0; step < 2000; step++) {
        machine.now += dice.next() < 0.01 ? 3 * DAY : Math.floor((per / 24) * dice.next() ** 4);
        if (runner.budget.take() === 0) times.push(machine.now);
        const ends = dice.next() < 0.2;
        if (ends && dice.next() < 0.5) runner.saved.release();
        if (dice.next() < 0.7) runner.flush();
        if (ends) runner = machine.start();
      }
      assert.ok(times.length > 20, `${times.length} requests with the burst ${limit.burst}`);
      for (const [at, time] of times.slice(20).entries()) assert.ok(time - times[at]! >= per);
    }
  });

test('an orderly stop keeps the rest of the bucket, a crash costs a quarter, and downtime refills it', (t) => {
  const machine = machineOf(t, { requests: 200, per: MINUTE, burst: 20 });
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
  const machine = machineOf(t, { requests: 100, per: MINUTE, burst: 20 });
  const runner = machine.start();
  let sent = 0;
  for (; machine.now < DAY + HOUR; machine.now += 500) if (runner.send()) sent++;
  assert.deepEqual([sent > 4500, machine.writes], [true, 4]);
});

test('a restart can fetch its results again while the daily quota has room', (t) => {
  const machine = machineOf(t, { requests: 25, per: DAY, burst: 1 });
  const startsWithData = (isOrderly: boolean) => {
    let count = 0;
    for (let runner = machine.start(); runner.send(); runner = machine.start()) {
      count++;
      if (isOrderly) runner.saved.release();
      runner.flush();
    }
    return count;
  };
  assert.equal(startsWithData(true), 25);
  machine.now += DAY;
  assert.equal(startsWithData(false), 13);
});

test('counting a quota delays no request of a running source, and takes few writes', (t) => {
  const limit = { requests: 5000, per: HOUR, burst: 500 };
  const machine = machineOf(t, limit);
  const [runner, unsaved] = [machine.start(), new Budget({ now: () => machine.now }, limit)];
  for (; machine.now < DAY + 3 * HOUR; machine.now += 500) assert.equal(runner.send(), unsaved.take() === 0);
  assert.ok(machine.writes <= 3 * 64, `${machine.writes} writes`);
});

test('a restart gets a new burst if the bucket would take long to fill, also after a change of the budget', (t) => {
  const limit = { requests: 5, per: MINUTE, burst: 1 };
  const machine = machineOf(t, limit);
  assert.ok(machine.start().send());
  Object.assign(limit, { requests: 60, burst: 60 });
  const runner = machine.start();
  for (let count = 0; count < 50; count++) assert.ok(runner.send());
  assert.equal(machine.start().budget.left, 10);
  machine.now += 2 * MINUTE;
  assert.equal(machine.start().budget.left, 60);
});

test('requests without a token or connection do not count toward the quota', async (t) => {
  const url = `http://127.0.0.1:${await freePort()}`;
  const source = { http: url, budget: '4/1d', burst: 4 };
  const sources = { plain: source, oauth: { ...source, oauth: { url, form: { client_secret: 'wrong' } } } };
  const services = Object.keys(sources).map((name, index) => ({
    code: index + 1,
    params: stringParams('id'),
    source: { name, path: '/{id}', every: '1h' },
  }));
  const dataDirectory = temporaryFolder(t);
  for (const start of ['first', 'second']) {
    const { local, client } = await startSources(t, sources, services, { dataDirectory });
    const streams = services.flatMap(({ code }) => [...'abcd'].map((id) => observe(client, code, { id })));
    await until(
      () => streams.every(({ reasons }) => /ECONNREFUSED/.test(reasons.join())),
      `the ${start} start has tried`,
      PATIENCE,
    );
    await client.close();
    await local.daemon.stop();
  }
});

test('a stream that waits for a spent quota says until when', async (t) => {
  const api = await startApi(t, (_, response) => response.end('1'));
  const source = { http: api.url, budget: '2/1d', burst: 2 };
  const services = [{ code: 2, params: stringParams('id'), source: { name: 'api', path: '/{id}', every: '1h' } }];
  const dataDirectory = temporaryFolder(t);
  for (const id of 'abc') {
    const sources = { api: { ...source, timeout: id === 'c' ? '100ms' : '1m' } };
    const { local, client } = await startSources(t, sources, services, { dataDirectory });
    const { texts, reasons } = observe(client, 2, { id });
    const isDone = () =>
      id === 'c' ? /budget of 2 requests is spent until \d{4}-/.test(reasons.join()) : texts.length > 0;
    await until(isDone, `stream ${id} is answered`, PATIENCE);
    await client.close();
    await local.daemon.stop();
  }
});
