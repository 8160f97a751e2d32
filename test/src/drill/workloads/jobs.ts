import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from '@trunkline/subscriber';
import type { App, Workload } from '../app/app.js';
import { call } from '../app/http.js';
import { produce, record } from '../app/record.js';
import { DELAY_MS } from '../app/settings.js';

export interface Job {
  readonly workload: string;
  readonly id: string;
  /** The number of attempts that fail. */
  readonly failures?: number;
}

export const finish = ({ workload, id }: Job) => record({ type: 'processed', workload, id });

/** Consumes the queue of each handler, and stops as queues.md describes. */
export function work(app: App, client: Client, handlers: Record<number, (job: Job, attempt: number) => unknown>) {
  const consumers = Object.entries(handlers).map(([code, handle]) =>
    client.consume(Number(code), { group: 'workers', concurrency: 32 }, async (message) => {
      await handle(message.json() as Job, message.deliveries);
    }),
  );
  // Some jobs fail on purpose.
  for (const consumer of consumers) consumer.on('error', () => {});
  app.onStop.push(() => Promise.all(consumers.map((consumer) => consumer.stop())).then(() => client.close()));
}

/** Jobs from the SDK and from HTTP, a slow job with a follow-up, retries, delays and dead letters. */
export const jobs: Workload = {
  area: 'queues',
  services: () => [
    {
      code: 4001,
      name: 'jobs',
      kind: 'queue',
      maxDeliveries: 3,
      deadLetter: 4003,
      retry: { immediateRetries: 0, initialDelay: '1s' },
    },
    { code: 4002, name: 'slow', kind: 'queue' },
    { code: 4003, name: 'dead', kind: 'queue' },
  ],

  async clients(_, app) {
    const publisher = await app.publisher();
    const publish = (workload: string, { code = 4001, failures = 0, delayMs = 0, dueMs = 0, everyMs = 2000 }) =>
      produce(workload, (id) => publisher.publish(code, { workload, id, failures }, { delayMs }), dueMs, everyMs);
    publish('queues/job', { everyMs: 500 });
    publish('queues/delayed', { delayMs: DELAY_MS, dueMs: DELAY_MS });
    publish('queues/retried', { failures: 1, dueMs: 1000 });
    publish('queues/dead-letter', { failures: 1000, dueMs: 3000 });
    publish('queues/slow', { code: 4002, dueMs: app.settings.slowJobMs });
    const workload = 'queues/http-job';
    produce(workload, (id) => call(app, `/queues/jobs?id=${id}&timeout=30s`, { workload, id }));
  },

  async worker(app) {
    const client = await app.client();
    const publisher = await app.publisherSdk.connect(client.connection);
    work(app, client, {
      4001: (job, attempt) => {
        if (attempt <= (job.failures ?? 0)) throw new Error('the job has failed');
        finish(job);
      },
      4002: async (job) => {
        await sleep(app.settings.slowJobMs);
        const followUp = { workload: 'queues/follow-up', id: job.id };
        await publisher.publish(4001, followUp, { id: job.id });
        record({ type: 'confirmed', ...followUp, dueMs: 0 });
        finish(job);
      },
      4003: finish,
    });
  },
};
