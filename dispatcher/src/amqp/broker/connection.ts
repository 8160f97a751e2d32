import { MIB, type PublishRefusal } from '../../queues/index.js';
import { BrokerChannelImpl } from './channel.js';
import type { BrokerUser, QueueOwner } from './names.js';
import type { BrokerChannel, BrokerConnection, ChannelPort, ConnectionPort, ConnectionTerms } from './ports.js';
import type { AmqpQueue } from './queues/amqp-queue.js';
import type { QueueConsumer } from './queues/queue-consumer.js';
import type { VirtualHost } from './virtual-host.js';

/** A connection is read no further while the queues have yet to take so much of what it published. */
const MAX_UNCONFIRMED = 8 * MIB;

/** What a connection needs of the broker. */
export interface ConnectionHost {
  /** Milliseconds since 1970. */
  date(): number;
  nextConnection(): number;
  readonly blockedReason: string | undefined;
  storeRefused(reason: PublishRefusal): void;
  closed(connection: BrokerConnectionImpl): void;
}

/** One client: its channels, and the queues that are for it alone. */
export class BrokerConnectionImpl implements BrokerConnection, QueueOwner {
  readonly user: BrokerUser;
  readonly id: number;
  /** Milliseconds since 1970. */
  readonly since: number;
  readonly channels = new Set<BrokerChannelImpl>();
  /** Exclusive queues. */
  readonly owned = new Set<AmqpQueue>();
  /** Channels with messages that no queue has yet. */
  readonly publishing = new Set<BrokerChannelImpl>();
  /** Consumers that wait until the socket takes more. */
  readonly waiting = new Set<QueueConsumer>();
  private unconfirmedBytes = 0;
  private paused = false;

  constructor(
    private readonly broker: ConnectionHost,
    readonly host: VirtualHost,
    readonly terms: ConnectionTerms,
    readonly port: ConnectionPort,
  ) {
    this.id = broker.nextConnection();
    this.since = broker.date();
    this.user = { name: terms.user, connection: this, allows: terms.allows };
  }

  /** As RabbitMQ calls it. */
  get name(): string {
    const { peer, details } = this.terms;
    return details === undefined ? peer : `${peer} -> ${details.local}`;
  }

  get blockedReason(): string | undefined {
    return this.broker.blockedReason;
  }

  get congested(): boolean {
    this.paused = this.unconfirmedBytes > MAX_UNCONFIRMED || this.blockedReason !== undefined;
    return this.paused;
  }

  openChannel(port: ChannelPort): BrokerChannel {
    const channel = new BrokerChannelImpl(this, port);
    this.channels.add(channel);
    return channel;
  }

  storeRefused(reason: PublishRefusal): void {
    this.broker.storeRefused(reason);
  }

  unconfirmed(change: number): void {
    this.unconfirmedBytes += change;
    if (this.paused && change < 0) this.resume();
  }

  /** Goes on with a connection that was paused, if nothing is in its way any more. */
  resume(): void {
    if (!this.paused || this.unconfirmedBytes > MAX_UNCONFIRMED / 2 || this.blockedReason !== undefined) return;
    this.paused = false;
    this.port.resume();
  }

  /** Hands on what was published, before names change or somebody looks into a queue. */
  flush(): void {
    for (const channel of this.publishing) channel.flush();
  }

  wake(): void {
    const waiting = [...this.waiting];
    this.waiting.clear();
    for (const consumer of waiting) consumer.wake();
  }

  async close(): Promise<void> {
    for (const channel of [...this.channels]) channel.close();
    for (const queue of [...this.owned]) this.host.removeQueue(queue);
    this.broker.closed(this);
    await this.host.context.stored().catch(() => undefined);
  }
}
