import { createHash } from 'node:crypto';
import type { Broker } from '../broker/broker.js';
import type { BrokerChannelImpl } from '../broker/channel.js';
import type { BrokerConnectionImpl } from '../broker/connection.js';
import { plainPolicy } from '../broker/definitions/import.js';
import type { Policy } from '../broker/definitions/policies.js';
import { plainTable } from '../broker/format/plain-table.js';
import { tableText } from '../broker/format/table-text.js';
import type { AmqpQueue } from '../broker/queues/amqp-queue.js';
import type { QueueConsumer } from '../broker/queues/queue-consumer.js';
import type { Binding, Exchange } from '../broker/routing/exchange.js';
import type { VirtualHost } from '../broker/virtual-host.js';
import type { BrokerNodes } from './broker-nodes.js';

/** A resource in a management API response, with RabbitMQ's field names. */
export type ManagementRow = Readonly<Record<string, unknown>>;

const totals = (ready: number, unacknowledged: number) => ({
  messages: ready + unacknowledged,
  messages_ready: ready,
  messages_unacknowledged: unacknowledged,
});

export function vhostRow({ name, queues }: VirtualHost, { leader }: BrokerNodes): ManagementRow {
  let ready = 0;
  let unacknowledged = 0;
  for (const queue of queues.values()) {
    ready += queue.messageCount;
    unacknowledged += queue.inFlightCount;
  }
  return { name, tracing: false, ...totals(ready, unacknowledged), cluster_state: { [leader]: 'running' } };
}

export function exchangeRow(host: VirtualHost, exchange: Exchange): ManagementRow {
  const { name, type, durable, autoDelete, internal, args } = exchange;
  const policy = host.policies.policyFor('exchange', name)?.name;
  const flags = { durable, auto_delete: autoDelete, internal };
  return { name, vhost: host.name, type, ...flags, arguments: plainTable(args), ...(policy && { policy }) };
}

export function queueRow(queue: AmqpQueue, nodes: BrokerNodes): ManagementRow {
  const { name, host, durable, autoDelete, owner, args, consumerCount, messageCount, inFlightCount, levels } = queue;
  const bytes = levels.reduce((sum, level) => sum + level.queue.bytes, 0);
  const published = levels.reduce((sum, level) => sum + level.queue.counters.published, 0);
  return {
    name,
    vhost: host.name,
    ...{ durable, auto_delete: autoDelete, exclusive: owner !== undefined, arguments: plainTable(args.table) },
    ...{ type: args.type, node: nodes.leader, state: 'running', consumers: consumerCount },
    ...(args.type === 'quorum' && nodes),
    ...totals(messageCount, inFlightCount),
    message_bytes: bytes,
    message_stats: { publish: published },
    policy: host.policies.policyFor(args.type, name)?.name ?? null,
    operator_policy: host.policies.policyFor(args.type, name, true)?.name ?? null,
    effective_policy_definition: plainTable(args.policy),
  };
}

export function bindingRow(vhost: string, binding: Binding): ManagementRow {
  const { source, destination, routingKey, args } = binding;
  const ends = { source: source.name, vhost, destination: destination.name, destination_type: destination.kind };
  return { ...ends, routing_key: routingKey, arguments: plainTable(args), properties_key: keyOf(binding) };
}

/** Returns the row for a queue's implicit binding to the default exchange. */
export function defaultBindingRow({ name, host }: AmqpQueue): ManagementRow {
  const ends = { source: '', vhost: host.name, destination: name, destination_type: 'queue' };
  return { ...ends, routing_key: name, arguments: {}, properties_key: quoted(name) };
}

/** Returns the `properties_key` that distinguishes a binding from others with the same source and destination. */
export function keyOf({ routingKey, args }: Pick<Binding, 'routingKey' | 'args'>): string {
  if (args.size === 0) return routingKey === '' ? '~' : quoted(routingKey);
  return `${quoted(routingKey)}~${createHash('sha256').update(tableText(args)).digest('base64url').slice(0, 10)}`;
}

const quoted = (text: string): string =>
  encodeURIComponent(text.toWellFormed()).replace(
    /[!'()*~]/g,
    (char) => `%${char.charCodeAt(0).toString(16).toUpperCase()}`,
  );

export function policyRow(vhost: string, policy: Policy): ManagementRow {
  return { vhost, name: policy.name, ...plainPolicy(policy) };
}

const ends = (address: string): readonly [host: string, port: number] => {
  const [, host = '', port = '0'] = /^(.*):(\d*)$/.exec(address) ?? [];
  return [host, Number(port)];
};

export function connectionRow(connection: BrokerConnectionImpl, { leader }: BrokerNodes): ManagementRow {
  const { name, host, terms, channels, since, blockedReason } = connection;
  const { details, peer, user } = terms;
  const [peerHost, peerPort] = ends(peer);
  const [ownHost, ownPort] = ends(details?.local ?? '');
  return {
    ...{ name, user, vhost: host.name, node: leader, type: 'network', protocol: 'AMQP 0-9-1' },
    ...{ state: blockedReason === undefined ? 'running' : 'blocked', channels: channels.size, connected_at: since },
    ...{ peer_host: peerHost, peer_port: peerPort, host: ownHost, port: ownPort, ssl: details?.tls === true },
    ...{ auth_mechanism: details?.mechanism, channel_max: details?.channelMax, frame_max: details?.frameMax },
    timeout: details?.heartbeat,
    client_properties: details === undefined ? {} : plainTable(details.client),
  };
}

const connectionDetails = ({ name, terms }: BrokerConnectionImpl) => {
  const [host, port] = ends(terms.peer);
  return { name, peer_host: host, peer_port: port };
};

export function channelRow(
  { connection, port, consumers, prefetch, limit, unacked }: BrokerChannelImpl,
  { leader }: BrokerNodes,
): ManagementRow {
  const { number = 0, mode } = port;
  return {
    ...{ name: `${connection.name} (${number})`, number, user: connection.user.name, vhost: connection.host.name },
    ...{ node: leader, state: 'running', connection_details: connectionDetails(connection) },
    ...{ consumer_count: consumers.size, prefetch_count: prefetch, global_prefetch_count: limit },
    ...{ messages_unacknowledged: unacked, confirm: mode === 'confirms', transactional: mode === 'transactions' },
  };
}

export function consumerRow(channel: BrokerChannelImpl, consumer: QueueConsumer): ManagementRow {
  const { queue, tag, exclusive, terms } = consumer;
  const { connection, port } = channel;
  const { number = 0 } = port;
  return {
    ...{
      consumer_tag: tag,
      queue: { name: queue.name, vhost: queue.host.name },
      exclusive,
      active: queue.isActive(consumer),
    },
    ...{ ack_required: !terms.noAck, prefetch_count: terms.prefetch, arguments: {} },
    channel_details: { name: `${connection.name} (${number})`, number, connection_name: connection.name },
  };
}

/** Yields every consumer together with its channel. */
export function* consumersOf({ connections }: Broker): Generator<readonly [BrokerChannelImpl, QueueConsumer]> {
  for (const { channels } of connections) {
    for (const channel of channels) for (const consumer of channel.consumers) yield [channel, consumer];
  }
}
