import { setTimeout as sleep } from 'node:timers/promises';
import type { Workload } from '../app/app.js';
import { attempt, newId, produce } from '../app/record.js';
import { finish, type Job } from './jobs.js';

const CODE = 4011;
/**
 * The broken tenant's batches overlap, so its due retries always outnumber the handlers. They are rare, because a success
 * lets new jobs pass even on 1.4.0.
 */
const BATCH = { jobs: 10, everyMs: 120_000, failsForMs: 150_000 };
const FAILURE_MS = 300;

/** A job of the broken tenant, which the ledger does not follow because it outlasts the drill. */
interface Webhook {
  readonly failsUntil: number;
}

/** An unordered queue in which one tenant's slow, failing jobs must not starve the others. */
export const tenants: Workload = {
  area: 'queues',
  services: () => [{ code: CODE, name: 'webhooks', kind: 'queue', retry: { initialDelay: '100ms', factor: 1 } }],

  async clients(_user, app) {
    const publisher = await app.publisher();
    const publishBatch = () => {
      const body: Webhook = { failsUntil: Date.now() + BATCH.failsForMs };
      const batch = Array.from({ length: BATCH.jobs }, () => ({ body }));
      return attempt('queues/broken-tenant', newId(), () => publisher.publishMany(CODE, batch));
    };
    setInterval(publishBatch, BATCH.everyMs);
    await publishBatch();
    const workload = 'queues/healthy-tenant';
    produce(workload, (id) => publisher.publish(CODE, { workload, id }));
  },

  async worker(app) {
    const client = await app.client();
    const consumer = client.consume(CODE, { group: 'workers', concurrency: 2, window: 2 }, async (message) => {
      const job = message.json() as Job | Webhook;
      if ('id' in job) return finish(job);
      if (Date.now() >= job.failsUntil) return;
      await sleep(FAILURE_MS);
      throw new Error('the endpoint has timed out');
    });
    consumer.on('error', () => {});
    app.onStop.push(() => consumer.stop().then(() => client.close()));
  },
};
