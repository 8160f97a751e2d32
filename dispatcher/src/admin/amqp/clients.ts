import { flag, integer, text } from '../query/column.js';
import { listOfBroker } from './list.js';

/** Clients of AMQP, as the broker knows them. */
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

export const connections = listOfBroker<AmqpConnectionRow>(
  {
    id: integer('Its number, for closeConnection.', ({ id }) => id),
    name: text('Both of its ends.', ({ name }) => name),
    vhost: text('Virtual host.', ({ vhost }) => vhost),
    user: text('Login.', ({ user }) => user),
    client: text('What the client calls itself.', ({ client }) => client),
    state: text('running, or blocked while the disk is full.', ({ state }) => state),
    channels: integer('Channels.', ({ channels }) => channels),
    consumers: integer('Consumers.', ({ consumers }) => consumers),
    unacknowledged: integer('Messages that its consumers have and did not acknowledge.', (row) => row.unacknowledged),
    since: integer('When it came, ms since 1970.', ({ since }) => since),
  },
  (broker) => broker.connections(),
);

export const channels = listOfBroker<AmqpChannelRow>(
  {
    connection: integer('Number of the connection.', ({ connection }) => connection),
    number: integer('Its number in the connection.', ({ number }) => number),
    name: text('Both ends of the connection, and the number.', ({ name }) => name),
    vhost: text('Virtual host.', ({ vhost }) => vhost),
    user: text('Login.', ({ user }) => user),
    mode: text('plain, confirms or transactions.', ({ mode }) => mode),
    consumers: integer('Consumers.', ({ consumers }) => consumers),
    prefetch: integer('Messages that each new consumer may have; 0: no limit.', ({ prefetch }) => prefetch),
    channelPrefetch: integer(
      'Messages that all consumers together may have; 0: no limit.',
      (row) => row.channelPrefetch,
    ),
    unacknowledged: integer('Messages that its consumers have and did not acknowledge.', (row) => row.unacknowledged),
  },
  (broker) => broker.channels(),
);

export const consumers = listOfBroker<AmqpConsumerRow>(
  {
    vhost: text('Virtual host.', ({ vhost }) => vhost),
    queue: text('Queue.', ({ queue }) => queue),
    tag: text('Its name in the channel.', ({ tag }) => tag),
    connection: integer('Number of the connection.', ({ connection }) => connection),
    channel: integer('Number of the channel.', ({ channel }) => channel),
    noAck: flag('Whether it acknowledges nothing.', ({ noAck }) => noAck),
    exclusive: flag('Whether it is the only one.', ({ exclusive }) => exclusive),
    active: flag('Whether it gets messages.', ({ active }) => active),
    prefetch: integer('Messages that it may have; 0: no limit.', ({ prefetch }) => prefetch),
    priority: integer('Those with a higher one come first.', ({ priority }) => priority),
    unacknowledged: integer('Messages that it has and did not acknowledge.', (row) => row.unacknowledged),
  },
  (broker) => broker.consumers(),
);
