import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { until } from '../../support/wait.js';
import type { App, Workload } from '../app/app.js';
import { call } from '../app/http.js';
import { attempt, newId, record } from '../app/record.js';
import { PORTS, THIN_LINK_BYTES_PER_SECOND, TOKEN } from '../app/settings.js';
import type { Job } from './jobs.js';

/** Makes the crowd return from `LOAD.excessive` to `LOAD.normal`. */
export const RELIEVE = 'SIGUSR2';
/** The bodies that the crowd offers in each direction, without retries, as multiples of the link's capacity. */
const LOAD = { excessive: 3, normal: 0.6 };
const padding = 'x'.repeat(64_000);
const CAPACITY = THIN_LINK_BYTES_PER_SECOND / padding.length;
const CALLER = { patienceMs: 4000, attempts: 3, backoffMs: 500 };
const CODES = { queue: 4201, push: 1303, call: 1070 };
/** Enough pushed streams that every node owns some. */
const USERS = 24;

/** Sends one request through the balancer, and closes its connection if the answer is late. */
const post = (app: App, path: string, body: object) => call(app, path, body, { patienceMs: CALLER.patienceMs });

/** Callers that arrive at a fixed rate, whatever became of the earlier ones. */
class Crowd {
  load = LOAD.excessive;
  private readonly callers = new Set<Promise<void>>();
  private readonly confirmed: string[] = [];
  private readonly processed = new Set<string>();

  /** Starts `perSecond` callers at a load of 1. Each attempt is an operation in the ledger. */
  offer(workload: string, perSecond: number, send: (job: Job) => Promise<unknown>): void {
    let [due, last] = [0, Date.now()];
    setInterval(() => {
      // A pause of this process must not turn into a burst.
      due += (this.load * perSecond * Math.min(Date.now() - last, 500)) / 1000;
      for (last = Date.now(); due >= 1; due--) {
        const caller = this.retry({ workload, id: newId() }, send).finally(() => this.callers.delete(caller));
        this.callers.add(caller);
      }
    }, 50);
  }

  private async retry(job: Job, send: (job: Job) => Promise<unknown>): Promise<void> {
    for (let n = 0; n < CALLER.attempts; n++) {
      await sleep(CALLER.backoffMs * n * (0.5 + Math.random()));
      if (await attempt(job.workload, `${job.id}/${n}`, () => send(job))) return;
    }
  }

  confirm(job: Job): void {
    this.confirmed.push(job.id);
    record({ type: 'confirmed', ...job, dueMs: 0 });
  }

  process({ workload, id }: Job): void {
    this.processed.add(id);
    record({ type: 'processed', workload, id });
  }

  /** Waits for the callers and their messages. The ledger shows those that never arrive. */
  async disperse(): Promise<void> {
    this.load = 0;
    await Promise.all(this.callers);
    await until(() => this.confirmed.every((id) => this.processed.has(id)), 'all messages have arrived').catch(String);
  }
}

/** Reads the pushed streams that the remote node must forward, and returns their users. */
async function readInboxes(app: App, crowd: Crowd): Promise<string[]> {
  const client = await app.subscriberSdk.connect(`tcp://${app.settings.dispatchers[0]}:${PORTS.sdk}`, { token: TOKEN });
  const users = Array.from({ length: USERS }, (_, index) => `user-${index}`);
  const subscriptions = users.map((user) => client.subscribe(CODES.push, { params: { user } }));
  for (const each of subscriptions) each.on('message', (message) => crowd.process(message.json() as Job));
  await until(() => subscriptions.every(({ state }) => state === 'live'), 'the pushed streams are live');
  const streams = await client.request(0, { params: { show: 'streams', where: `code == ${CODES.push}` } });
  const { items } = streams.json() as { items: { params: string; owner: string }[] };
  const forwarded = items.filter(({ owner }) => owner !== app.settings.remoteNode);
  return [...new Set(forwarded.map(({ params }) => JSON.parse(params).user as string))];
}

/** Large queue posts, pushes and answers at a node behind a thin link. They run only during that event. */
export const bulk: Workload = {
  area: 'queues',
  services: () => [
    { code: CODES.queue, name: 'uploads', kind: 'queue' },
    {
      code: CODES.push,
      name: 'photos',
      push: true,
      params: { properties: { user: { type: 'string' } }, required: ['user'] },
      keep: 'none',
    },
    { code: CODES.call, name: 'reports', serves: 'calls', deadline: '30s' },
  ],

  provider(provider) {
    provider.provide(CODES.call, ({ params }) => ({ params, padding }));
  },

  /** The consumer and the readers connect to the home, so that each body crosses the link once. */
  async crowd(app) {
    const crowd = new Crowd();
    const client = await app.client();
    const consumer = client.consume(CODES.queue, { group: 'workers' }, (each) => crowd.process(each.json() as Job));
    const users = await readInboxes(app, crowd);
    let pushes = 0;
    crowd.offer('queues/bulk-post', CAPACITY / 2, async (job) => {
      await post(app, `/queues/uploads?id=${job.id}`, { ...job, padding });
      crowd.confirm(job);
    });
    crowd.offer('push/bulk-push', CAPACITY / 2, async (job) => {
      await post(app, `/services/photos/publish?params.user=${users[pushes++ % users.length]}`, { ...job, padding });
      crowd.confirm(job);
    });
    // The remote node itself owns a third of the calls.
    crowd.offer('streams/bulk-call', CAPACITY * 1.5, async ({ id }) => {
      const { body } = await post(app, '/services/reports/request', { id });
      assert.deepEqual(body, { params: { id }, padding }, 'the answer is wrong');
    });
    process.on(RELIEVE, () => {
      crowd.load = LOAD.normal;
    });
    app.onStop.push(() => crowd.disperse().then(() => consumer.stop()));
  },
};
