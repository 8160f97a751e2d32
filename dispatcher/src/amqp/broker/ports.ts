import type { VirtualHostRight } from '../../access/role.js';
import type { Range } from '../../queues/index.js';
import type { AmqpError } from '../codec/reply.js';
import type { FieldTable } from '../codec/table.js';
import type { AmqpDrain } from './drain.js';

/*
 * Interfaces between AMQP connections and the broker. The broker never sees sockets or frames. A connection decodes
 * methods, calls these interfaces and encodes the results.
 *
 * Failures throw or reject with an AmqpError. After a channel-level (soft) error, the connection closes the channel and
 * calls `BrokerChannel.close`. A channel awaits each promise before handling its next method. Names are passed as
 * received. The broker strips CR and LF, and resolves an empty queue name to the last queue declared on the channel.
 */

// ---- Connections ----

/** The broker interface used by AMQP listeners. */
export interface BrokerPort {
  /** @throws AmqpError NOT_ALLOWED (530) if the virtual host does not exist or the user has no access to it. */
  connect(terms: ConnectionTerms, port: ConnectionPort): BrokerConnection;
}

export type { VirtualHostRight };

/** Checks a user's permission on a queue or exchange of one virtual host, and writes a denial to the audit log. */
export type PermissionCheck = (right: VirtualHostRight, name: string, kind: 'queue' | 'exchange') => boolean;

/** Connection details shown in the admin views and the management API. */
export interface ConnectionDetails {
  /** The client properties sent in `connection.start-ok`. */
  readonly client: FieldTable;
  /** Local address of the connection, as ADDRESS:PORT. */
  readonly local: string;
  readonly tls: boolean;
  readonly mechanism: string;
  readonly channelMax: number;
  readonly frameMax: number;
  /** Negotiated heartbeat timeout, in seconds. */
  readonly heartbeat: number;
}

export interface ConnectionTerms {
  readonly vhost: string;
  /** Authenticated name of the user. The `user_id` property of a published message must match this name. */
  readonly user: string;
  /** Address of the client, for display. */
  readonly peer: string;
  /**
   * Checks the user's permission on an exchange or queue in this virtual host. If undefined, the user has all
   * permissions.
   */
  readonly allows?: PermissionCheck | undefined;
  /** Called when the user publishes a message with another `user_id`. */
  readonly refusedUserId?: (userId: string) => void;
  readonly details?: ConnectionDetails;
}

/** Callbacks from the broker to a connection. Implementations must be synchronous and must not throw. */
export interface ConnectionPort {
  /** Called when backpressure ends and the connection may read its socket again. See `BrokerConnection.congested`. */
  resume(): void;
  /** Called when `blockedReason` becomes defined, to send `connection.blocked`. Calls alternate with `unblocked`. */
  blocked(reason: string): void;
  unblocked(): void;
  /** Closes the connection with an error, for example because its virtual host was deleted. */
  ended(error: AmqpError): void;
}

export interface BrokerConnection {
  /** Why the connection's publishes are blocked, or undefined if they are not. */
  readonly blockedReason: string | undefined;
  /**
   * Whether too many published bytes are waiting for the queues. If true, the connection must
   * stop reading its socket until `ConnectionPort.resume` is called. Check this property after each `flush`.
   */
  readonly congested: boolean;
  /** Reports how many bytes the connection has received but not yet handled. */
  unread(bytes: number): void;
  /** @throws AmqpError RESOURCE_ERROR if there is no memory for the reported bytes. */
  checkUnread(): void;
  openChannel(port: ChannelPort): BrokerChannel;
  /** Tells the broker that the socket is writable again, so that paused deliveries resume. */
  wake(): void;
  /**
   * Stops deliveries before a shutdown, except those that `drain` allows. Messages that are unacknowledged at the close
   * then count no failed attempt.
   */
  drain(drain?: AmqpDrain): void;
  readonly hasUnacknowledged: boolean;
  /**
   * Closes all channels and deletes the connection's exclusive queues. The connection sends `close-ok` afterwards.
   * Never rejects.
   */
  close(): Promise<void>;
}

// ---- Channels ----

/**
 * Callbacks from the broker to a channel. Implementations must be synchronous and must not throw. Messages are
 * identified by their publisher confirm delivery tags.
 */
export interface ChannelPort {
  /** Channel number, for display. */
  readonly number?: number;
  /** Publishing mode of the channel, for display. */
  readonly mode?: 'plain' | 'confirms' | 'transactions';
  /**
   * Confirms a range of published messages that were stored or were unroutable. Ranges may arrive in any order, but
   * never overlap.
   */
  confirmed(first: number, count: number): void;
  /** Reports rejected messages, for which the channel sends `basic.nack`. */
  refused(first: number, count: number): void;
  /**
   * Reports an unroutable mandatory message, for which the channel sends `basic.return`. Called before the message is
   * confirmed. `content` iterates over this one message and is valid only during the call.
   */
  returned(replyCode: number, text: string, content: StoredContent): void;
}

export interface BrokerChannel {
  // ---- Declarations ----
  declareExchange(exchange: ExchangeTerms): Promise<void>;
  /** Implements a passive `exchange.declare`. */
  checkExchange(name: string): void;
  deleteExchange(name: string, options: { readonly ifUnused: boolean }): Promise<void>;
  bindExchange(binding: BindingTerms): Promise<void>;
  unbindExchange(binding: BindingTerms): Promise<void>;
  declareQueue(queue: QueueTerms): Promise<QueueStatus>;
  /** Implements a passive `queue.declare`. */
  checkQueue(name: string): QueueStatus | Promise<QueueStatus>;
  /** Deletes a queue, and resolves with the number of messages deleted. */
  deleteQueue(name: string, options: { readonly ifUnused: boolean; readonly ifEmpty: boolean }): Promise<number>;
  bindQueue(binding: BindingTerms): Promise<void>;
  unbindQueue(binding: BindingTerms): Promise<void>;
  /** Purges a queue, and resolves with the number of ready messages deleted. */
  purgeQueue(name: string): Promise<number>;

  /**
   * Checks that the user may still read the queues of the channel's consumers, and write to the given targets.
   * @throws AmqpError ACCESS_REFUSED
   */
  checkPermissions(pending: readonly PublishTarget[]): void;
  /** Returns the queue of each consumer that needs the permission `read`. */
  consumedQueues(): string[];

  // ---- Publishing ----
  /**
   * Resolves an exchange and routing key to a publish target. The target can be cached until the user's permissions
   * change, and stays valid when exchanges or bindings change.
   * @throws AmqpError NOT_FOUND, ACCESS_REFUSED
   */
  target(exchange: string, routingKey: string): PublishTarget;
  /**
   * Publishes a message, handling `user_id`, `expiration`, `CC`, `BCC` and `reply_to`. The content is copied, so the
   * caller may reuse its buffer.
   * @throws AmqpError if the message is rejected. Earlier messages are not affected.
   */
  publish(target: PublishTarget, content: PublishedContent): void;
  /**
   * Validates and routes a message that is published in a transaction. The result remembers the destination queues, so
   * changes to exchanges or bindings before the commit do not affect the message.
   * @throws AmqpError if the message is rejected.
   */
  reserve(target: PublishTarget, content: PublishedContent): PublishTarget;
  /** Passes buffered publishes to the queues. Called after all frames from one socket read have been handled. */
  flush(): void;
  /**
   * Returns a promise that resolves when every flushed publish has been stored or rejected, and offered to consumers.
   * Returns undefined if no publish is pending.
   */
  publishesSettled(): Promise<void> | undefined;
  /**
   * Whether acknowledgements must wait for this channel's pending publishes. The order matters only if the channel
   * consumes from a destination queue that has a length limit or a TTL of 0.
   */
  readonly feedsItself: boolean;
  /** The bytes that the memory limit allows for one message, and for one transaction. */
  readonly maxMessage: number;
  readonly maxTransaction: number;
  /**
   * Announces that the channel is buffering a message or transaction of this size.
   * @throws AmqpError RESOURCE_ERROR if there is no memory for it.
   */
  expect(target: PublishTarget, bytes: number): void;
  /** Reports how many bytes the channel buffers for an incomplete message and an uncommitted transaction. */
  buffered(bytes: number): void;

  // ---- Consuming ----

  /** Runs a callback that requeues messages, and delays their redelivery until the callback has returned. */
  requeueTogether(work: () => void): void;
  /**
   * Implements `basic.qos`. The count applies to each new consumer, or to the whole channel if `global` is set. 0 means
   * unlimited.
   */
  setPrefetch(count: number, global: boolean): void;
  /**
   * Registers a consumer. Deliveries begin only after `BrokerConsumer.start` is called, so that `consume-ok` is sent
   * first.
   */
  consume(consumer: ConsumerTerms, port: ConsumerPort): Promise<BrokerConsumer>;
  /** Implements `basic.get`. Resolves with undefined if the queue is empty. */
  get(queue: string, options: { readonly noAck: boolean }): Promise<GotMessage | undefined>;
  /** Cancels all consumers, and requeues unacknowledged messages at their original positions. */
  close(): void;
}

export interface ExchangeTerms {
  readonly name: string;
  /** Exchange type: direct, fanout, topic or headers. */
  readonly type: string;
  readonly durable: boolean;
  readonly autoDelete: boolean;
  readonly internal: boolean;
  readonly arguments: FieldTable;
}

export interface QueueTerms {
  /** Queue name. If empty, the broker generates a name. */
  readonly name: string;
  readonly durable: boolean;
  readonly exclusive: boolean;
  readonly autoDelete: boolean;
  readonly arguments: FieldTable;
}

export interface QueueStatus {
  readonly name: string;
  /** Number of messages ready for delivery. */
  readonly messages: number;
  readonly consumers: number;
}

export interface BindingTerms {
  /** Name of the source exchange. */
  readonly source: string;
  /** Name of the destination queue, or of the destination exchange in `bindExchange` and `unbindExchange`. */
  readonly destination: string;
  readonly routingKey: string;
  readonly arguments: FieldTable;
}

/** An exchange and routing key, resolved once and reused for many messages. */
export interface PublishTarget {
  readonly exchange: string;
  readonly routingKey: string;
  /** In a transaction, whether one of the message's destination queues was deleted before the commit. */
  readonly hasLostQueue?: () => boolean;
}

/** A message received from a client. A channel may reuse one such object for all its messages. */
export interface PublishedContent {
  readonly bytes: Uint8Array;
  /** Offsets of the content header frame's payload: class, weight, body size, property flags and properties. */
  readonly headerStart: number;
  readonly headerEnd: number;
  /** Offsets of the complete body, without framing. */
  readonly bodyStart: number;
  readonly bodyEnd: number;
  readonly mandatory: boolean;
  /** Delivery tag for publisher confirms, counted from 1 per channel. 0 if the channel is not in confirm mode. */
  readonly number: number;
}

// ---- Deliveries ----

export interface ConsumerTerms {
  readonly queue: string;
  /** Consumer tag. The channel generates a tag if the client sent none, and rejects duplicates. */
  readonly tag: string;
  readonly noAck: boolean;
  readonly exclusive: boolean;
  readonly arguments: FieldTable;
}

/** Callbacks from the broker to a consumer. Implementations must be synchronous and must not throw. */
export interface ConsumerPort {
  /**
   * Whether the socket can accept more data. When this property becomes true, the connection calls
   * `BrokerConnection.wake`.
   */
  readonly ready: boolean;
  deliver(delivery: DeliveredMessages): void;
  /** Called when the queue is deleted, to send `basic.cancel`. Unacknowledged messages are deleted with the queue. */
  cancelled(): void;
}

export interface BrokerConsumer {
  /** Starts deliveries. Call this method after writing `consume-ok`. */
  start(): void;
  /** Stops deliveries. The channel can still acknowledge messages that were already delivered. */
  cancel(): Promise<void>;
}

/** Consecutive messages delivered from one queue. */
export interface DeliveredMessages {
  /**
   * The object that receives the acknowledgements for these messages. Sequence numbers are unique only among messages
   * with the same origin.
   */
  readonly origin: DeliveryOrigin;
  /**
   * Sequence number of the first message. The other messages of the delivery follow consecutively. Only a redelivery
   * can have a lower number than an earlier delivery from the same source.
   */
  readonly first: number;
  readonly count: number;
  readonly redelivered: boolean;
  /** Iterator over the messages, positioned before the first message. Valid only during the `deliver` call. */
  readonly content: StoredContent;
}

export interface DeliveryOrigin {
  /**
   * Acknowledges messages, given as ascending ranges of sequence numbers. The caller must pass only messages that are
   * delivered and unacknowledged.
   */
  ack(ranges: readonly Range[]): void;
  /**
   * Rejects messages. They return to their original queue positions if `requeue` is set, and are dead-lettered
   * otherwise.
   */
  nack(ranges: readonly Range[], requeue: boolean): void;
}

export interface GotMessage {
  readonly delivery: DeliveredMessages;
  /** Number of messages left in the queue. */
  readonly remaining: number;
}

/**
 * Iterator over stored messages, initially positioned before the first message. The numeric fields are offsets into
 * `bytes`, which must not be modified.
 */
export interface StoredContent {
  /**
   * Buffer that holds the current message. The next message may be in a different buffer if it has to be converted to
   * AMQP.
   */
  readonly bytes: Uint8Array;
  /** Offsets of the exchange name and routing key, encoded as consecutive short strings as in `basic.deliver`. */
  readonly routeStart: number;
  readonly routeEnd: number;
  /**
   * Offset of the property flags and properties, encoded as in the content header frame. The properties end at
   * `bodyStart`.
   */
  readonly propertiesStart: number;
  readonly bodyStart: number;
  readonly bodyEnd: number;
  /** Advances to the next message. Returns false if there are no more messages. */
  next(): boolean;
}
