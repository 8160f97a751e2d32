import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connect as connectPublisher } from '@trunkline/publisher';
import { connect, purgeMatching } from '@trunkline/subscriber';
import { startDaemon } from '../support/cli-daemon.js';
import { until } from '../support/wait.js';

const COUNT = 1_000_000;
const BATCH = 10_000;

for (const [backlog, queue, delayMs] of [
  ['waiting messages on disk', {}, undefined],
  ['waiting messages in memory', { storage: 'memory' }, undefined],
  ['scheduled messages', {}, 3_600_000],
] as const) {
  test(`a purge deletes every other one of a million ${backlog}`, async (t) => {
    const daemon = await startDaemon(t, { services: [{ code: 1, kind: 'queue', ...queue }], dataDirectory: 'data' });
    await using publisher = await connectPublisher(daemon.address);
    await using client = await connect(daemon.address);
    const jobs = Array.from({ length: BATCH }, (_, body) => ({ body, key: body % 2 ? 'other' : 'acme', delayMs }));
    for (let count = 0; count < COUNT; count += BATCH) await publisher.publishMany(1, jobs);
    const info = async () => (await client.queues.list())[0]!;
    await client.consume(1, { group: 'g', ack: 'manual' }, () => {}).accepted();
    if (delayMs !== undefined)
      await until(async () => (await info()).groups[0]!.delayed === COUNT, 'the group has read the messages');
    for (const dryRun of [true, false]) {
      const start = performance.now();
      const result = await purgeMatching(client, 1, 'key == "acme"', { dryRun });
      t.diagnostic(`${dryRun ? 'dry run' : 'purge'}: ${Math.round(performance.now() - start)} ms`);
      assert.deepEqual(result, { purged: COUNT / 2, examined: COUNT, skipped: 0, remaining: 0 });
    }
    assert.equal((await info()).messages, COUNT / 2);
  });
}
