import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Overview } from '@trunkline/dispatcher/internal';
import { QUEUE, stored } from '../support/memory-queue-system.js';
import { repeated, startTenants } from './tenants.js';

/** Returns the highest number of starts in any period of `ms`. */
const mostIn = (starts: readonly number[], ms: number) =>
  Math.max(...starts.map((from) => starts.filter((at) => at >= from && at < from + ms).length));

async function start(options: object, jobs: number) {
  const tenants = await startTenants(options);
  const { system, publish } = tenants;
  await publish(repeated(jobs, String));
  const work = (job: (attempt: number) => unknown = () => {}, group = 'g', starts: number[] = []) => {
    const consumer = system.client().consume(QUEUE, { group, concurrency: 2 }, async ({ deliveries }) => {
      starts.push(system.server.runtime.clock.now());
      await job(deliveries);
    });
    consumer.on('error', () => {});
    return starts;
  };
  return { ...tenants, work };
}

test('limits the starts of a group across its workers, including retries, and each group separately', async () => {
  const { system, work } = await start({ rate: '10/1s' }, 200);
  const failOnce = (attempt: number) => assert.ok(attempt > 1);
  const starts: number[] = [];
  for (let count = 0; count < 3; count++) work(failOnce, 'g', starts);
  const others = work(undefined, 'other');
  await system.advance(10_000);
  assert.ok(starts.length >= 99 && others.length >= 99, `${starts.length} and ${others.length}`);
  assert.ok(mostIn(starts, 1000) <= 11 && mostIn(starts, 80) === 1);
});

test('busy handlers and idle time earn no burst', async () => {
  const { system, work, publish } = await start({ rate: '20/1s' }, 40);
  const hang = system.sleep(4000);
  const starts: number[] = [];
  for (let count = 0; count < 2; count++) work(() => hang, 'g', starts);
  await system.advance(20_000);
  await publish(repeated(40, String));
  await system.advance(3000);
  assert.deepEqual([starts.length, mostIn(starts, 40)], [80, 1]);
});

test('reaches a rate of more than one job per timer tick', async () => {
  const { system, publish } = await start({ rate: '5000/1s' }, 1000);
  await publish(repeated(1000, String));
  let count = 0;
  system.client().consume(QUEUE, { group: 'g', concurrency: 50 }, () => void count++);
  await stored(system);
  count = 0;
  await system.advance(200);
  assert.ok(count >= 950 && count <= 1050, `${count}`);
});

test('a reload adds, raises and removes the limit at once', async () => {
  const { system, work, reload } = await start({}, 300);
  const starts = work(() => system.sleep(50));
  await stored(system);
  await reload({ rate: '1/1h' });
  await system.advance(5000);
  assert.ok(starts.length <= 4, `${starts.length}`);
  await reload({ rate: '10/s' });
  await system.advance(2000);
  assert.ok(starts.length >= 22 && starts.length <= 25, `${starts.length}`);
  await reload({});
  await system.advance(8000);
  assert.equal(starts.length, 300);
});

test('a group that waits for its rate says so, and is behind but not stuck', async () => {
  const { system, work, ask, group } = await start({ rate: '1/1h' }, 3);
  work();
  const kinds = new Set<string>();
  for (let minute = 0; minute < 12; minute++) {
    await system.advance(60_000);
    for (const { kind, advice } of (await ask<Overview>({ show: 'overview' })).items) {
      kinds.add(kind);
      assert.match(advice, /"rate"/);
    }
  }
  assert.deepEqual([...kinds], ['backlog']);
  assert.match((await group()).members[0]!.idle!, /rate limit/);
});
