import assert from 'node:assert/strict';
import { test } from 'node:test';
import { QUEUE } from '../support/memory-queue-system.js';
import { repeated, startTenants } from './tenants.js';

/** Starts an ordered queue with a backlog, and a worker that records the keys of its jobs. */
async function start(backlog: string[], options: object, terms: object, ms = 0) {
  const tenants = await startTenants({ order: 'key', ...options });
  const keys: string[] = [];
  await tenants.publish(backlog);
  tenants.system.client().consume(QUEUE, { group: 'g', ...terms }, async ({ key }) => {
    keys.push(key);
    if (ms > 0) await tenants.system.sleep(ms);
  });
  return { ...tenants, keys };
}

const batches = (keys: number, jobs: number) =>
  repeated(keys * jobs, (index) => `t${Math.floor(index / jobs)}x${index}`);
const mixed = (keys: number, jobs: number) => repeated(keys * jobs, (index) => `t${index % keys}x${index}`);

const limits = {
  'the rate': { options: { rate: '50/1s' }, terms: { concurrency: 50, window: 50 }, ms: 0 },
  'the handlers': { options: {}, terms: { concurrency: 2, window: 2 }, ms: 40 },
};
const backlogs = {
  'one import': { keys: 1, jobs: batches(1, 2000) },
  'many imports': { keys: 100, jobs: batches(100, 20) },
  'mixed imports': { keys: 100, jobs: mixed(100, 20) },
};

for (const [limit, { options, terms, ms }] of Object.entries(limits)) {
  for (const [name, backlog] of Object.entries(backlogs)) {
    test(`a new key waits for one turn of each other key, behind ${name} at the limit of ${limit}`, async () => {
      const { keys, publish, system } = await start(backlog.jobs, options, terms, ms);
      await system.advance(1000);
      keys.length = 0;
      await publish('new1');
      await system.advance(3000);
      assert.ok(keys.includes('new'));
      assert.ok(keys.indexOf('new') <= backlog.keys + 5, `${keys.indexOf('new')}`);
    });
  }

  test(`keys with batches get equal shares of ${limit}`, async () => {
    const { keys, system } = await start(batches(10, 100), options, terms, ms);
    await system.advance(4000);
    const counts = repeated(10, (index) => keys.filter((key) => key === `t${index}x`).length);
    assert.ok(Math.min(...counts) >= 18 && Math.max(...counts) <= 22, counts.join());
  });
}

test('a job without a key takes its turn beside an import', async () => {
  const { keys, publish, system } = await start(batches(1, 500), { rate: '50/1s' }, {});
  await publish('1');
  await system.advance(200);
  assert.ok(keys.includes(''));
});
