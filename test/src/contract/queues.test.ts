import assert from 'node:assert/strict';
import { test } from 'node:test';
import { defineContract, queue } from '@trunkline/contract';
import { PermanentError } from '@trunkline/contract/subscriber';
import * as z from 'zod';
import { ContractClient } from '../../../contract/dist/client.js';
import { stored } from '../support/memory-queue-system.js';
import { startWith } from './system.js';

const MINUTE = 60_000;
const Job = z.object({ euros: z.number().transform((euros) => euros * 100) });
const shop = defineContract({
  ship: queue(1, { body: Job, deadLetter: 2 }),
  failed: queue(2, { body: Job }),
  mail: queue(3, { body: z.string() }),
  hooks: queue(4, { body: z.string(), order: 'key', rate: '1/1s' }),
});

test('a job that was published before any worker runs once, whichever worker takes it', async (t) => {
  const { provider, client, system, done } = await startWith(t, shop);
  await done(provider.publishMany(shop.mail, [{ body: '1' }, { body: '2' }]));
  await done(provider.publish(shop.mail, '3'));
  const runs: string[] = [];
  for (const worker of [client, new ContractClient(system.client())])
    worker.consume(shop.mail, {}, (job) => runs.push(job.json()));
  await system.advance(1000);
  assert.deepEqual(runs.sort(), ['1', '2', '3']);
});

test('a busy worker holds no job that another could run', async (t) => {
  const { provider, client, system, done } = await startWith(t, shop);
  await done(provider.publishMany(shop.mail, [{ body: 'slow' }, { body: 'next' }]));
  client.consume(shop.mail, {}, () => system.sleep(20_000));
  await system.advance(100);
  const runs: string[] = [];
  new ContractClient(system.client()).consume(shop.mail, {}, (job) => runs.push(job.json()));
  await system.advance(100);
  assert.deepEqual(runs, ['next']);
});

test('retries outlast an outage, and end in a dead letter that is parsed only once', async (t) => {
  const { provider, client, system, done } = await startWith(t, shop);
  const dead: unknown[] = [];
  let attempts = 0;
  client.consume(shop.failed, {}, (job) => dead.push(job.json()));
  client.consume(shop.ship, {}, () => assert.fail(`attempt ${++attempts}`)).on('error', () => {});
  await done(provider.publish(shop.ship, { euros: 2 }));
  await system.advance(2000);
  assert.equal(attempts, 1);
  await system.advance(15 * MINUTE);
  assert.deepEqual(dead, []);
  await system.advance(60 * MINUTE);
  assert.deepEqual([attempts, dead], [10, [{ euros: 200 }]]);
});

test('without deadLetter, a job of the wrong shape is kept for a worker that understands it', async (t) => {
  const { provider, client, system, done } = await startWith(t, shop);
  const failures: string[] = [];
  const old = client.consume(shop.mail, {}, () => assert.fail('the handler ran'));
  old.on('error', ({ message }) => failures.push(message));
  await done(provider.plain.publish(3, { to: 'ada' }));
  await system.advance(240 * MINUTE);
  assert.ok(failures.length > 10 && failures.every((text) => text.includes('mail: body: ')), failures.join());
  await done(old.close());
  const jobs: unknown[] = [];
  client.plain.consume(3, { group: 'workers' }, (job) => jobs.push(job.json()));
  await system.advance(80 * MINUTE);
  assert.deepEqual(jobs, [{ to: 'ada' }]);
});

test('a PermanentError makes a dead letter at once', async (t) => {
  const { provider, client, system, done } = await startWith(t, shop);
  const dead: unknown[] = [];
  client.consume(shop.failed, {}, (job) => dead.push(job.json()));
  client.consume(shop.ship, {}, () => Promise.reject(new PermanentError('no address'))).on('error', () => {});
  await done(provider.publish(shop.ship, { euros: 1 }));
  await system.advance(500);
  assert.deepEqual(dead, [{ euros: 100 }]);
});

test('an ordered queue needs a key, keeps the order of a key and obeys its rate', async (t) => {
  const { provider, client, system } = await startWith(t, shop);
  await assert.rejects(provider.publish(shop.hooks, 'x', { key: '' }), /hooks is ordered by key/);
  await assert.rejects(provider.publishMany(shop.hooks, [{ body: 'x' } as never]), /hooks is ordered by key/);
  for (const job of ['a1', 'a2', 'b1']) void provider.publish(shop.hooks, job, { key: job[0]! });
  await stored(system);
  const runs: string[] = [];
  const work = ({ json, deliveries }: { json(): string; deliveries: number }) => {
    runs.push(json());
    assert.ok(json() !== 'a1' || deliveries > 1);
  };
  client.consume(shop.hooks, { concurrency: 3 }, work).on('error', () => {});
  await system.advance(500);
  assert.deepEqual(runs, ['a1']);
  await system.advance(MINUTE);
  assert.deepEqual(runs, ['a1', 'b1', 'a1', 'a2']);
});
