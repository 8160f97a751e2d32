import { readdir } from 'node:fs/promises';
import type { AdminContext } from '../admin/context.js';
import type { Provider } from '../providers/provider.js';
import type { QueueEntry } from '../queues/index.js';
import type { Service } from '../streams/services.js';
import { dispatcherVersion } from '../version.js';
import { addCertificates } from './certificate-metrics.js';
import { type EventLoopDelay, quantiles } from './event-loop-delay.js';
import { label, type MetricSample, MetricsText, type MetricType } from './metrics-text.js';

/**
 * Maximum number of services or queues that get their own metrics label. The rest are summed under the label
 * "(others)".
 */
const MAX_LABELS = 1000;
const OTHERS = '(others)';

/** Definition of a per-service or per-queue metric. */
type Metric<T> = readonly [
  name: string,
  type: MetricType,
  labels: string,
  help: string,
  value: (of: T, now: number) => number,
];

const streamsHelp = 'Number of streams (distinct requests) of the service, by status.';
const upstreamsHelp = 'Number of upstream subscriptions to providers, by state.';
const requestsHelp =
  'Subscriber requests, by result: shared (joined an existing stream), opened (started a new stream) or refused.';
const lostHelp =
  'Responses lost by subscribers, by reason: overflow (subscriber too slow) or history (resumed too late).';

const serviceMetrics: readonly Metric<Service>[] = [
  ['subscribers', 'gauge', '', 'Number of subscribers of the service.', ({ subscribers }) => subscribers],
  ...(['pending', 'live', 'stale'] as const).map(
    (status): Metric<Service> => [
      'streams',
      'gauge',
      label('status', status),
      streamsHelp,
      ({ totals }) => totals.streams[status],
    ],
  ),
  ...(['queued', 'requested', 'waiting', 'live', 'stale'] as const).map(
    (state): Metric<Service> => [
      'upstreams',
      'gauge',
      label('state', state),
      upstreamsHelp,
      ({ totals }) => totals.upstreams[state],
    ],
  ),
  [
    'streams_without_provider',
    'gauge',
    '',
    'Number of streams that have no provider.',
    ({ unserved }) => unserved.size,
  ],
  ['requests_total', 'counter', label('result', 'shared'), requestsHelp, ({ totals }) => totals.shared],
  ['requests_total', 'counter', label('result', 'opened'), requestsHelp, ({ totals }) => totals.opened],
  ['requests_total', 'counter', label('result', 'refused'), requestsHelp, ({ totals }) => totals.refused],
  ['responses_received_total', 'counter', '', 'Responses received from providers.', ({ totals }) => totals.received],
  [
    'response_bytes_received_total',
    'counter',
    '',
    'Size of the responses received from providers, in bytes.',
    ({ totals }) => totals.receivedBytes,
  ],
  [
    'responses_delivered_total',
    'counter',
    '',
    'Responses delivered to subscribers, counted once per subscriber. Includes responses that are lost later.',
    ({ totals }) => totals.delivered,
  ],
  [
    'response_bytes_delivered_total',
    'counter',
    '',
    'Size of the responses delivered to subscribers, in bytes.',
    ({ totals }) => totals.deliveredBytes,
  ],
  ['responses_lost_total', 'counter', label('reason', 'overflow'), lostHelp, ({ totals }) => totals.overflowed],
  ['responses_lost_total', 'counter', label('reason', 'history'), lostHelp, ({ totals }) => totals.forgotten],
  [
    'responses_conflated_total',
    'counter',
    '',
    'Responses replaced by a newer response with the same key before delivery.',
    ({ totals }) => totals.conflated,
  ],
  ['stale_total', 'counter', '', 'Number of times a stream became stale.', ({ totals }) => totals.becameStale],
  [
    'stale_seconds_total',
    'counter',
    '',
    'Time that streams have been stale, summed over all streams, in seconds.',
    ({ totals }, now) => totals.staleMs(now) / 1000,
  ],
  [
    'probes_unanswered_total',
    'counter',
    '',
    'Liveness probes that a provider did not answer in time.',
    ({ totals }) => totals.unansweredProbes,
  ],
];

const queueMetrics: readonly Metric<QueueEntry>[] = [
  ['queue_messages', 'gauge', '', 'Number of messages in the queue.', ({ queue }) => queue.depth],
  ['queue_bytes', 'gauge', '', 'Size of the messages in the queue, in bytes.', ({ queue }) => queue.bytes],
  [
    'queue_published_total',
    'counter',
    '',
    'Messages published to the queue and stored.',
    ({ queue }) => queue.counters.published,
  ],
  [
    'queue_duplicates_total',
    'counter',
    '',
    'Publishes that were not stored because the queue already had their message ID.',
    ({ queue }) => queue.counters.duplicates,
  ],
  ['queue_dropped_total', 'counter', '', 'Messages dropped from the queue.', ({ queue }) => queue.counters.dropped],
  [
    'queue_acknowledged_total',
    'counter',
    '',
    'Queue deliveries acknowledged by consumers.',
    ({ queue }) => queue.counters.acknowledged,
  ],
  [
    'queue_redelivered_total',
    'counter',
    '',
    'Queue messages redelivered to consumers.',
    ({ queue }) => queue.counters.redelivered,
  ],
  [
    'queue_delayed_messages',
    'gauge',
    '',
    'Messages that are waiting for a delivery delay or a retry delay, summed over the consumer groups.',
    ({ queue }) => [...queue.allGroups()].reduce((sum, { states }) => sum + states.delayedCount, 0),
  ],
  [
    'queue_failing_messages',
    'gauge',
    '',
    'Unfinished messages that have failed at least three delivery attempts, summed over the consumer groups.',
    ({ queue }) => [...queue.allGroups()].reduce((sum, { states }) => sum + states.failingCount, 0),
  ],
  [
    'queue_redriven_total',
    'counter',
    '',
    'Dead letters that were moved from the queue back to their original queues.',
    ({ queue }) => queue.counters.redriven,
  ],
  [
    'queue_dead_lettered_total',
    'counter',
    '',
    'Queue messages that were dead-lettered.',
    ({ queue }) => queue.counters.deadLettered,
  ],
];

/**
 * Assigns label values to services or queues. Duplicate names get the service code appended, because series must be
 * unique.
 */
class Labels {
  private readonly seen = new Map<string, number>();
  private count = 0;

  constructor(names: Iterable<string>) {
    for (const name of names) this.seen.set(name, (this.seen.get(name) ?? 0) + 1);
  }

  next(name: string, code: string): string {
    if (++this.count > MAX_LABELS) return OTHERS;
    return this.seen.get(name) === 1 ? name : `${name} (${code})`;
  }
}

/** Metric values, keyed by label value. */
type MetricValues = Map<string, number[]>;

function addValues<T>(values: MetricValues, name: string, metrics: readonly Metric<T>[], of: T, now: number): void {
  const sums = values.get(name);
  if (sums === undefined)
    values.set(
      name,
      metrics.map(([, , , , value]) => value(of, now)),
    );
  else for (let index = 0; index < metrics.length; index++) sums[index]! += metrics[index]![4](of, now);
}

function addMetrics<T>(text: MetricsText, of: string, metrics: readonly Metric<T>[], values: MetricValues): void {
  const labelled = [...values].map(([name, sums]) => [label(of, name), sums] as const);
  for (let first = 0; first < metrics.length; ) {
    const [name, type, , help] = metrics[first]!;
    const samples: MetricSample[] = [];
    let index = first;
    for (; metrics[index]?.[0] === name; index++) {
      const [, , more] = metrics[index]!;
      for (const [own, sums] of labelled) samples.push([more === '' ? own : `${own},${more}`, sums[index]!]);
    }
    text.add(`trunkline_${name}`, type, help, samples);
    first = index;
  }
}

/**
 * Renders all metrics of a dispatcher. No metric is labelled by stream, session or request, to keep cardinality low.
 */
export async function metricsOf(dispatcher: AdminContext, delay: EventLoopDelay): Promise<string> {
  const text = new MetricsText();
  await addServices(text, dispatcher);
  await addQueues(text, dispatcher);
  await addSessions(text, dispatcher);
  addNodes(text, dispatcher);
  await addCertificates(text, dispatcher.configuration);
  addMemory(text, dispatcher);
  addProcess(text, dispatcher, delay, await openFiles());
  return text.toString();
}

async function addServices(text: MetricsText, { core, registry }: AdminContext): Promise<void> {
  const values: MetricValues = new Map();
  const now = core.now();
  const names = [...registry.allServices()].map(({ definition }) => definition.name);
  const labels = new Labels(names);
  await core.background.each(registry.allServices(), (service) => {
    const { name, from, to } = service.definition;
    addValues(values, labels.next(name, from === to ? `${from}` : `${from}-${to}`), serviceMetrics, service, now);
    return undefined;
  });
  addMetrics(text, 'service', serviceMetrics, values);
}

async function addQueues(text: MetricsText, { core, queues }: AdminContext): Promise<void> {
  const values: MetricValues = new Map();
  const entries = [...queues.all()];
  const labels = new Labels(entries.map(({ declaration }) => declaration.name));
  const ages: MetricSample[] = [];
  const waiting: MetricSample[] = [];
  const unacknowledged: MetricSample[] = [];
  const paused: MetricSample[] = [];
  for (const entry of entries) {
    const { queue, declaration } = entry;
    const name = labels.next(declaration.name, String(declaration.code));
    addValues(values, name, queueMetrics, entry, core.now());
    if (name === OTHERS) continue;
    const own = label('queue', name);
    const oldest = await queue.chunks.oldest().catch(() => undefined);
    ages.push([own, oldest === undefined ? 0 : Math.max(0, queue.time() - oldest) / 1000]);
    for (const group of queue.groups.values()) {
      if (waiting.length >= MAX_LABELS) break;
      const both = `${own},${label('group', group.name)}`;
      waiting.push([both, group.waitingCount]);
      unacknowledged.push([both, group.inFlightCount]);
      paused.push([both, group.paused ? 1 : 0]);
    }
  }
  addMetrics(text, 'queue', queueMetrics, values);
  text.add('trunkline_queue_oldest_age_seconds', 'gauge', 'Age of the oldest message in the queue, in seconds.', ages);
  text.add(
    'trunkline_queue_group_waiting',
    'gauge',
    'Number of messages waiting for delivery to the consumer group.',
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

async function addSessions(text: MetricsText, { core, peers, statics }: AdminContext): Promise<void> {
  const byTransport = new Map<string, number>();
  let behind = 0;
  let bytes = 0;
  let unanswered = 0;
  let hanging = 0;
  const addProvider = ({ pacer }: Provider) => {
    unanswered += pacer.unanswered;
    hanging += pacer.hanging.size;
  };
  for (const provider of statics.all()) addProvider(provider);
  await core.background.each(peers.values(), ({ session, waitingBytes, provider }) => {
    const transport = /^[a-z]+(?=:)/.exec(session.link.label)?.[0] ?? 'other';
    byTransport.set(transport, (byTransport.get(transport) ?? 0) + 1);
    if (waitingBytes > 0) behind++;
    bytes += waitingBytes;
    if (provider !== undefined && provider.address === undefined) addProvider(provider);
    return undefined;
  });
  const transports = [...byTransport].map(([name, count]): MetricSample => [label('transport', name), count]);
  text.add('trunkline_sessions', 'gauge', 'Number of connected sessions, by transport.', transports);
  text.add('trunkline_sessions_behind', 'gauge', 'Number of sessions with a backlog of responses.', [['', behind]]);
  text.add('trunkline_outbox_bytes', 'gauge', 'Size of the responses buffered for slow subscribers, in bytes.', [
    ['', bytes],
  ]);
  const help = 'Number of requests sent to providers that have no response yet.';
  text.add('trunkline_provider_unanswered_requests', 'gauge', help, [['', unanswered]]);
  const hangs =
    'Number of provider requests unanswered for so long that they no longer count against the concurrency limit.';
  text.add('trunkline_provider_hanging_requests', 'gauge', hangs, [['', hanging]]);
  const ended = [...core.endedSessions].map(([code, count]): MetricSample => [label('code', code), count]);
  text.add('trunkline_sessions_ended_total', 'counter', 'Sessions that ended, by reason code.', ended);
}

/**
 * Adds metrics about the cluster as this node sees it. If nodes report different values, the network may be
 * partitioned.
 */
function addNodes(text: MetricsText, { cluster }: AdminContext): void {
  if (cluster === undefined) return;
  const states = new Map<string, number>();
  const nodes = cluster.nodes();
  for (const { state } of nodes) states.set(state, (states.get(state) ?? 0) + 1);
  const samples = [...states].map(([state, count]): MetricSample => [label('state', state), count]);
  text.add('trunkline_nodes', 'gauge', 'Number of cluster nodes, by state.', samples);
  const help =
    'Number of streams received from each node. For the local node, the number of upstream subscriptions to providers.';
  const upstreams = nodes.map(({ node, upstreams: count }): MetricSample => [label('from', node), count]);
  text.add('trunkline_node_upstreams', 'gauge', help, upstreams.slice(0, MAX_LABELS));
}

function addMemory(text: MetricsText, { core }: AdminContext): void {
  const { limit, used, alarm, alarms, accounts } = core.memory.usage();
  const gauge = (name: string, help: string, value: number) => text.add(name, 'gauge', help, [['', value]]);
  if (Number.isFinite(limit)) gauge('trunkline_memory_limit_bytes', 'The value of memory.limit, in bytes.', limit);
  gauge('trunkline_memory_used_bytes', 'Memory that counts against memory.limit, in bytes.', used);
  gauge('trunkline_memory_alarm', '1 while the memory alarm blocks publishers, otherwise 0.', Number(alarm));
  text.add('trunkline_memory_alarms_total', 'counter', 'Times that the memory alarm was raised.', [['', alarms]]);
  const samples = Object.entries(accounts).map(([name, bytes]): MetricSample => [label('account', name), bytes]);
  text.add('trunkline_memory_account_bytes', 'gauge', 'Memory used for messages, in bytes, by purpose.', samples);
}

function addProcess(
  text: MetricsText,
  { core, transportCounters }: AdminContext,
  delay: EventLoopDelay,
  files: number | undefined,
): void {
  const one = (name: string, type: MetricType, help: string, value: number) =>
    text.add(name, type, help, [['', value]]);
  text.add('trunkline_event_loop_delay_seconds', 'summary', 'Event-loop delay of the dispatcher, in seconds.', [
    ...delay.values.map((value, index): MetricSample => [label('quantile', String(quantiles[index])), value]),
    ['', delay.sum, '_sum'],
    ['', delay.count, '_count'],
  ]);
  one(
    'trunkline_refusals_total',
    'counter',
    'Requests rejected by the dispatcher, including requests for unknown service codes.',
    core.counters.refusals,
  );
  const audited = [...core.audit.results].map(([result, count]): MetricSample => [label('result', result), count]);
  text.add(
    'trunkline_audited_total',
    'counter',
    'Audit log events, by result: ok for a completed admin action, otherwise the error code.',
    audited,
  );
  const limited = Object.entries(core.limits.reached).map(
    ([name, count]): MetricSample => [label('limit', name), count],
  );
  const { silent = 0 } = transportCounters as { readonly silent?: number };
  const limitedHelp = 'Sessions, requests and connections rejected or closed because of a limit, by limit.';
  text.add('trunkline_limited_total', 'counter', limitedHelp, [...limited, [label('limit', 'helloWithin'), silent]]);
  one(
    'trunkline_faults_total',
    'counter',
    'Internal errors of the dispatcher. Each error is also logged.',
    core.counters.faults,
  );
  text.add('trunkline_info', 'gauge', 'Always 1. The labels give the Trunkline and Node.js versions.', [
    [`${label('version', dispatcherVersion)},${label('node', process.versions.node)}`, 1],
  ]);
  const { user, system } = process.cpuUsage();
  one(
    'process_cpu_seconds_total',
    'counter',
    'User and system CPU time of the process, in seconds.',
    (user + system) / 1e6,
  );
  one('process_resident_memory_bytes', 'gauge', 'Resident memory of the process, in bytes.', process.memoryUsage.rss());
  one(
    'process_start_time_seconds',
    'gauge',
    'Start time of the process, as Unix time in seconds.',
    Date.now() / 1000 - process.uptime(),
  );
  if (files !== undefined)
    one('process_open_fds', 'gauge', 'Number of open file descriptors, including sockets.', files);
}

/** Counts the open file descriptors. Returns undefined on systems without `/proc`. */
async function openFiles(): Promise<number | undefined> {
  return (await readdir('/proc/self/fd').catch(() => undefined))?.length;
}
