import { readdir } from 'node:fs/promises';
import type { AdminContext } from '../admin/context.js';
import type { Provider } from '../providers/provider.js';
import type { QueueEntry } from '../queues/index.js';
import type { Service } from '../streams/services.js';
import { dispatcherVersion } from '../version.js';
import { type EventLoopDelay, quantiles } from './event-loop-delay.js';
import { label, type MetricSample, MetricsText, type MetricType } from './metrics-text.js';

/** So many services, and so many queues, have metrics of their own. The others share one label. */
const MAX_LABELS = 1000;
const OTHERS = '(others)';

/** What is told of every service: name, type, more labels, help, and the value. */
type Metric<T> = readonly [
  name: string,
  type: MetricType,
  labels: string,
  help: string,
  value: (of: T, now: number) => number,
];

const streamsHelp = 'Distinct requests, by status.';
const upstreamsHelp = 'Subscriptions at providers, by state.';
const requestsHelp = 'Requests of subscribers: shared ones joined a stream that was there.';
const lostHelp = 'Responses that subscribers did not get: they were too slow, or came back too late.';

const serviceMetrics: readonly Metric<Service>[] = [
  ['subscribers', 'gauge', '', 'Subscribers.', ({ subscribers }) => subscribers],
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
  ['streams_without_provider', 'gauge', '', 'Streams that no provider answers.', ({ unserved }) => unserved.size],
  ['requests_total', 'counter', label('result', 'shared'), requestsHelp, ({ totals }) => totals.shared],
  ['requests_total', 'counter', label('result', 'opened'), requestsHelp, ({ totals }) => totals.opened],
  ['requests_total', 'counter', label('result', 'refused'), requestsHelp, ({ totals }) => totals.refused],
  ['responses_received_total', 'counter', '', 'Responses of providers.', ({ totals }) => totals.received],
  ['response_bytes_received_total', 'counter', '', 'Bytes of them.', ({ totals }) => totals.receivedBytes],
  [
    'responses_delivered_total',
    'counter',
    '',
    'Responses for subscribers, once for each of them; those that are lost later count, too.',
    ({ totals }) => totals.delivered,
  ],
  ['response_bytes_delivered_total', 'counter', '', 'Bytes of them.', ({ totals }) => totals.deliveredBytes],
  ['responses_lost_total', 'counter', label('reason', 'overflow'), lostHelp, ({ totals }) => totals.overflowed],
  ['responses_lost_total', 'counter', label('reason', 'history'), lostHelp, ({ totals }) => totals.forgotten],
  [
    'responses_conflated_total',
    'counter',
    '',
    'Responses that were replaced by newer ones of the same key.',
    ({ totals }) => totals.conflated,
  ],
  ['stale_total', 'counter', '', 'How often a stream became stale.', ({ totals }) => totals.becameStale],
  [
    'stale_seconds_total',
    'counter',
    '',
    'For how long streams have been stale, all of them together.',
    ({ totals }, now) => totals.staleMs(now) / 1000,
  ],
  [
    'probes_unanswered_total',
    'counter',
    '',
    'Probes that a provider did not answer in time.',
    ({ totals }) => totals.unansweredProbes,
  ],
];

const queueMetrics: readonly Metric<QueueEntry>[] = [
  ['queue_messages', 'gauge', '', 'Messages that a queue holds.', ({ queue }) => queue.depth],
  ['queue_bytes', 'gauge', '', 'Bytes of them.', ({ queue }) => queue.bytes],
  ['queue_published_total', 'counter', '', 'Messages that were stored.', ({ queue }) => queue.counters.published],
  ['queue_dropped_total', 'counter', '', 'Messages that were dropped.', ({ queue }) => queue.counters.dropped],
  ['queue_acknowledged_total', 'counter', '', 'Acknowledged deliveries.', ({ queue }) => queue.counters.acknowledged],
  [
    'queue_redelivered_total',
    'counter',
    '',
    'Messages that were delivered again.',
    ({ queue }) => queue.counters.redelivered,
  ],
  [
    'queue_dead_lettered_total',
    'counter',
    '',
    'Messages that became dead letters.',
    ({ queue }) => queue.counters.deadLettered,
  ],
];

/** What has a label, with its name and code. Equal names get their code, as Prometheus wants each label once. */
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

/** The values of each metric by label. */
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

/** All metrics of a dispatcher. None has a label by stream, session or request: there may be a million of them. */
export async function metricsOf(dispatcher: AdminContext, delay: EventLoopDelay): Promise<string> {
  const text = new MetricsText();
  await addServices(text, dispatcher);
  await addQueues(text, dispatcher);
  await addSessions(text, dispatcher);
  addNodes(text, dispatcher);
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
  text.add('trunkline_queue_oldest_age_seconds', 'gauge', 'Age of the oldest message.', ages);
  text.add('trunkline_queue_group_waiting', 'gauge', 'Messages that wait for a member of the group.', waiting);
  text.add('trunkline_queue_group_unacknowledged', 'gauge', 'Messages in flight to members.', unacknowledged);
  text.add('trunkline_queue_group_paused', 'gauge', '1 while an operator has paused the group.', paused);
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
  text.add('trunkline_sessions', 'gauge', 'Connected peers.', transports);
  text.add('trunkline_sessions_behind', 'gauge', 'Sessions for which responses wait.', [['', behind]]);
  text.add('trunkline_outbox_bytes', 'gauge', 'Bytes that wait for slow subscribers.', [['', bytes]]);
  const help = 'Requests that providers were sent and have not answered.';
  text.add('trunkline_provider_unanswered_requests', 'gauge', help, [['', unanswered]]);
  const hangs = 'Those of them that hang, so that others take their turn.';
  text.add('trunkline_provider_hanging_requests', 'gauge', hangs, [['', hanging]]);
  const ended = [...core.endedSessions].map(([code, count]): MetricSample => [label('code', code), count]);
  text.add('trunkline_sessions_ended_total', 'counter', 'Sessions that ended, by reason.', ended);
}

/** As this node sees them: where nodes differ, some of them do not hear each other. */
function addNodes(text: MetricsText, { cluster }: AdminContext): void {
  if (cluster === undefined) return;
  const states = new Map<string, number>();
  const nodes = cluster.nodes();
  for (const { state } of nodes) states.set(state, (states.get(state) ?? 0) + 1);
  const samples = [...states].map(([state, count]): MetricSample => [label('state', state), count]);
  text.add('trunkline_nodes', 'gauge', 'Dispatchers of the cluster, by state.', samples);
  const help = 'Requests that this node gets from each node; from itself: those that it asks providers for.';
  const upstreams = nodes.map(({ node, upstreams: count }): MetricSample => [label('from', node), count]);
  text.add('trunkline_node_upstreams', 'gauge', help, upstreams.slice(0, MAX_LABELS));
}

function addProcess(
  text: MetricsText,
  { core, transportCounters }: AdminContext,
  delay: EventLoopDelay,
  files: number | undefined,
): void {
  const one = (name: string, type: MetricType, help: string, value: number) =>
    text.add(name, type, help, [['', value]]);
  text.add('trunkline_event_loop_delay_seconds', 'summary', 'How late timers are: the longest that anything waits.', [
    ...delay.values.map((value, index): MetricSample => [label('quantile', String(quantiles[index])), value]),
    ['', delay.sum, '_sum'],
    ['', delay.count, '_count'],
  ]);
  one(
    'trunkline_refusals_total',
    'counter',
    'Requests that were refused, those for unknown codes too.',
    core.counters.refusals,
  );
  const audited = [...core.audit.results].map(([result, count]): MetricSample => [label('result', result), count]);
  text.add('trunkline_audited_total', 'counter', 'What operators did (ok), and what was refused to whom.', audited);
  const limited = Object.entries(core.limits.reached).map(
    ([name, count]): MetricSample => [label('limit', name), count],
  );
  const { silent = 0 } = transportCounters as { readonly silent?: number };
  const limitedHelp =
    'Sessions and requests that were refused because there were too many, and connections without a session.';
  text.add('trunkline_limited_total', 'counter', limitedHelp, [...limited, [label('limit', 'helloWithin'), silent]]);
  one('trunkline_faults_total', 'counter', 'Faults of the dispatcher itself; the log has each.', core.counters.faults);
  text.add('trunkline_info', 'gauge', 'Always 1; the labels say what runs.', [
    [`${label('version', dispatcherVersion)},${label('node', process.versions.node)}`, 1],
  ]);
  const { user, system } = process.cpuUsage();
  one('process_cpu_seconds_total', 'counter', 'Processor time.', (user + system) / 1e6);
  one('process_resident_memory_bytes', 'gauge', 'Memory in use.', process.memoryUsage.rss());
  one(
    'process_start_time_seconds',
    'gauge',
    'When the process began, since 1970.',
    Date.now() / 1000 - process.uptime(),
  );
  if (files !== undefined) one('process_open_fds', 'gauge', 'Open files and connections.', files);
}

/** Undefined where the system has no such folder. */
async function openFiles(): Promise<number | undefined> {
  return (await readdir('/proc/self/fd').catch(() => undefined))?.length;
}
