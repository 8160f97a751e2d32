import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { pathToFileURL } from 'node:url';
import { temporaryFolder } from '../support/cli-daemon.js';
import { runScript } from '../support/command.js';
import { main } from './harness.js';

const moduleUrl = (path: string) => new URL(path, pathToFileURL(main)).href;

test('a duplicate delivery does not make up for a missing one', async () => {
  const { DeliveryTally } = await import(moduleUrl('lib/delivery-tally.mjs'));
  const tally = new DeliveryTally(2);
  tally.record(0);
  assert.throws(() => tally.verify(), /only 1 of 2 deliveries/);
  tally.record(0);
  await tally.ended;
  assert.throws(() => tally.verify(), /unexpected delivery of job 0/);
});

for (const name of ['bad-delayed', 'bad-wait-queue']) {
  test(`${name} fails with its progress if the jobs do not arrive`, async (t) => {
    const script = `
      import { runCleanly } from '${moduleUrl('lib/processes.mjs')}';
      import trunkline from '${moduleUrl('queue-systems/trunkline.mjs')}';
      import { openWorkload, workloads } from '${moduleUrl('scenarios/bad-day.mjs')}';
      await runCleanly(async () => {
        const workload = workloads.find(({ name }) => name === '${name}');
        const setup = await openWorkload(workload, trunkline);
        await setup.measure({ ...workload.loads.smoke, count: 5, delayMs: 3_600_000, ttlMs: 3_600_000, limitMs: 1000 });
        return 0;
      });`;
    const file = join(temporaryFolder(t), 'incomplete.mjs');
    writeFileSync(file, script);
    const run = runScript(t, [file], { limit: 120_000 });
    assert.equal(await run.exited, 1, run.err);
    assert.match(run.err, /not finished after 1 s: .*0 of 5 deliveries/);
  });
}
