import { readdir } from 'node:fs/promises';
import type { AdminContext } from '../admin/context.js';
import { rangeKey } from '../admin/history/history.js';
import { services } from '../admin/views/services.js';
import { sources } from '../admin/views/sessions.js';
import type { Moment } from '../core/columns.js';
import type { Provider } from '../providers/provider.js';
import { sourceFigures } from '../sources/view.js';
import type { Service } from '../streams/services.js';
import { buildCommit, dispatcherVersion } from '../version.js';
import { addCertificates } from './certificate-metrics.js';
import { addConfiguration } from './configuration-metrics.js';
import { type EventLoopDelay, quantiles } from './event-loop-delay.js';
import { LabelledMetrics, labelsFor, MAX_LABELS, type Metric, metricsOf, OTHERS } from './labelled-metrics.js';
import { label, type MetricSample, MetricsText, type MetricType } from './metrics-text.js';
import { commandMetrics, outcomeMetrics } from './outcome-metrics.js';
import { addProblems } from './problem-metrics.js';
import { queryMetrics } from './query-metrics.js';
import { QueueMetrics } from './queue-metrics.js';
import { addReplication } from './replication-metrics.js';
import { addStore } from './store-metrics.js';

const streamsHelp = 'Number of streams (distinct requests) of the service, by status.';
const upstreamsHelp = 'Number of upstream subscriptions to providers, by state.';
const lostHelp =
  'Responses lost by subscribers, by reason: overflow (subscriber too slow) or history (resumed too late).';

const serviceMetrics: readonly Metric<Service>[] = [
  ...metricsOf(services.columns),
  ...outcomeMetrics,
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
  ['responses_lost_total', 'counter', label('reason', 'overflow'), lostHelp, ({ totals }) => totals.overflowed],
  ['responses_lost_total', 'counter', label('reason', 'history'), lostHelp, ({ totals }) => totals.forgotten],
  ['stale_total', 'counter', '', 'Number of times a stream became stale.', ({ totals }) => totals.becameStale],
  [
    'failovers_total',
    'counter',
    '',
    'Moves of streams to another provider by failoverAfter.',
    ({ totals }) => totals.failovers,
  ],
  [
    'probes_unanswered_total',
    'counter',
    '',
    'Liveness probes that a provider did not answer in time.',
    ({ totals }) => totals.unansweredProbes,
  ],
];

/**
 * Renders all metrics of a dispatcher, one scrape at a time. No metric is labelled by stream, session or request, to keep
 * cardinality low.
 */
export class Metrics {
  private readonly services = new LabelledMetrics('service', serviceMetrics);
  private readonly commands = new LabelledMetrics('service', commandMetrics);
  private readonly queries = new LabelledMetrics('service', queryMetrics);
  private readonly queues = new QueueMetrics();
  private readonly sources = new LabelledMetrics('source', metricsOf(sourceFigures));

  constructor(
    private readonly dispatcher: AdminContext,
    private readonly delay: EventLoopDelay,
  ) {}

  async render(): Promise<string> {
    const { dispatcher } = this;
    const text = new MetricsText();
    const serviceLabels = await this.addServices(text);
    await this.queues.add(text, dispatcher);
    await addStore(text, dispatcher);
    await addSessions(text, dispatcher);
    this.addSources(text);
    addAmqp(text, dispatcher);
    addNodes(text, dispatcher);
    await addCertificates(text, dispatcher.configuration);
    addMemory(text, dispatcher);
    addFailures(text, dispatcher);
    addLogins(text, dispatcher);
    await addProblems(text, dispatcher, serviceLabels);
    await addConfiguration(text, dispatcher);
    addProcess(text, dispatcher, this.delay, await openFiles());
    return text.toString();
  }

  /** Returns the label of each service, by its code or range. */
  private async addServices(text: MetricsText): Promise<Map<string, string>> {
    const labels = new Map<string, string>();
    const { core, registry } = this.dispatcher;
    const all = [...registry.allServices()];
    const labelOf = labelsFor(all.slice(0, MAX_LABELS).map(({ definition }) => definition.name));
    this.services.begin();
    this.commands.begin();
    this.queries.begin();
    await core.background.each(all.entries(), ([index, service]) => {
      const key = rangeKey(service.definition);
      const own = index < MAX_LABELS ? labelOf(service.definition.name, key) : OTHERS;
      labels.set(key, own);
      this.services.add(own, service, service, this.moment());
      if (service.definition.kind === 'command') this.commands.add(own, service, service, this.moment());
      if (service.totals.queryRuns.count > 0) this.queries.add(own, service, service, this.moment());
      return undefined;
    });
    this.services.write(text);
    if (registry.hasCommands) this.commands.write(text);
    if (all.some(({ totals }) => totals.queryRuns.count > 0)) this.queries.write(text);
    return labels;
  }

  /** Adds the figures that providers report about their built-in sources, summed by source name. */
  private addSources(text: MetricsText): void {
    const names = new Set<string>();
    const at = this.moment();
    this.sources.begin();
    for (const figures of sources.all(this.dispatcher)) {
      if (names.size < MAX_LABELS) names.add(figures.name);
      this.sources.add(names.has(figures.name) ? figures.name : OTHERS, figures, figures, at);
    }
    this.sources.write(text);
    const coverage = this.dispatcher.sourceRunners?.coverage.slice(0, MAX_LABELS) ?? [];
    for (const state of coverage.length > 0 ? (['active', 'standby'] as const) : []) {
      const samples = coverage.map((source): MetricSample => [label('source', source.name), source[state]]);
      text.add(`trunkline_source_${state}_runners`, 'gauge', `Number of ${state} runners of the source.`, samples);
    }
  }

  private moment(): Moment {
    return { now: this.dispatcher.core.now(), date: this.dispatcher.date() };
  }
}

function addAmqp(text: MetricsText, { broker }: AdminContext): void {
  const totals = broker?.totals?.();
  if (totals === undefined) return;
  const one = (name: string, type: MetricType, help: string, value: number) =>
    text.add(`trunkline_amqp_${name}`, type, help, [['', value]]);
  one('connections', 'gauge', 'Number of open AMQP connections.', totals.connections);
  one('blocked_connections', 'gauge', 'Number of AMQP connections blocked by a full store or memory.', totals.blocked);
  one('channels', 'gauge', 'Number of open AMQP channels.', totals.channels);
  one('consumers', 'gauge', 'Number of AMQP consumers.', totals.consumers);
  one('connections_opened_total', 'counter', 'AMQP connections opened.', totals.opened);
}

async function addSessions(text: MetricsText, { core, peers, statics }: AdminContext): Promise<void> {
  const byTransport = new Map<string, number>();
  let behind = 0;
  let backlogAge = 0;
  let bytes = 0;
  let unanswered = 0;
  let hanging = 0;
  const addProvider = ({ pacer }: Provider) => {
    unanswered += pacer.unanswered;
    hanging += pacer.hanging.size;
  };
  for (const provider of statics.all()) addProvider(provider);
  await core.background.each(peers.values(), (peer) => {
    const { session, waitingBytes, provider } = peer;
    const transport = /^[a-z]+(?=:)/.exec(session.link.label)?.[0] ?? 'other';
    byTransport.set(transport, (byTransport.get(transport) ?? 0) + 1);
    if (waitingBytes > 0) {
      behind++;
      backlogAge = Math.max(backlogAge, peer.backlogAge(core.now()));
    }
    bytes += waitingBytes;
    if (provider !== undefined && provider.address === undefined) addProvider(provider);
    return undefined;
  });
  const transports = [...byTransport].map(([name, count]): MetricSample => [label('transport', name), count]);
  text.add('trunkline_sessions', 'gauge', 'Number of connected sessions, by transport.', transports);
  text.add('trunkline_sessions_behind', 'gauge', 'Number of sessions with a backlog of responses.', [['', behind]]);
  const age =
    'Longest time for which one session has had a backlog. It stands still while the session is unresponsive.';
  text.add('trunkline_session_backlog_age_seconds', 'gauge', age, [['', Math.floor(backlogAge / 1000)]]);
  text.add('trunkline_outbox_bytes', 'gauge', 'Size of the responses buffered for slow subscribers, in bytes.', [
    ['', bytes],
  ]);
  const { deltaSavedBytes, deltasOverLimit } = core.counters;
  const saved = 'Bytes that subscribers were not sent because of deltas.';
  text.add('trunkline_delta_saved_bytes_total', 'counter', saved, [['', deltaSavedBytes]]);
  const whole = 'Responses that were sent whole because the time or memory for deltas was used up.';
  text.add('trunkline_delta_over_limit_total', 'counter', whole, [['', deltasOverLimit]]);
  const help = 'Number of requests sent to providers that have no response yet.';
  text.add('trunkline_provider_unanswered_requests', 'gauge', help, [['', unanswered]]);
  const hangs =
    'Number of provider requests unanswered for so long that they no longer count against the concurrency limit.';
  text.add('trunkline_provider_hanging_requests', 'gauge', hangs, [['', hanging]]);
  const disconnected = [...statics.all()].filter(({ up }) => !up).length;
  const absent = 'Number of providers and upstream dispatchers in the configuration that are not connected.';
  text.add('trunkline_providers_disconnected', 'gauge', absent, [['', disconnected]]);
  const ended = [...core.endedSessions].map(([code, count]): MetricSample => [label('code', code), count]);
  text.add('trunkline_sessions_ended_total', 'counter', 'Sessions that ended, by reason code.', ended);
}

/**
 * Adds metrics about the cluster as this node sees it. If nodes report different values, the network may be
 * partitioned.
 */
function addNodes(text: MetricsText, { cluster, homes, nodeServices }: AdminContext): void {
  if (cluster === undefined) return;
  const states = new Map<string, number>();
  const nodes = cluster.nodes();
  for (const { state } of nodes) states.set(state, (states.get(state) ?? 0) + 1);
  const samples = [...states].map(([state, count]): MetricSample => [label('state', state), count]);
  addReplication(text, nodes, homes);
  text.add('trunkline_nodes', 'gauge', 'Number of cluster nodes, by state.', samples);
  const help =
    'Number of streams received from each node. For the local node, the number of upstream subscriptions to providers.';
  const upstreams = nodes.map(({ node, upstreams: count }): MetricSample => [label('from', node), count]);
  text.add('trunkline_node_upstreams', 'gauge', help, upstreams.slice(0, MAX_LABELS));
  if (nodeServices === undefined) return;
  const { senders } = nodeServices;
  const others = nodes.filter(({ self }) => !self).slice(0, MAX_LABELS);
  const backlogs = others.map(({ node }): MetricSample => [label('to', node), senders.stateOf(node).bytes]);
  if (homes.listed.length > 0) backlogs.push([label('to', 'nats:log'), senders.logState.bytes]);
  text.add(
    'trunkline_link_backlog_bytes',
    'gauge',
    'Size of the posts, pushed events or log entries that wait for the link to another node or to NATS, in bytes.',
    backlogs,
  );
}

function addMemory(text: MetricsText, { core }: AdminContext): void {
  const { limit, used, alarm, alarms, accounts } = core.memory.usage();
  const gauge = (name: string, help: string, value: number) => text.add(name, 'gauge', help, [['', value]]);
  if (Number.isFinite(limit)) gauge('trunkline_memory_limit_bytes', 'The value of memory.limit, in bytes.', limit);
  gauge('trunkline_memory_used_bytes', 'Memory that counts against memory.limit, in bytes.', used);
  const { resident, isLow } = core.memory;
  if (resident !== undefined)
    gauge(
      'trunkline_memory_resident_bytes',
      'Resident memory of the dispatcher and the process of its sources, in bytes.',
      resident,
    );
  gauge('trunkline_memory_low', '1 while memory use is near memory.limit, otherwise 0.', Number(isLow));
  gauge('trunkline_memory_alarm', '1 while the memory alarm blocks publishers, otherwise 0.', Number(alarm));
  text.add('trunkline_memory_alarms_total', 'counter', 'Times that the memory alarm was raised.', [['', alarms]]);
  const help = 'Responses that rings have given up because of memory.limit.';
  text.add('trunkline_memory_ring_evictions_total', 'counter', help, [['', core.memory.retained.rings.evictions]]);
  const samples = Object.entries(accounts).map(([name, bytes]): MetricSample => [label('account', name), bytes]);
  text.add('trunkline_memory_account_bytes', 'gauge', 'Memory used for messages, in bytes, by purpose.', samples);
}

function addFailures(text: MetricsText, { core }: AdminContext): void {
  const samples = core.failures.all().flatMap(({ name, cause, total, deliberate }) => {
    const at = (level: string, count: number): MetricSample => [
      `${label('cause', name)},${label('level', level)}`,
      count,
    ];
    return [at(cause.severity, total - deliberate), ...(cause.hasRefusals ? [at('info', deliberate)] : [])];
  });
  text.add('trunkline_failures_total', 'counter', 'Rejections, losses and failures, by cause.', samples);
  text.add('trunkline_audit_file_failed', 'gauge', '1 while the audit file cannot be written, otherwise 0.', [
    ['', Number(core.audit.fileError() !== undefined)],
  ]);
}

function addLogins(text: MetricsText, { authenticator }: AdminContext): void {
  const samples = Object.entries(authenticator.logins).flatMap(([credentials, counts]) =>
    Object.entries(counts).map(
      ([result, count]): MetricSample => [`${label('credentials', credentials)},${label('result', result)}`, count],
    ),
  );
  const help = 'Logins, token renewals and authenticated HTTP requests, by kind of credentials and result.';
  text.add('trunkline_logins_total', 'counter', help, samples);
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
  text.add('trunkline_info', 'gauge', 'Always 1. The labels identify the build and the Node.js version.', [
    [
      `${label('version', dispatcherVersion)},${label('node', process.versions.node)},${label('commit', buildCommit ?? '')}`,
      1,
    ],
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
    Math.round(performance.timeOrigin) / 1000,
  );
  if (files !== undefined)
    one('process_open_fds', 'gauge', 'Number of open file descriptors, including sockets.', files);
}

/** Counts the open file descriptors. Returns undefined on systems without `/proc`. */
async function openFiles(): Promise<number | undefined> {
  return (await readdir('/proc/self/fd').catch(() => undefined))?.length;
}
