import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog } from '@trunkline/proto/internal';
import { Client, type QueueMessage } from '@trunkline/subscriber/core';
import { QUEUE, settled } from '../support/memory-queue-system.js';
import { startTenants } from './tenants.js';

for (const [queue, options, limit] of [
  [{ rate: '1000/1s' }, {}, 'concurrency (1)'],
  [{}, { window: 2 }, 'window (2)'],
] as const) {
  for (const form of ['handler', 'loop']) {
    test(`a ${form} is warned once when unsettled messages fill its ${limit}`, async () => {
      const { system, publish } = await startTenants(queue);
      const warnings: string[] = [];
      const log = { ...silentLog, warn: (_: object, text: string) => void warnings.push(text) };
      const client = new Client(system.dial(), { log });
      const skipped: QueueMessage[] = [];
      const handle = (job: QueueMessage) => (job.key === 'skip' ? void skipped.push(job) : job.ack());
      const own = { group: 'g', ack: 'manual', ...options } as const;
      if (form === 'handler') client.consume(QUEUE, own, handle);
      else
        void (async () => {
          for await (const job of client.consume(QUEUE, own)) await handle(job);
        })();
      await publish('a1 a2 a3');
      await system.advance(200);
      assert.equal(warnings.length, 0);
      await publish('skip1 skip2 skip3');
      await system.advance(200);
      const before = skipped.length;
      await settled(system, skipped[0]!.ack());
      assert.deepEqual([skipped.length, warnings.length], [before + 1, 1]);
      assert.ok(warnings[0]!.includes(limit), warnings[0]);
    });
  }
}
