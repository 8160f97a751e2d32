import { flag, integer, text } from '../../core/columns.js';
import { listOfBroker } from './list.js';

/** A row of the `connections` view, which lists the connections of AMQP clients. */
export interface AmqpConnectionRow {
  readonly id: number;
  readonly name: string;
  readonly vhost: string;
  readonly user: string;
  readonly client: string;
  readonly state: string;
  readonly channels: number;
  readonly consumers: number;
  readonly unacknowledged: number;
  readonly since: number;
}

export type ListedConnection = AmqpConnectionRow & { readonly instance: number };

export interface AmqpChannelRow {
  readonly connection: number;
  readonly number: number;
  readonly name: string;
  readonly vhost: string;
  readonly user: string;
  readonly mode: string;
  readonly consumers: number;
  readonly prefetch: number;
  readonly channelPrefetch: number;
  readonly unacknowledged: number;
}

export interface AmqpConsumerRow {
  readonly vhost: string;
  readonly queue: string;
  readonly tag: string;
  readonly connection: number;
  readonly channel: number;
  readonly noAck: boolean;
  readonly exclusive: boolean;
  readonly active: boolean;
  readonly prefetch: number;
  readonly priority: number;
  readonly unacknowledged: number;
}

export const connections = listOfBroker<ListedConnection>(
  {
    id: integer('Connection ID, as used by the closeConnection action.', ({ id }) => id),
    instance: integer(
      'Changes when the broker starts, and with it the numbering of connections.',
      (row) => row.instance,
    ),
    name: text('Client address and server address of the connection.', ({ name }) => name),
    vhost: text('Virtual host of the connection.', ({ vhost }) => vhost),
    user: text('Login name of the client.', ({ user }) => user),
    client: text('Product name and version reported by the client.', ({ client }) => client),
    state: text('Connection state: running, or blocked while the disk is full.', ({ state }) => state),
    channels: integer('Number of open channels on the connection.', ({ channels }) => channels),
    consumers: integer('Number of consumers on the connection.', ({ consumers }) => consumers),
    unacknowledged: integer(
      "Number of unacknowledged messages delivered to the connection's consumers.",
      (row) => row.unacknowledged,
    ),
    since: integer(
      'Time at which the connection was opened, in milliseconds since the Unix epoch.',
      ({ since }) => since,
    ),
  },
  function* (broker, { core }) {
    const instance = core.instances.of(broker);
    for (const row of broker.connections()) yield { ...row, instance };
  },
);

export const channels = listOfBroker<AmqpChannelRow>(
  {
    connection: integer('ID of the connection that owns the channel.', ({ connection }) => connection),
    number: integer('Channel number within the connection.', ({ number }) => number),
    name: text('Connection name followed by the channel number.', ({ name }) => name),
    vhost: text('Virtual host of the channel.', ({ vhost }) => vhost),
    user: text('Login name of the client.', ({ user }) => user),
    mode: text('Publishing mode of the channel: plain, confirms or transactions.', ({ mode }) => mode),
    consumers: integer('Number of consumers on the channel.', ({ consumers }) => consumers),
    prefetch: integer(
      'Maximum number of unacknowledged messages for each new consumer. 0 means unlimited.',
      ({ prefetch }) => prefetch,
    ),
    channelPrefetch: integer(
      'Maximum number of unacknowledged messages across all consumers of the channel. 0 means unlimited.',
      (row) => row.channelPrefetch,
    ),
    unacknowledged: integer(
      "Number of unacknowledged messages delivered to the channel's consumers.",
      (row) => row.unacknowledged,
    ),
  },
  (broker) => broker.channels(),
);

export const consumers = listOfBroker<AmqpConsumerRow>(
  {
    vhost: text("Virtual host of the consumer's queue.", ({ vhost }) => vhost),
    queue: text('Name of the queue that the consumer reads from.', ({ queue }) => queue),
    tag: text('Consumer tag, which identifies the consumer within its channel.', ({ tag }) => tag),
    connection: integer("ID of the consumer's connection.", ({ connection }) => connection),
    channel: integer("Number of the consumer's channel.", ({ channel }) => channel),
    noAck: flag('Whether the consumer uses automatic acknowledgement (no-ack).', ({ noAck }) => noAck),
    exclusive: flag('Whether the consumer has exclusive access to the queue.', ({ exclusive }) => exclusive),
    active: flag(
      'Whether the consumer receives messages. False for a standby consumer with x-single-active-consumer.',
      ({ active }) => active,
    ),
    prefetch: integer(
      'Maximum number of unacknowledged messages for the consumer. 0 means unlimited.',
      ({ prefetch }) => prefetch,
    ),
    priority: integer(
      'Consumer priority. Consumers with a higher priority receive messages first.',
      ({ priority }) => priority,
    ),
    unacknowledged: integer(
      'Number of unacknowledged messages delivered to the consumer.',
      (row) => row.unacknowledged,
    ),
  },
  (broker) => broker.consumers(),
);
