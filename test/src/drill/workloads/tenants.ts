import { setTimeout as sleep } from 'node:timers/promises';
import type { Workload } from '../app/app.js';
import { produce } from '../app/record.js';
import { finish, type Job } from './jobs.js';

const CODE = 4011;
/** Each job of the broken tenant fails for this long, so its due retries always outnumber the handlers. */
const OUTAGE_MS = 25_000;
const FAILURE_MS = 300;

interface Webhook extends Job {
  readonly failsUntil: number;
}

/** An unordered queue in which one tenant's slow, failing jobs would starve the others up to release 1.4.0. */
export const tenants: Workload = {
  area: 'queues',
  services: () => [{ code: CODE, name: 'webhooks', kind: 'queue', retry: { immediateRetries: 0, factor: 1 } }],

  clients(_user, app) {
    void app.afterUpgrade(async () => {
      const publisher = await app.publisher();
      const publish = (workload: string, ms: number) =>
        produce(workload, (id) => publisher.publish(CODE, { workload, id, failsUntil: Date.now() + ms }), ms);
      publish('queues/healthy-tenant', 0);
      publish('queues/broken-tenant', OUTAGE_MS);
    });
  },

  async worker(app) {
    const client = await app.client();
    const consumer = client.consume(CODE, { group: 'workers', concurrency: 2, window: 2 }, async (message) => {
      const job = message.json() as Webhook;
      if (Date.now() >= job.failsUntil) return finish(job);
      await sleep(FAILURE_MS);
      throw new Error('the endpoint has timed out');
    });
    consumer.on('error', () => {});
    app.onStop.push(() => consumer.stop().then(() => client.close()));
  },
};
