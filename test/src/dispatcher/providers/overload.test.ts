import assert from 'node:assert/strict';
import { test } from 'node:test';
import { OverloadQueue } from '../../../../dispatcher/dist/core/overload-queue.js';
import { CENTRE, CODE, standalone, topologies } from '../../support/topologies.js';
import { CAPACITY, SlowService, unanswered } from './slow-service.js';

const OVERLOAD = { rate: 3 * CAPACITY };

function assertNearCapacity({ rate }: { rate: number }, capacity = CAPACITY): void {
  assert.ok(rate >= 0.8 * capacity, `${rate} of ${capacity} calls per second were answered`);
}

function assertInOrder(ids: readonly number[] | undefined, count: number): void {
  assert.equal(ids?.length, count);
  assert.deepEqual(
    ids,
    [...ids].sort((a, b) => a - b),
  );
}

const batchOf = (service: SlowService, length: number) =>
  Array.from({ length }, () => service.call({ name: 'batch', timeoutMs: 60_000 }));

for (const [where, start] of topologies) {
  for (const [kind, callers] of Object.entries({
    'time out': {},
    retry: { attempts: 3 },
    'leave silently': { isSilent: true },
  })) {
    test(`a service answers near its capacity and recovers while its callers ${kind}, ${where}`, async () => {
      const service = await SlowService.start(await start({}));
      const normal = { ...callers, rate: 0.6 * CAPACITY };
      await service.offer(10, { ...callers, ...OVERLOAD });
      assertNearCapacity(await service.offer(8, { ...callers, ...OVERLOAD }));
      await service.offer(15, normal);
      const { calls } = await service.offer(3, normal);
      await service.offer(17, normal);
      assert.equal(await unanswered(calls[0]), 0);
      assert.deepEqual([...service.errors], ['isSilent' in callers ? 'ABORTED' : 'TIMEOUT']);
    });

    test(`declared calls keep their concurrency and recover while their callers ${kind}, ${where}`, async (t) => {
      const service = await SlowService.start(await start({ serves: 'calls', deadline: '30s', concurrency: 10 }));
      await service.offer(10, { ...callers, rate: 30 });
      for (const seconds of [10, 40]) {
        const result = await service.offer(seconds, { ...callers, rate: 30 });
        t.diagnostic(`${result.rate} answers per second`);
        assertNearCapacity(result, 10);
      }
      await service.offer(25, { ...callers, rate: 6 });
      const { calls } = await service.offer(5, { ...callers, rate: 6 });
      await service.offer(17);
      assert.deepEqual([await unanswered(calls[0]), service.mostRuns], [0, 10]);
    });
  }

  test(`patient callers are answered, and subscriptions keep their order amid an overload, ${where}`, async () => {
    const service = await SlowService.start(await start({}));
    const patient: Promise<boolean>[] = [];
    for (let id = 0; id < 60; id++) {
      service.client.subscribe(CODE, { params: { name: 'subscription', id } }, () => {});
      patient.push(service.call({ name: 'patient', timeoutMs: 10_000 }));
      await service.offer(0.25, OVERLOAD);
    }
    await service.offer(10, OVERLOAD);
    assert.equal(await unanswered(patient), 0);
    assertInOrder(service.started.subscription, 60);
  });

  test(`the problem of a failing service names the request queue and the remedies, ${where}`, async () => {
    const topology = await start({});
    const service = await SlowService.start(topology);
    await service.offer(30, OVERLOAD);
    const overview = topology.nearClient().request(0, { params: { show: 'overview' } });
    await service.offer(1);
    const { items } = (await overview).json() as { items: Record<string, string>[] };
    const { text, advice, severity } = items.find(({ kind }) => kind === 'calls')!;
    assert.match(text!, /got no answer in time; the request queue for .+ has been overloaded/);
    assert.match(advice!, /leastLoaded.*subscription\.live\(\).*requestWindow/);
    assert.equal(severity, 'warning');
  });
}

test('a patient batch keeps its order beside other calls and an impatient caller', async () => {
  const service = await SlowService.start(await standalone({}));
  const batch = batchOf(service, 100);
  void service.call({ timeoutMs: 1500 });
  batch.push(...batchOf(service, 900));
  await service.offer(20, { rate: 50 }, { rate: 1, timeoutMs: 500 });
  assert.equal(await unanswered(batch), 0);
  assertInOrder(service.started.batch, 1000);
});

test('a client that closes in the middle of its batch does not reorder a later batch', async () => {
  const topology = await standalone({});
  const service = await SlowService.start(topology);
  const other = topology.client();
  for (let id = 0; id < 500; id++) other.request(CODE, { params: { name: 'other', id } }).catch(() => {});
  await service.offer(3);
  batchOf(service, 300);
  await service.offer(0.5);
  void other.close();
  await service.offer(7);
  assertInOrder(service.started.batch, 300);
});

test('the order of arrival returns once the queue has emptied, and an overload is logged once', async () => {
  const topology = await standalone({});
  const service = await SlowService.start(topology);
  await service.offer(12, OVERLOAD);
  await service.offer(6);
  batchOf(service, 300);
  await service.offer(7);
  assertInOrder(service.started.batch, 300);
  assert.equal(topology.system.warnings.filter((text) => text.includes('request queue')).length, 1);
});

for (const timeouts of [
  [2000, 5000],
  [3000, 3500, 4000, 4500, 5000, 5500],
]) {
  test(`a service answers near its capacity while callers wait ${timeouts.join(', ')} ms`, async () => {
    const service = await SlowService.start(await standalone({}));
    const groups = timeouts.map((timeoutMs) => ({ timeoutMs, rate: OVERLOAD.rate / timeouts.length, attempts: 2 }));
    await service.offer(20, ...groups);
    assertNearCapacity(await service.offer(10, ...groups));
  });
}

test('callers that wait less than a call takes cost only the time for which they hold a place', async () => {
  const service = await SlowService.start(await standalone({}));
  const groups = [200, 5000].map((timeoutMs) => ({ timeoutMs, rate: OVERLOAD.rate / 2, attempts: 2 }));
  await service.offer(20, ...groups);
  assertNearCapacity(await service.offer(10, ...groups), CAPACITY / 1.2);
});

for (const isSilent of [false, true]) {
  test(`calls count whose callers ${isSilent ? 'leave' : 'time out'} after a first response`, async () => {
    const service = await SlowService.start(await standalone({}), { streamsFor: 2500 });
    await service.offer(1.5, { ...OVERLOAD, isSilent });
    await service.offer(10, { rate: CAPACITY, isSilent });
    assertNearCapacity(await service.offer(10, { rate: CAPACITY, isSilent }));
  });
}

test('a reload does not interrupt the answers of an overloaded service', async () => {
  const topology = await standalone({});
  const service = await SlowService.start(topology);
  await service.offer(10, OVERLOAD);
  await topology.system.reload(CENTRE, [{ code: CODE, deadline: '1m' }]);
  assertNearCapacity(await service.offer(10, OVERLOAD));
});

test('a handler with a small pool needs a requestWindow of that size', async () => {
  const overloaded = async (options: object) => {
    const service = await SlowService.start(await standalone(options), { pool: 8 });
    await service.offer(12, { rate: 24, attempts: 3 });
    return service.offer(20, { rate: 24, attempts: 3 });
  };
  assert.equal((await overloaded({})).rate, 0);
  assertNearCapacity(await overloaded({ requestWindow: 8 }), 8);
});

test('the problem of unanswered streams counts those that wait in the request queue', async () => {
  const service = await SlowService.start(await standalone({}));
  batchOf(service, 600);
  await service.offer(6);
  const overview = service.client.request(0, { params: { show: 'overview' } });
  await service.offer(1);
  const [{ kind, severity, text }] = ((await overview).json() as { items: [Record<string, string>] }).items;
  assert.deepEqual([kind, severity], ['unanswered', 'info']);
  assert.match(text!, /; \d+ requests wait in its request queue$/);
});

for (const workers of [100, 200, 260]) {
  test(`a pool of ${workers} workers, which never empties the queue, has no timeouts after an overload`, async () => {
    const service = await SlowService.start(await standalone({}));
    const calls: Promise<boolean>[] = [];
    const work = async () => {
      for (;;) await calls[calls.push(service.call({ name: 'pool' })) - 1];
    };
    for (let count = 0; count < workers; count++) void work();
    await service.offer(12, OVERLOAD);
    await service.offer(20);
    const first = calls.length;
    service.started.pool = [];
    assertNearCapacity(await service.offer(10));
    const later = calls.slice(first);
    await service.offer(6);
    assert.equal(await unanswered(later), 0);
    assertInOrder(service.started.pool, service.started.pool.length);
  });
}

for (const load of [1.1, 1.4, 1.7, 2]) {
  test(`a service answers near its capacity at ${load} times that load`, async (t) => {
    const service = await SlowService.start(await standalone({}));
    const callers = { rate: load * CAPACITY };
    await service.offer(4, OVERLOAD);
    await service.offer(10, callers);
    const result = await service.offer(40, callers);
    t.diagnostic(`${result.rate} answers per second`);
    assertNearCapacity(result);
  });
}

test('a patient pool recovers from a stall during which impatient callers timed out too', async () => {
  const service = await SlowService.start(await standalone({}));
  const calls: Promise<boolean>[] = [];
  const work = async () => {
    for (;;) await calls[calls.push(service.call({ name: 'pool', timeoutMs: 8000 })) - 1];
  };
  for (let count = 0; count < 200; count++) void work();
  const users = { rate: 30, timeoutMs: 3000 };
  await service.offer(10, users);
  service.stall = service.sleep(11_000);
  await service.offer(25, users);
  await service.offer(15);
  const first = calls.length;
  await service.offer(10);
  const later = calls.slice(first);
  await service.offer(9);
  assert.equal(await unanswered(later), 0);
});

test('a pool of workers returns to the order of arrival as soon as a stall ends', async () => {
  const service = await SlowService.start(await standalone({}));
  let timeouts = 0;
  const work = async () => {
    for (;;) if (!(await service.call({ timeoutMs: 6000 }))) timeouts++;
  };
  for (let count = 0; count < 320; count++) void work();
  await service.offer(12);
  service.stall = service.sleep(7000);
  await service.offer(9);
  timeouts = 0;
  await service.offer(10);
  assert.equal(timeouts, 0);
});

test('patient callers go first again after a stall amid an overload', async () => {
  const service = await SlowService.start(await standalone({ requestWindow: 8 }));
  const groups = [
    { rate: 5, timeoutMs: 7000 },
    { rate: 24, timeoutMs: 3000 },
  ];
  await service.offer(20, ...groups);
  service.stall = service.sleep(10_000);
  await service.offer(13, ...groups);
  const { calls } = await service.offer(20, ...groups);
  await service.offer(8);
  assert.equal(await unanswered(calls[0]), 0);
});

test('timeouts that a pause has delayed do not raise the wait after which a call goes first', () => {
  const queue = new OverloadQueue<number>({ isCall: () => true, since: (time) => time, isWaiting: () => true });
  for (let time = 0; time < 5000; time += 100) queue.push(time);
  for (const now of [5000, 9000]) {
    for (let count = 0; count < 8; count++) {
      const call = queue.peek(now)!;
      queue.take(call, now);
      queue.timedOut(call, now);
    }
  }
  assert.deepEqual([queue.isOverloaded, queue.peek(9000)], [true, 1600]);
});
