import type { AmqpChannelRow, AmqpConnectionRow, AmqpConsumerRow } from '../../admin/amqp/clients.js';
import type { Broker } from './broker.js';
import type { BrokerConnectionImpl } from './connection.js';

/** Yields one admin view row per AMQP connection. */
export function* connectionRows({ connections }: Broker): Generator<AmqpConnectionRow> {
  for (const connection of connections) {
    const { id, name, host, user, channels, since, blockedReason } = connection;
    let consumers = 0;
    let unacknowledged = 0;
    for (const channel of channels) {
      consumers += channel.consumers.size;
      unacknowledged += channel.unacked;
    }
    const state = blockedReason === undefined ? 'running' : 'blocked';
    const ends = { id, name, vhost: host.name, user: user.name, client: clientOf(connection) };
    yield { ...ends, state, channels: channels.size, consumers, unacknowledged, since };
  }
}

/** Returns the product name and version that the client reported, if any. */
function clientOf({ terms }: BrokerConnectionImpl): string {
  const reported = ['product', 'version'].map((name) => terms.details?.client.get(name)?.value);
  return reported.filter((text) => typeof text === 'string').join(' ');
}

export function* channelRows({ connections }: Broker): Generator<AmqpChannelRow> {
  for (const { id, name, host, user, channels } of connections) {
    for (const { port, consumers, prefetch, limit, unacked } of channels) {
      const { number = 0, mode = 'plain' } = port;
      const owner = { connection: id, number, name: `${name} (${number})`, vhost: host.name, user: user.name };
      const counts = { consumers: consumers.size, prefetch, channelPrefetch: limit, unacknowledged: unacked };
      yield { ...owner, mode, ...counts };
    }
  }
}

export function* consumerRows({ connections }: Broker): Generator<AmqpConsumerRow> {
  for (const { id, host, channels } of connections) {
    for (const { port, consumers } of channels) {
      for (const consumer of consumers) {
        const { queue, tag, exclusive, terms, inFlightCount } = consumer;
        const place = { vhost: host.name, queue: queue.name, tag, connection: id, channel: port.number ?? 0 };
        const { noAck, prefetch, priority } = terms;
        const flags = { noAck, exclusive, active: queue.isActive(consumer) };
        yield { ...place, ...flags, prefetch, priority, unacknowledged: inFlightCount };
      }
    }
  }
}
