import type { AdminContext } from '../admin/context.js';
import { deadLetterQueues, waitingDeadLetters } from '../admin/dead-letter-queues.js';
import { checkQueues, type QueueHealth } from '../admin/health/queue-health.js';
import { type Queue, QueueCounters, type QueueEntry } from '../queues/index.js';
import { LabelledMetrics, labelsFor, MAX_LABELS, type Metric, OTHERS, TEMPORARY } from './labelled-metrics.js';
import { label, type MetricsText } from './metrics-text.js';

/** The gauges and counters that one queue contributes to the metrics. */
interface Sample {
  readonly queue?: Queue;
  readonly counters: QueueCounters;
}

const NO_COUNTS = new QueueCounters();

const queueMetrics: readonly Metric<Sample>[] = [
  ['queue_messages', 'gauge', '', 'Number of messages in the queue.', ({ queue }) => queue?.depth ?? 0],
  ['queue_bytes', 'gauge', '', 'Size of the messages in the queue, in bytes.', ({ queue }) => queue?.bytes ?? 0],
  [
    'queue_published_total',
    'counter',
    '',
    'Messages published to the queue and stored.',
    ({ counters }) => counters.published,
  ],
  [
    'queue_duplicates_total',
    'counter',
    '',
    'Publishes that were not stored because the queue already had their message ID.',
    ({ counters }) => counters.duplicates,
  ],
  ['queue_rejected_total', 'counter', '', 'Publishes that the queue rejected.', ({ counters }) => counters.rejected],
  ['queue_dropped_total', 'counter', '', 'Messages dropped from the queue.', ({ counters }) => counters.dropped],
  [
    'queue_acknowledged_total',
    'counter',
    '',
    'Queue deliveries acknowledged by consumers.',
    ({ counters }) => counters.acknowledged,
  ],
  [
    'queue_redelivered_total',
    'counter',
    '',
    'Queue messages redelivered to consumers.',
    ({ counters }) => counters.redelivered,
  ],
  [
    'queue_delayed_messages',
    'gauge',
    '',
    'Messages that are waiting for a delivery delay or a retry delay, summed over the consumer groups.',
    ({ queue }) => [...(queue?.allGroups() ?? [])].reduce((sum, { states }) => sum + states.delayedCount, 0),
  ],
  [
    'queue_held_messages',
    'gauge',
    '',
    'Messages that are waiting for an earlier message with the same key, summed over the consumer groups.',
    ({ queue }) => [...(queue?.allGroups() ?? [])].reduce((sum, { states }) => sum + states.heldCount, 0),
  ],
  [
    'queue_failing_messages',
    'gauge',
    '',
    'Unfinished messages that have failed at least three delivery attempts, summed over the consumer groups.',
    ({ queue }) => [...(queue?.allGroups() ?? [])].reduce((sum, { states }) => sum + states.failingCount, 0),
  ],
  [
    'queue_redriven_total',
    'counter',
    '',
    'Dead letters that were moved from the queue back to their original queues.',
    ({ counters }) => counters.redriven,
  ],
  [
    'queue_dead_lettered_total',
    'counter',
    '',
    'Queue messages that were dead-lettered.',
    ({ counters }) => counters.deadLettered,
  ],
];

/** Queues that share a label report the highest of their values. */
const healthMetrics: readonly (readonly [name: string, help: string, measure: (health: QueueHealth) => number])[] = [
  [
    'trunkline_queue_fill_ratio',
    'Used fraction of the size limit to which the queue is closest. Processed messages that are only retained do not count.',
    ({ fill, keyFill }) => Math.max(fill, keyFill),
  ],
  [
    'trunkline_queue_stalled_seconds',
    'Longest time for which a consumer group with work has acknowledged nothing, or its oldest due message has not moved, in seconds.',
    ({ backlogs }) => backlogs.reduce((max, { stalledMs }) => Math.max(max, Math.round(stalledMs) / 1000), 0),
  ],
  [
    'trunkline_queue_unattended_messages',
    'Size of the largest backlog that has had no consumer for a minute and has grown since the last one left.',
    ({ backlogs }) => backlogs.reduce((max, each) => Math.max(max, each.unattendedMs > 0 ? each.messages : 0), 0),
  ],
];

/** Ranks a queue for the limited number of metric labels. Queues with a lower rank get their own label first. */
function rankOf({ declaration, queue, lifetime }: QueueEntry): number {
  if (declaration.by !== 'amqp') return 0;
  return lifetime !== undefined ? 3 : queue.durable ? 1 : 2;
}

/** Gauge values by labels. */
type Gauges = Map<string, number>;

function addTo(gauges: Gauges, labels: string, value: number): void {
  gauges.set(labels, (gauges.get(labels) ?? 0) + value);
}

/** The metrics that are labelled by queue. */
export class QueueMetrics {
  private readonly values = new LabelledMetrics('queue', queueMetrics);

  async add(text: MetricsText, dispatcher: AdminContext): Promise<void> {
    const { core, queues } = dispatcher;
    const { values } = this;
    const entries = [...queues.all()];
    const named = entries.filter(({ lifetime }) => lifetime !== 'temporary').sort((a, b) => rankOf(a) - rankOf(b));
    const first = named.slice(0, MAX_LABELS);
    const labelOf = labelsFor(first.map(({ declaration }) => declaration.name));
    const own = new Map(first.map((entry) => [entry, labelOf(entry.declaration.name, String(entry.declaration.code))]));
    const nameOf = (entry: QueueEntry) => own.get(entry) ?? (entry.lifetime === 'temporary' ? TEMPORARY : OTHERS);
    // Sum the temporary queues in one step, so that a queue deleted during the scrape is counted exactly once.
    const temporary = new QueueCounters();
    temporary.add(queues.deletedTemporary);
    for (const { queue, lifetime } of entries) if (lifetime === 'temporary') temporary.add(queue.counters);
    const at = { now: core.now(), date: dispatcher.date() };
    values.begin();
    if (temporary.published > 0) values.add(TEMPORARY, { counters: temporary }, queues.deletedTemporary, at);
    await core.background.each(entries.values(), (entry) => {
      const { queue, lifetime } = entry;
      values.add(nameOf(entry), { queue, counters: lifetime === 'temporary' ? NO_COUNTS : queue.counters }, queue, at);
      return undefined;
    });
    values.write(text);
    const dead: Gauges = new Map();
    const deadLetters = deadLetterQueues(dispatcher);
    for (const entry of deadLetters) addTo(dead, label('queue', nameOf(entry)), waitingDeadLetters(entry.queue));
    text.add('trunkline_queue_dead_letters', 'gauge', 'Number of unprocessed messages in the dead letter queue.', dead);
    await addBacklogs(text, own);
    const health = await checkQueues(dispatcher, deadLetters);
    await addDueAges(text, own, health);
    for (const [name, help, measure] of healthMetrics) {
      const worst: Gauges = new Map([...own.values()].map((each) => [label('queue', each), 0]));
      await core.background.each(health.entries(), ([entry, found]) => {
        const labels = label('queue', nameOf(entry));
        worst.set(labels, Math.max(worst.get(labels) ?? 0, measure(found)));
        return undefined;
      });
      text.add(name, 'gauge', help, worst);
    }
  }
}

/** Adds the metrics that exist only for queues with their own label. */
async function addBacklogs(text: MetricsText, queues: ReadonlyMap<QueueEntry, string>): Promise<void> {
  const ages: Gauges = new Map();
  const waiting: Gauges = new Map();
  const unacknowledged: Gauges = new Map();
  const paused: Gauges = new Map();
  for (const [{ queue }, name] of queues) {
    const own = label('queue', name);
    const oldest = await queue.chunks.oldest().catch(() => undefined);
    ages.set(own, oldest === undefined ? 0 : Math.max(0, queue.time() - oldest) / 1000);
    for (const group of queue.groups.values()) {
      if (waiting.size >= MAX_LABELS) break;
      const both = `${own},${label('group', group.name)}`;
      addTo(waiting, both, group.waitingCount - group.states.delayedCount);
      addTo(unacknowledged, both, group.inFlightCount);
      paused.set(both, group.paused ? 1 : 0);
    }
  }
  text.add('trunkline_queue_oldest_age_seconds', 'gauge', 'Age of the oldest message in the queue, in seconds.', ages);
  text.add(
    'trunkline_queue_group_waiting',
    'gauge',
    'Number of messages waiting for delivery to the consumer group, without those that are known to be delayed.',
    waiting,
  );
  text.add(
    'trunkline_queue_group_unacknowledged',
    'gauge',
    'Number of messages delivered to the consumer group and not yet acknowledged.',
    unacknowledged,
  );
  text.add('trunkline_queue_group_paused', 'gauge', '1 if the consumer group is paused, otherwise 0.', paused);
}

async function addDueAges(
  text: MetricsText,
  queues: ReadonlyMap<QueueEntry, string>,
  health: ReadonlyMap<QueueEntry, QueueHealth>,
): Promise<void> {
  const ages: Gauges = new Map();
  // Each backlog may need a read from the store.
  let left = MAX_LABELS;
  for (const [entry, name] of queues) {
    const backlogs = health.get(entry)?.backlogs.slice(0, Math.max(1, left)) ?? [];
    left -= backlogs.length;
    let age = 0;
    for (const backlog of backlogs) age = Math.max(age, await backlog.dueAge());
    ages.set(label('queue', name), Math.round(age) / 1000);
  }
  const help = 'Time for which the oldest message that a consumer group has not started has been due, in seconds.';
  text.add('trunkline_queue_oldest_due_age_seconds', 'gauge', help, ages);
}
