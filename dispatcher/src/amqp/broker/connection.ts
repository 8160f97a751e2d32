import { FairShare } from '../../queues/index.js';
import { BrokerChannelImpl } from './channel.js';
import type { AmqpDrain } from './drain.js';
import type { BrokerUser, QueueOwner } from './names.js';
import type { BrokerChannel, BrokerConnection, ChannelPort, ConnectionPort, ConnectionTerms } from './ports.js';
import type { Backpressure } from './publish/backpressure.js';
import { ConnectionFlow } from './publish/connection-flow.js';
import { AmqpQueue } from './queues/amqp-queue.js';
import type { QueueConsumer } from './queues/queue-consumer.js';
import type { VirtualHost } from './virtual-host.js';

/** The broker methods that a connection uses. */
export interface ConnectionHost {
  /** Returns the time in milliseconds since the Unix epoch. */
  date(): number;
  nextConnection(): number;
  readonly backpressure: Backpressure;
  closed(connection: BrokerConnectionImpl): void;
}

/** Broker-side state of an AMQP connection: its channels and exclusive queues. */
export class BrokerConnectionImpl implements BrokerConnection, QueueOwner {
  readonly user: BrokerUser;
  readonly id: number;
  /** Time at which the connection was opened, in milliseconds since the Unix epoch. */
  readonly since: number;
  readonly channels = new Set<BrokerChannelImpl>();
  /** Exclusive queues owned by this connection. */
  readonly owned = new Set<AmqpQueue>();
  /** Channels with buffered publishes that have not been passed to the queues yet. */
  readonly publishing = new Set<BrokerChannelImpl>();
  readonly flow: ConnectionFlow;
  isDraining = false;
  currentDrain: AmqpDrain | undefined = undefined;
  /** Gives the connection's consumers fair turns at writing to the socket. */
  readonly socketShare = new FairShare<QueueConsumer>(({ port }) => (port.ready ? Number.POSITIVE_INFINITY : 0));

  constructor(
    private readonly broker: ConnectionHost,
    readonly host: VirtualHost,
    readonly terms: ConnectionTerms,
    readonly port: ConnectionPort,
  ) {
    this.id = broker.nextConnection();
    this.flow = new ConnectionFlow(broker.backpressure, port);
    this.since = broker.date();
    this.user = { name: terms.user, connection: this, allows: terms.allows };
  }

  /** Connection name in RabbitMQ's format, `client address -> server address`. */
  get name(): string {
    const { peer, details } = this.terms;
    return details === undefined ? peer : `${peer} -> ${details.local}`;
  }

  get blockedReason(): string | undefined {
    return this.flow.blockedReason;
  }

  get congested(): boolean {
    return this.flow.congested;
  }

  unread(bytes: number): void {
    this.flow.unread(bytes);
  }

  checkUnread(): void {
    this.flow.checkUnread();
  }

  openChannel(port: ChannelPort): BrokerChannel {
    const channel = new BrokerChannelImpl(this, port);
    this.channels.add(channel);
    return channel;
  }

  /**
   * Passes buffered publishes to the queues. Must run before a topology change or a queue read, to preserve ordering.
   */
  flush(): void {
    for (const channel of this.publishing) channel.flush();
  }

  wake(): void {
    this.socketShare.resume();
  }

  drain(drain?: AmqpDrain): void {
    const wasWithheld = this.isDraining;
    this.isDraining = true;
    this.currentDrain = drain;
    if (drain === undefined) return;
    for (const { readers, consumers } of this.channels) {
      for (const { memberships } of readers) drain.awaitJobs(memberships);
      // The broker's own stop ends more queues than that of a forwarding node.
      if (wasWithheld) for (const consumer of consumers) consumer.wake();
    }
  }

  /** Returns the queues from which the connection has unacknowledged messages. */
  heldQueues(): AmqpQueue[] {
    const readers = [...this.channels].flatMap((channel) => channel.readers);
    return readers.filter(({ inFlightCount }) => inFlightCount > 0).map(({ queue }) => queue);
  }

  get hasUnacknowledged(): boolean {
    return this.heldQueues().length > 0;
  }

  async close(): Promise<void> {
    this.flush();
    const channels = [...this.channels];
    AmqpQueue.requeueTogether(
      channels.flatMap(({ sources }) => sources),
      () => {
        for (const channel of channels) channel.close();
      },
    );
    for (const queue of [...this.owned])
      this.host.removeQueue(queue, 'the queue was deleted with its connection (exclusive)');
    this.flow.close();
    this.broker.closed(this);
    await this.host.context.stored().catch(() => undefined);
  }
}
