import { writeJson } from '@trunkline/proto/internal';
import type { Right } from '../../access/role.js';
import { rights } from '../../options/tables/access.js';
import { definitions, route } from '../amqp/actions.js';
import { channels, connections, consumers } from '../amqp/clients.js';
import { bindings, exchanges, policies, vhosts } from '../amqp/topology.js';
import { type Caller, may } from '../caller.js';
import type { AdminContext } from '../context.js';
import { deadLetterQueues, waitingDeadLetters } from '../dead-letter-queues.js';
import type { Inputs } from '../input.js';
import { instanceInput, invalid } from '../input.js';
import { atBroker, type View } from '../operation.js';
import { type List, type Lists, listInputs } from '../query/list.js';
import { audit } from './audit.js';
import { codes } from './codes.js';
import { configurationOf } from './configuration.js';
import { events, history } from './history.js';
import { nodes } from './nodes.js';
import { overviewOf, overviewPart } from './overview.js';
import { queues } from './queues.js';
import { service } from './service.js';
import { services } from './services.js';
import { findSession, providers, sessions, sources } from './sessions.js';
import { sharingOf, sharingPart } from './sharing.js';
import { streams } from './streams.js';
import { findStream, streamFor, streamInputs, subscribersOfStream, subscriptionsOfSession } from './subscribers.js';

/** All admin views, keyed by the value of the request's `show` field. */
export const views: Readonly<Record<string, View>> = {
  status: {
    right: 'view',
    summary: 'Addresses, uptime and counters of the dispatcher.',
    inputs: {},
    show: async (dispatcher) => writeJson(await statusOf(dispatcher))!,
  },
  overview: {
    right: 'view',
    summary: 'A one-line health summary and the current problems, most severe first.',
    inputs: {},
    show: async (dispatcher) => writeJson(overviewOf(dispatcher, [await overviewPart(dispatcher)]))!,
    part: overviewPart,
  },
  history,
  events: clusterListView(
    'events',
    'Timeline of recent events, such as a lost provider, a reload or an alarm.',
    events,
  ),
  service,
  codes,
  services: clusterListView('services', 'Services and queues, with their counters since startup.', services),
  streams: clusterListView('streams', 'Streams, one per distinct combination of service code and params.', streams),
  sessions: clusterListView('sessions', 'Sessions, with their backlog and lost messages.', sessions),
  queues: clusterListView('queues', 'Queues and their consumer groups.', queues),
  ...atBroker({
    vhosts: listView('vhosts', 'AMQP virtual hosts.', vhosts),
    exchanges: listView('exchanges', 'AMQP exchanges.', exchanges),
    bindings: listView('bindings', 'AMQP bindings.', bindings),
    policies: listView(
      'policies',
      'Policies, which apply arguments to all queues and exchanges with matching names.',
      policies,
    ),
    connections: listView('connections', 'AMQP connections.', connections),
    channels: listView('channels', 'AMQP channels.', channels),
    consumers: listView('consumers', 'AMQP consumers.', consumers),
    definitions,
    route,
  }),
  providers: clusterListView('providers', 'Providers, with their connection state and pending requests.', providers),
  sources: clusterListView(
    'sources',
    'Built-in sources, with their budget, achieved interval and last error.',
    sources,
  ),
  nodes: listView('nodes', 'Nodes of the cluster.', nodes),
  audit: clusterListView('audit', 'Audit log of denied requests and admin actions, newest first.', audit, 'audit'),
  stream: {
    right: 'view',
    summary: 'One stream and its subscribers.',
    inputs: { ...streamInputs, ...listInputs },
    columns: subscribersOfStream.columns,
    async show(dispatcher, fields, lists, live) {
      const found = findStream(dispatcher, fields);
      const page = await lists.page('stream', subscribersOfStream, { ...fields, line: found.line }, live);
      return `{"stream":${lists.row(streams, found)},${page}}`;
    },
    async part(dispatcher, fields, lists, live) {
      const found = streamFor(dispatcher, fields);
      if (found === undefined) return { items: [], values: [], places: [], total: 0, more: false };
      const part = await lists.part('stream', subscribersOfStream, { ...fields, line: found.line }, live);
      return { ...part, stream: lists.row(streams, found) };
    },
  },
  session: {
    right: 'view',
    summary: 'One session and its subscriptions.',
    inputs: {
      id: { description: 'Session ID, as listed by the "sessions" view.', type: 'integer', minimum: 1, required: true },
      ...instanceInput,
      ...listInputs,
    },
    columns: subscriptionsOfSession.columns,
    async show(dispatcher, fields, lists, live) {
      const peer =
        findSession(dispatcher, fields.id, fields.instance) ?? invalid(`session ${String(fields.id)} does not exist`);
      const page = await lists.page('session', subscriptionsOfSession, fields, live);
      return `{"session":${lists.row(sessions, peer)},${page}}`;
    },
  },
  configuration: {
    right: 'reload',
    summary: 'The active configuration, with defaults applied and as it was written. Secrets are redacted.',
    inputs: {},
    show: async ({ configuration, readWritten }) => writeJson(configurationOf(configuration, readWritten?.()))!,
  },
  me: {
    right: 'view',
    summary: 'The identity and permissions of the caller, and the name and version of the dispatcher.',
    inputs: {},
    personal: true,
    show: async (dispatcher, _fields, _lists, _live, by) => writeJson(callerView(dispatcher, by!.caller!))!,
  },
  sharing: {
    right: 'view',
    summary:
      'Params fields that prevent requests from sharing a stream, and the upstream subscriptions saved by omitting each field.',
    inputs: {
      code: { description: 'Service code.', type: 'integer', minimum: 1, maximum: 0xffff_ffff, required: true },
    } satisfies Inputs,
    show: async (dispatcher, { code }) => writeJson(await sharingOf(dispatcher, code as number))!,
    part: (dispatcher, { code }) => sharingPart(dispatcher, code as number),
  },
};

/** Returns the caller's identity and permissions. The console uses the permissions to hide unavailable actions. */
function callerView(dispatcher: AdminContext, caller: Caller): object {
  const { cluster, configuration, version, commit, core, startedAt } = dispatcher;
  const { name = '', role } = caller.principal ?? {};
  const adminQueues = role?.listedQueues ?? [];
  return {
    name,
    role: role?.name ?? '',
    session: caller.session ?? 0,
    node: cluster?.self,
    rights: rights.filter((right) => may(caller, right)),
    ...(adminQueues.length > 0 && { adminQueues }),
    dispatcher: { name: configuration.name ?? '', version, commit, uptimeMs: Math.round(core.now() - startedAt) },
  };
}

function listView<Row>(name: string, summary: string, list: List<Row>, right: Right = 'view'): View {
  return {
    right,
    summary,
    inputs: listInputs,
    columns: list.columns,
    show: async (_: AdminContext, fields, lists: Lists, live) => `{${await lists.page(name, list, fields, live)}}`,
  };
}

/** Defines a list view that merges the rows of all nodes in a cluster. */
function clusterListView<Row>(name: string, summary: string, list: List<Row>, right: Right = 'view'): View {
  return {
    ...listView(name, summary, list, right),
    part: (_, fields, lists, live) => lists.part(name, list, fields, live),
  };
}

async function statusOf(dispatcher: AdminContext): Promise<object> {
  const { core, registry, peers, addresses, version, commit } = dispatcher;
  const store = await dispatcher.queues.committer.health.status();
  const { accounts, limit, ...memory } = core.memory.usage();
  let subscribers = 0;
  let stale = 0;
  let withoutProvider = 0;
  for (const service of registry.allServices()) {
    subscribers += service.subscribers;
    stale += service.totals.streams.stale;
    withoutProvider += service.unserved.size;
  }
  return {
    version,
    ...(commit === undefined ? {} : { commit }),
    addresses,
    ...(dispatcher.httpAddress === undefined ? {} : { http: dispatcher.httpAddress }),
    ...(dispatcher.amqpAddresses.length === 0 ? {} : { amqp: dispatcher.amqpAddresses }),
    uptimeMs: Math.round(core.now() - dispatcher.startedAt),
    sessions: peers.size,
    subscribers,
    streams: registry.streamCount,
    stale,
    withoutProvider,
    timers: core.context.timers.size,
    lines: core.lines.size,
    filters: core.filters.size,
    strangers: dispatcher.host.strangers,
    queues: [...dispatcher.queues.all()].length,
    commits: dispatcher.queues.committer.commits,
    deadLetters: [...deadLetterQueues(dispatcher)].reduce((sum, { queue }) => sum + waitingDeadLetters(queue), 0),
    store: store && { ...store, damages: dispatcher.queues.damages.length },
    broker: dispatcher.broker?.totals?.(),
    memory: { ...(Number.isFinite(limit) && { limit }), ...memory, ...accounts },
    counters: { ...core.counters },
    failures: Object.fromEntries(core.failures.all().flatMap(({ name, total }) => (total > 0 ? [[name, total]] : []))),
    limited: { ...core.limits.reached },
    transport: dispatcher.transportCounters,
  };
}
