import { dispatcherVersion } from '../../version.js';
import type { Broker } from '../broker/broker.js';
import { exchangeTypes } from '../broker/routing/exchange.js';
import { MODEL } from '../connection/handshake.js';
import {
  HealthCheckError,
  type ManagementOperation,
  type ManagementRequest,
  NotFoundError,
  type RouteOperations,
} from './operation.js';
import { list, mapped, refused } from './route-helpers.js';
import { channelRow, connectionRow, consumerRow, consumersOf, type ManagementRow, vhostRow } from './rows.js';

const parameters = refused('runtime parameters and virtual host limits are not supported');
const ok: ManagementOperation = { right: 'view', isHealthCheck: true, run: () => ({ status: 'ok' }) };

function overview({ broker, subject, nodes }: ManagementRequest): object {
  const totals = { messages: 0, messages_ready: 0, messages_unacknowledged: 0 };
  const counts = { connections: broker.connections.size, channels: 0, consumers: 0, exchanges: 0, queues: 0 };
  for (const host of broker.vhosts.values()) {
    const row = vhostRow(host, nodes) as unknown as typeof totals;
    for (const name of Object.keys(totals) as (keyof typeof totals)[]) totals[name] += row[name];
    counts.exchanges += host.exchanges.size;
    counts.queues += host.queues.size;
  }
  for (const { channels } of broker.connections) counts.channels += channels.size;
  for (const _ of consumersOf(broker)) counts.consumers++;
  return {
    ...{ management_version: MODEL.version, rabbitmq_version: MODEL.version, rates_mode: 'none' },
    ...{ product_name: 'Trunkline', product_version: dispatcherVersion, cluster_name: 'trunkline', node: nodes.leader },
    ...{ object_totals: counts, queue_totals: totals, message_stats: {}, listeners: [], contexts: [] },
    exchange_types: exchangeTypes.map((name) => ({ name, enabled: true })),
    uptime: Math.round(subject.core.now() - subject.startedAt),
  };
}

function nodeRow({ subject, nodes }: ManagementRequest, diskAlarm: boolean): ManagementRow {
  const { used, limit, alarm } = subject.core.memory.usage();
  return {
    ...{ name: nodes.leader, type: 'disc', running: true, os_pid: String(process.pid), partitions: [] },
    ...{ mem_used: used, mem_alarm: alarm, ...(Number.isFinite(limit) && { mem_limit: limit }) },
    uptime: Math.round(subject.core.now() - subject.startedAt),
    disk_free_alarm: diskAlarm,
  };
}

async function hasDiskAlarm({ backpressure, queues }: Broker): Promise<boolean> {
  const { state = 'ok' } = (await queues.committer.health.status()) ?? {};
  return state !== 'ok' || backpressure.storeFailure !== undefined;
}

const nodeList: ManagementOperation = {
  ...list(() => []),
  async run(request) {
    const row = nodeRow(request, await hasDiskAlarm(request.broker));
    const { leader, members, online } = request.nodes;
    const rows = members.map((name) =>
      name === leader ? row : { name, type: 'disc', running: online.includes(name) },
    );
    return list(() => rows).run(request);
  },
};

/** Returns the resources for which an alarm is in effect. */
async function alarmsOf({ broker, subject }: ManagementRequest): Promise<string[]> {
  const disk = await hasDiskAlarm(broker);
  return [...(subject.core.memory.alarm ? ['memory'] : []), ...(disk ? ['disk'] : [])];
}

/** RabbitMQ's older health check, which many load balancers and probes still use. */
const nodeCheck: ManagementOperation = {
  right: 'view',
  isHealthCheck: true,
  async run(request) {
    const { leader, members, online } = request.nodes;
    const [node = leader] = request.names;
    if (!members.includes(node)) throw new NotFoundError();
    if (!online.includes(node)) throw new HealthCheckError({ status: 'failed', reason: 'nodedown' });
    const alarms = node === leader ? await alarmsOf(request) : [];
    if (alarms.length === 0) return { status: 'ok' };
    throw new HealthCheckError({ status: 'failed', reason: `resource alarm(s) in effect:[${alarms.join(',')}]` });
  },
};

/**
 * Creates a health check that fails while publishers are blocked. `scope` completes RabbitMQ's wording of the reason.
 */
const alarmCheck = (scope: string): ManagementOperation => ({
  right: 'view',
  isHealthCheck: true,
  async run(request) {
    const resources = await alarmsOf(request);
    if (resources.length === 0) return { status: 'ok' };
    const alarms = resources.map((resource) => ({ node: request.nodes.leader, resource }));
    throw new HealthCheckError({ status: 'failed', reason: `There are alarms in effect ${scope}`, alarms });
  },
});

/** Reports the RabbitMQ features that clients check for at startup. Streams are not implemented. */
function featureFlagRows({ broker }: ManagementRequest): ManagementRow[] {
  const flags = [
    ['quorum_queue', 'Queues of type quorum', broker.quorumRefusal === undefined],
    ['implicit_default_bindings', 'Implicit bindings to the default exchange', true],
    ['stream_queue', 'Queues of type stream', false],
  ] as const;
  return flags.map(([name, desc, isEnabled]) => ({
    ...{ name, desc, doc_url: '', stability: 'stable', provided_by: 'trunkline' },
    state: isEnabled ? 'enabled' : 'disabled',
  }));
}

function findConnection({ connections }: Broker, name: string) {
  for (const connection of connections) if (connection.name === name) return connection;
  throw new NotFoundError();
}

/** Management API routes for the broker as a whole and its client connections. */
export const serverRoutes: Readonly<Record<string, RouteOperations>> = {
  overview: { GET: { right: 'view', run: overview } },
  'cluster-name': { GET: { right: 'view', run: () => ({ name: 'trunkline' }) } },
  nodes: { GET: nodeList },
  whoami: { GET: { right: 'view', run: ({ user }) => ({ name: user.name, tags: ['administrator'] }) } },
  'feature-flags': { GET: list(featureFlagRows) },
  'aliveness-test/*': { GET: ok },
  'health/checks/alarms': { GET: alarmCheck('in the cluster') },
  'health/checks/local-alarms': { GET: alarmCheck('on the node') },
  'healthchecks/node': { GET: nodeCheck },
  'healthchecks/node/*': { GET: nodeCheck },
  'vhost-limits': { GET: list(() => []) },
  'vhost-limits/*/*': { PUT: parameters, DELETE: parameters },
  parameters: { GET: list(() => []) },
  'parameters/*/*/*': { PUT: parameters, DELETE: parameters },
  connections: { GET: list(({ broker, nodes }) => mapped(broker.connections, (each) => connectionRow(each, nodes))) },
  'connections/*': {
    GET: { right: 'view', run: ({ broker, names, nodes }) => connectionRow(findConnection(broker, names[0]!), nodes) },
    DELETE: {
      right: 'kick',
      run: ({ broker, operator, names, reason }) => {
        operator.closeConnection(findConnection(broker, names[0]!).id, reason ?? 'Closed via management plugin');
        return 204;
      },
    },
  },
  channels: {
    GET: list(function* ({ broker, nodes }) {
      for (const { channels } of broker.connections) yield* mapped(channels, (each) => channelRow(each, nodes));
    }),
  },
  consumers: {
    GET: list(({ broker }) => mapped(consumersOf(broker), ([channel, each]) => consumerRow(channel, each))),
  },
  'consumers/*': {
    GET: list(function* ({ broker, names }) {
      for (const [channel, each] of consumersOf(broker)) {
        if (each.queue.host.name === names[0]) yield consumerRow(channel, each);
      }
    }),
  },
  definitions: {
    GET: { right: 'view', run: ({ operator }) => operator.definitions() },
    POST: { right: 'queues', run: (request) => takeDefinitions(request, '/') },
  },
  'definitions/*': {
    GET: { right: 'view', run: ({ operator, names }) => operator.definitions(names[0]) },
    POST: { right: 'queues', run: (request) => takeDefinitions(request, request.names[0]!) },
  },
};

/**
 * Imports definitions. Skipped definitions are logged as well as returned, because most tools do not display the
 * response.
 */
async function takeDefinitions({ operator, subject, body }: ManagementRequest, vhost: string): Promise<object> {
  const report = await operator.takeDefinitions(body, vhost);
  for (const text of report.left)
    subject.core.log.warn({ failure: 'definition', definition: text }, 'definition skipped during import');
  return report;
}
