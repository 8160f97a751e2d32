import { setTimeout as sleep } from 'node:timers/promises';
import type { QueueMessage } from '@trunkline/subscriber';
import type { Workload } from '../app/app.js';
import { produce, record } from '../app/record.js';
import { finish, type Job } from './jobs.js';

const CODE = 4010;
const HEALTHY_KEYS = 3;
/** The blocked key advances only at multiples of this time, and always lags by more than a calm workload may. */
const BLOCKED_MS = 10_000;
const RETRY_MS = 500;

interface OrderedJob extends Job {
  readonly n: number;
  /** The time that each attempt takes. */
  readonly ms: number;
  /** Every attempt before this time fails. */
  readonly failsUntil?: number;
}

async function run(message: QueueMessage): Promise<void> {
  const job = message.json() as OrderedJob;
  const { workload, id, n, ms, failures = 0, failsUntil = 0 } = job;
  const subject = { workload, id, key: message.key, n };
  record({ type: 'running', ...subject });
  await sleep(ms);
  const endedAt = Date.now();
  const fails = message.deliveries <= failures || endedAt < failsUntil;
  if (!fails) finish(job);
  await (fails ? message.nack() : message.ack());
  record({ type: 'settled', ...subject, endedAt });
}

/** An ordered queue with healthy keys, whose jobs sometimes fail once or twice, and a key that is blocked most of the time. */
export const ordered: Workload = {
  area: 'queues',
  services: () => {
    const retry = { immediateRetries: 1, initialDelay: `${RETRY_MS}ms`, factor: 1 };
    return [{ code: CODE, name: 'ordered', kind: 'queue', order: 'key', retry }];
  },

  async clients(_user, app) {
    const publisher = await app.publisher();
    const publish = (key: string, job: OrderedJob) => {
      record({ type: 'enqueued', workload: job.workload, id: job.id, key, n: job.n });
      return publisher.publish(CODE, job, { key });
    };
    let [healthy, blocked] = [0, 0];
    const sendHealthy = (id: string) => {
      const n = ++healthy;
      // Consecutive jobs share their key, so that a retry has a successor to hold back.
      const key = `tenant-${Math.floor(n / 4) % HEALTHY_KEYS}`;
      return publish(key, {
        workload: 'queues/ordered',
        id,
        n,
        ms: (n * 37) % 200,
        failures: n % 5 === 0 ? n % 3 : 0,
      });
    };
    const sendBlocked = (id: string) => {
      const failsUntil = (Math.floor(Date.now() / BLOCKED_MS) + 2) * BLOCKED_MS;
      return publish('blocked', { workload: 'queues/blocked-key', id, n: ++blocked, ms: 10, failsUntil });
    };
    produce('queues/ordered', sendHealthy, 2 * RETRY_MS, 250);
    produce('queues/blocked-key', sendBlocked, 2 * BLOCKED_MS + RETRY_MS);
  },

  async worker(app) {
    const client = await app.client();
    const consumer = client.consume(CODE, { group: 'workers', ack: 'manual', concurrency: 8 }, run);
    // The outcome of a run that has lost its message is refused.
    consumer.on('error', () => {});
    app.onStop.push(() => consumer.stop().then(() => client.close()));
  },
};
