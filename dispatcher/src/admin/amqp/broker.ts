import type { Actor, VirtualHostRight } from '../../access/role.js';
import type { RedriveDestination, RedriveRoute } from '../../queues/index.js';
import type { AmqpChannelRow, AmqpConnectionRow, AmqpConsumerRow } from './clients.js';

/** A row of the `vhosts` view. */
export interface VhostRow {
  readonly name: string;
  readonly connections: number;
  readonly exchanges: number;
  readonly queues: number;
  readonly bindings: number;
}

export interface ExchangeRow {
  readonly vhost: string;
  readonly name: string;
  readonly type: string;
  readonly durable: boolean;
  readonly autoDelete: boolean;
  readonly internal: boolean;
  readonly bindings: number;
  readonly arguments: object;
}

export interface BindingRow {
  readonly vhost: string;
  readonly source: string;
  readonly destination: string;
  /** Kind of destination: queue or exchange. */
  readonly to: string;
  readonly key: string;
  readonly durable: boolean;
  readonly arguments: object;
}

export interface PolicyRow {
  readonly vhost: string;
  readonly name: string;
  readonly pattern: string;
  /** Kind of object that the policy applies to: all, queues, classic_queues, quorum_queues or exchanges. */
  readonly applyTo: string;
  readonly priority: number;
  readonly byOperator: boolean;
  readonly definition: object;
}

export interface QueueTermsRow {
  readonly vhost: string;
  readonly name: string;
  readonly durable: boolean;
  readonly autoDelete: boolean;
  readonly arguments: object;
}

export interface PublishedMessage {
  readonly vhost: string;
  readonly exchange: string;
  readonly key: string;
  readonly headers: object;
  readonly body: string;
}

/** Totals of the AMQP broker's clients. */
export interface BrokerTotals {
  readonly connections: number;
  /** Connections that may not publish because the store or the memory is full. */
  readonly blocked: number;
  readonly channels: number;
  readonly consumers: number;
  /** Connections opened since startup. */
  readonly opened: number;
}

/** A size limit of a queue, and how much of it is used. */
export interface QueueLimit {
  /** Name of the queue option or AMQP argument. */
  readonly option: string;
  readonly unit: 'messages' | 'bytes';
  readonly used: number;
  readonly max: number;
  /** Whether the queue drops its oldest messages at the limit. Otherwise it rejects new ones. */
  readonly drops: boolean;
}

/** The admin interface of the AMQP broker. Failures are thrown as `TrunklineError`. */
export interface OperatedBroker {
  /** Returns the same broker, restricted to the `amqp` permissions of an operator's role. */
  actingAs?(actor: Actor): OperatedBroker;
  /**
   * Checks a permission on the queue with a service code, if an AMQP client has declared that queue.
   * @throws TrunklineError FORBIDDEN
   */
  checkQueue?(code: number, right: VirtualHostRight): void;
  vhosts(): Iterable<VhostRow>;
  exchanges(): Iterable<ExchangeRow>;
  bindings(): Iterable<BindingRow>;
  policies(): Iterable<PolicyRow>;
  connections(): Iterable<AmqpConnectionRow>;
  channels(): Iterable<AmqpChannelRow>;
  consumers(): Iterable<AmqpConsumerRow>;
  /** Returns the route of an AMQP dead letter in the queue with the given code, or the reason why it has none. */
  redriveRoute?(code: number, bytes: Uint8Array, at: number, keepXDeath?: boolean): RedriveRoute | string;
  /** Returns the AMQP queue with the given code as the destination of a redrive. Checks no permission. */
  redriveDestination?(code: number): RedriveDestination | undefined;
  /** Returns the service codes that may hold an AMQP queue's dead letters. Empty if it receives dead letters itself. */
  redriveSources?(code: number): readonly number[];
  /** Returns the service codes of the higher priorities of the AMQP queue whose name resolves to the given code. */
  priorityCodes?(code: number): readonly number[];
  /** Returns the length limits of the AMQP queue whose name resolves to the given code. They span all priorities. */
  queueLimits?(code: number): QueueLimit[];
  totals?(): BrokerTotals;
  /** Returns the service codes of the AMQP dead letter queues. */
  deadLetterCodes?(): Iterable<number>;
  closeConnection(id: number, reason: string): boolean;
  declareVhost(name: string): Promise<void>;
  deleteVhost(name: string): Promise<boolean>;
  declareExchange(exchange: Omit<ExchangeRow, 'bindings'>): Promise<void>;
  deleteExchange(vhost: string, name: string): Promise<boolean>;
  /** Declares a queue and returns its name, which is generated if the given name is empty. */
  declareQueue(queue: QueueTermsRow): Promise<string>;
  deleteQueue(vhost: string, name: string): Promise<boolean>;
  bind(binding: Omit<BindingRow, 'durable'>): Promise<void>;
  unbind(binding: Omit<BindingRow, 'durable'>): Promise<boolean>;
  setPolicy(policy: PolicyRow): Promise<void>;
  deletePolicy(vhost: string, name: string, byOperator: boolean): Promise<boolean>;
  /** Returns the names of the queues that a message would be routed to. */
  route(vhost: string, exchange: string, key: string, headers: object): readonly string[];
  /** Publishes a message, and returns the names of the queues that stored it. */
  publish(message: PublishedMessage): Promise<readonly string[]>;
  /**
   * Exports the definitions as JSON.
   * @param vhost Restricts the export to one virtual host.
   */
  definitions(vhost?: string): Promise<string>;
  /**
   * Imports RabbitMQ definitions.
   * @param definitions An object or JSON text.
   */
  takeDefinitions(definitions: unknown, vhost: string): Promise<object>;
}
