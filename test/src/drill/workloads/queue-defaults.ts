import { setTimeout as sleep } from 'node:timers/promises';
import type { Client, GapEvent, QueueMessage } from '@trunkline/subscriber';
import type { App, User, Workload } from '../app/app.js';
import { produce, reader, record, TICK_MS, untilTick } from '../app/record.js';
import type { ReaderRules, Stamp } from '../ledger.js';
import { finish, type Job } from './jobs.js';

const CODES = { events: 1420, slow: 4020, failing: 4021, orders: 4022, recording: 4023 };
const DEAD_LETTERS = 10_000_000_000 + CODES.failing;
/** A slow job outlasts `drain`, so events can interrupt it several times before it is due. */
const SLOW = { ms: 35_000, everyMs: 90_000, dueMs: 150_000 };
const LATE_GROUP = { afterMs: 5000, everyMs: 120_000 };
const INSPECT_EVERY_MS = 1000;

const newest = () => Math.floor(Date.now() / TICK_MS);

/** Reads the numbered messages of a queue as a group of its own. A redelivery can repeat them. */
function read({ client, name, signal }: User, workload: string, code: number, group: string, rules: ReaderRules) {
  const view = reader(`queues/defaults-${workload}`, name, { redelivers: true, ...rules }, signal);
  view.status('live');
  let reported: GapEvent | undefined;
  let previous = Number.POSITIVE_INFINITY;
  const consumer = client.consume(code, { group }, (message) => {
    const { sequence } = message;
    // One gap at the start covers all deleted messages, also those between messages that remain.
    if (reported !== undefined && sequence > previous + 1 && sequence - 1 <= reported.last) view.gap(reported);
    previous = sequence;
    view.received(message.json() as Stamp);
  });
  consumer.on('gap', (gap) => {
    if (gap.reason === 'retention') reported = gap;
    view.gap(gap);
  });
}

/** Publishes orders, which a first group consumes, and for which ever more groups start late. */
async function addLateGroups(user: User, app: App): Promise<void> {
  const publisher = await app.publisher();
  let groups = 0;
  const addGroup = () => read(user, 'late-group', CODES.orders, `group-${groups++}`, { startsAtFirst: true });
  addGroup();
  setTimeout(addGroup, LATE_GROUP.afterMs);
  setInterval(addGroup, LATE_GROUP.everyMs);
  for (let n = 1; ; await sleep(untilTick(1000))) {
    const order: Stamp = { series: 'orders', n, time: Date.now() };
    const isStored = await publisher.publish(CODES.orders, order, { id: `${n}` }).then(Boolean, () => false);
    if (isStored) n++;
  }
}

/** Records the failed jobs that an operator finds. */
async function inspectDeadLetters({ queues }: Client): Promise<never> {
  for (let after = 0; ; await sleep(INSPECT_EVERY_MS)) {
    // The queue is missing until the first job has failed, and while its home is down.
    for (const { sequence, body } of await queues.peek(DEAD_LETTERS, { after, limit: 1000 }).catch(() => [])) {
      const { workload, id } = body as Job;
      record({ type: 'kept', workload, id });
      after = sequence;
    }
  }
}

/** Slow jobs, failed jobs, late groups and a recording of a provider's events, in queues without any option. */
export const queueDefaults: Workload = {
  area: 'queues/defaults',
  services: () => [
    { code: CODES.slow, name: 'exports', kind: 'queue' },
    { code: CODES.failing, name: 'invalid', kind: 'queue' },
    { code: CODES.orders, name: 'orders', kind: 'queue' },
    { code: CODES.recording, name: 'scan-archive', kind: 'queue' },
    { code: CODES.events, name: 'recorded-scans', record: { queue: CODES.recording, params: [{}] } },
  ],

  provider(provider) {
    // The clock numbers the events, and a run misses one while it connects, so every interruption leaves a hole.
    provider.provide(CODES.events, async function* ({ signal }) {
      for (let n = newest() + 2; ; n++) {
        while (newest() < n) await sleep(untilTick(), undefined, { signal });
        yield { series: 'scans', n, time: n * TICK_MS } satisfies Stamp;
      }
    });
  },

  async clients(user, app) {
    const publisher = await app.publisher();
    const publish = (workload: string, code: number, dueMs: number, everyMs: number) =>
      produce(workload, (id) => publisher.publish(code, { workload, id }), dueMs, everyMs);
    publish('queues/defaults-slow', CODES.slow, SLOW.dueMs, SLOW.everyMs);
    publish('queues/defaults-failed', CODES.failing, INSPECT_EVERY_MS, 2000);
    read(user, 'recording', CODES.recording, 'archive', {});
    void addLateGroups(user, app);
  },

  async worker(app) {
    const client = await app.client();
    const runSlowly = async (message: QueueMessage) => {
      await sleep(SLOW.ms, undefined, { signal: message.signal });
      finish(message.json() as Job);
    };
    const fail = () => Promise.reject(new app.subscriberSdk.PermanentError('the job is invalid'));
    const consumers = [
      client.consume(CODES.slow, { group: 'workers' }, runSlowly),
      client.consume(CODES.failing, { group: 'workers' }, fail),
    ];
    for (const consumer of consumers) consumer.on('error', () => {});
    app.onStop.push(() => Promise.all(consumers.map((consumer) => consumer.stop())).then(() => client.close()));
    void inspectDeadLetters(await app.client('tcp', 'operator'));
  },
};
