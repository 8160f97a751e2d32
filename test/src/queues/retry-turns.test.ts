import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import type { Overview } from '@trunkline/dispatcher/internal';
import { Connection, silentLog } from '@trunkline/proto/internal';
import { Client } from '@trunkline/subscriber/core';
import { QUEUE, settled, stored } from '../support/memory-queue-system.js';
import { FRONT } from '../support/memory-system.js';
import { QUICK_RETRY } from '../support/quick-retry.js';
import { repeated, startTenants } from './tenants.js';

const RETRY = { retry: { initialDelay: '10ms', maxDelay: '200ms' } };
const access = {
  roles: { eu: { consume: 'all', filter: 'tag != "us"' }, all: { consume: 'all', groups: 'all', publish: 'all' } },
  tokens: [{ name: 'eu', role: 'eu', sha256: createHash('sha256').update('eu').digest('hex') }],
  anonymous: 'all',
};

const cases = {
  'slow failures': {},
  'timeouts of some handlers': { options: { ackTimeout: '100ms' } },
  'a role filter': { token: 'eu' },
  'many failing keys of an ordered queue': { options: { order: 'key' } },
  'a rate limit': { options: { rate: '20/1s' } },
} as Record<string, { options?: object; token?: string }>;

for (const [name, { options, token = '' }] of Object.entries(cases)) {
  test(`retries that keep failing do not starve new jobs, with ${name}`, async () => {
    const { system, publish } = await startTenants({ ...RETRY, ...options }, { access });
    await publish(repeated(60, (index) => `down${index}x1`));
    await publish('other1', { tag: 'us' });
    const { runtime, network: transport } = system.server;
    const terms = { context: runtime.context(), transport, addresses: [FRONT], log: silentLog, token };
    const done: string[] = [];
    const client = new Client(new Connection(terms));
    const consumer = client.consume(QUEUE, { group: 'g', concurrency: 3, window: 6 }, async (job) => {
      if (!job.key.startsWith('down')) return void done.push(job.text());
      await system.sleep(name.startsWith('timeouts') && job.sequence % 2 === 0 ? 110 : 90);
      throw new Error('504');
    });
    consumer.on('error', () => {});
    await system.advance(20_000);
    await publish('up1 up2 up3');
    await system.advance(5000);
    assert.deepEqual(done.sort(), [...(token === '' ? ['other1'] : []), 'up1', 'up2', 'up3']);
  });
}

for (const [name, options] of Object.entries({ handlers: {}, 'the rate': { rate: '10/1s' } })) {
  test(`in an ordered queue, a key is retried although older failing keys use up ${name}`, async () => {
    const { system, publish } = await startTenants({
      order: 'key',
      retry: { immediateRetries: 0, maxDelay: '200ms' },
      ...options,
    });
    await publish([...repeated(20, (index) => `down${index}x1`), 'flaky1', 'flaky2']);
    const done: string[] = [];
    const consumer = system.client().consume(QUEUE, { group: 'g', concurrency: 2, window: 2 }, async (job) => {
      if (job.key === 'flaky' && job.deliveries > 1) return void done.push(job.text());
      await system.sleep(100);
      throw new Error('500');
    });
    consumer.on('error', () => {});
    await system.advance(20_000);
    assert.deepEqual(done, ['flaky1', 'flaky2']);
  });
}

test('only a repeated failure that is delayed yields its place, to one new job', async () => {
  const { system, publish, worker } = await startTenants({ retry: { immediateRetries: 0, maxDelay: '100ms' } });
  await publish('1 2 3');
  const { started, nack, ack } = await worker({ window: 1 });
  for (const name of ['1', '2', '3']) await nack(name, 1000);
  await publish('4 5 6');
  await system.advance(1000);
  await nack('4', 60_000);
  assert.equal(started(), '1 2 3 4 1');
  await nack('1', 60_000);
  for (const name of ['5', '2', '3']) await ack(name);
  assert.equal(started(), '5 2 3 6');
});

for (const waits of [false, true]) {
  test(`after an outage, a new worker runs the failed jobs first, ${waits ? 'although' : 'before'} new ones wait`, async () => {
    const { system, publish, worker } = await startTenants({ retry: { immediateRetries: 0, maxDelay: '100ms' } });
    await publish('1 2 3 4 5 6');
    const broken = await worker({ window: 6 });
    for (let attempt = 1; attempt <= 3; attempt++) {
      const jobs = repeated(6, (index) => broken.last(`${index + 1}`));
      const stopped = attempt === 3 ? broken.consumer.stop() : undefined;
      if (attempt === 3 && waits) await publish('7 8 9');
      await settled(system, Promise.all([stopped, ...jobs.map((job) => job.nack())]));
      await system.advance(200);
    }
    if (!waits) await publish('7 8 9');
    assert.equal((await worker()).started(), '1 2 3 4 5 6 7 8 9');
  });
}

test('the advice for failing jobs names the order per key, unless the queue has it', async () => {
  for (const options of [{}, { order: 'key' }]) {
    const { system, publish, ask } = await startTenants({ retry: QUICK_RETRY, ...options });
    await publish('a1');
    const consumer = system.client().consume(QUEUE, { group: 'g' }, () => assert.fail());
    consumer.on('error', () => {});
    await stored(system);
    const { items } = await ask<Overview>({ show: 'overview' });
    const { advice } = items.find(({ kind }) => kind === 'failing')!;
    assert.equal(advice.includes('"order": "key"'), !('order' in options));
  }
});
