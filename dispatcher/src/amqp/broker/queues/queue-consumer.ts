import { OFFSET, readU53 } from '@trunkline/proto/internal';
import type { Contender, DeliveryTerms, FairShare, Member, MemberPort, Range } from '../../../queues/index.js';
import type { AmqpDrain } from '../drain.js';
import { StoredMessages } from '../format/stored-content.js';
import type { BrokerConsumer, ConsumerPort, DeliveryOrigin } from '../ports.js';
import type { AmqpQueue } from './amqp-queue.js';
import type { PriorityLevel } from './priority-level.js';

/**
 * Maximum number of unacknowledged messages if the client sets no prefetch limit. The cap bounds the memory used to
 * track out-of-order acknowledgements.
 * @limit Unacknowledged messages per consumer without prefetch | {count} | Deliveries pause.
 */
export const UNLIMITED = 65_535;
const MAX_SIZE = 2 ** 31;

/** The channel that a consumer belongs to, which enforces the channel-wide prefetch limit. */
export interface PrefetchLimiter {
  /** Number of additional unacknowledged messages that the channel's prefetch limit allows. */
  readonly capacity: number;
  /** Whether the channel's connection is about to be closed by a shutdown. */
  readonly isDraining: boolean;
  /** Decides what a draining channel still receives. Without it, the channel receives only replies. */
  readonly drain: AmqpDrain | undefined;
  /** Whether the queue keeps the messages that the channel rejects for a delivery after the shutdown. */
  interrupts(queue: AmqpQueue): boolean;
  /** Divides the channel's prefetch limit among its consumers. */
  readonly prefetchShare: FairShare<QueueConsumer>;
  /** Gives the connection's consumers fair turns at writing to the socket. */
  readonly socketShare: FairShare<QueueConsumer>;
  /** Adjusts the channel's count of unacknowledged messages. */
  unacknowledged(change: number): void;
  ended(consumer: QueueConsumer): void;
}

export interface QueueConsumerTerms {
  readonly tag: string;
  readonly noAck: boolean;
  readonly exclusive: boolean;
  /** Maximum number of unacknowledged messages for the consumer. 0 means unlimited. */
  readonly prefetch: number;
  readonly priority: number;
}

/**
 * An AMQP consumer of a queue. Each message priority has its own consumer group, and the consumer joins all of them.
 */
export class QueueConsumer implements BrokerConsumer, Contender {
  readonly tag: string;
  readonly exclusive: boolean;
  private readonly members: LevelMember[] = [];
  private started = false;
  private stopped = false;

  constructor(
    readonly queue: AmqpQueue,
    readonly channel: PrefetchLimiter,
    readonly terms: QueueConsumerTerms,
    readonly port: ConsumerPort,
  ) {
    this.tag = terms.tag;
    this.exclusive = terms.exclusive;
  }

  /** Subscribes the consumer to the queue's messages of one priority. */
  join(level: PriorityLevel): void {
    const member = new LevelMember(this, level);
    this.members.push(member);
    if (this.started) member.start();
  }

  start(): void {
    this.started = true;
    for (const member of this.members) member.start();
  }

  get source(): object {
    return this.queue;
  }

  /** Returns the number of messages that the consumer can currently accept from a priority level. */
  capacityFor(level: PriorityLevel): number {
    const { channel, queue, terms } = this;
    if (!this.isReceiving || queue.isRequeuing || (this.members.length > 1 && queue.isOutranked(level))) return 0;
    let room = this.freePrefetch;
    // A reply queue ends with its connection, so it delivers until the close.
    if (channel.isDraining && !(terms.noAck && queue.owner !== undefined))
      room = Math.min(room, channel.drain?.allowance(queue, terms.noAck) ?? 0);
    if (room > 0) room = Math.min(room, channel.socketShare.roomFor(this));
    if (room === 0) return 0;
    const shared = channel.prefetchShare.roomFor(this);
    // As in RabbitMQ, a no-ack consumer uses none of the channel-wide prefetch, but waits while that limit is reached.
    return terms.noAck && shared > 0 ? room : Math.min(room, shared);
  }

  get isCancelled(): boolean {
    return this.stopped;
  }

  get isReceiving(): boolean {
    return this.started && !this.stopped && this.queue.isActive(this);
  }

  /** Number of further messages that the consumer's own prefetch limit allows, over all priority levels. */
  get freePrefetch(): number {
    const { prefetch, noAck } = this.terms;
    return noAck || prefetch === 0 ? UNLIMITED : Math.max(0, prefetch - this.inFlightCount);
  }

  /** Counts a delivery towards the limits that the consumer shares with others. */
  delivered(count: number): void {
    const { channel } = this;
    channel.socketShare.delivered(count);
    if (this.terms.noAck) return;
    channel.prefetchShare.delivered(count);
    channel.drain?.delivered(this.queue, count);
    channel.unacknowledged(count);
  }

  get memberships(): Member[] {
    return this.members.map(({ member }) => member);
  }

  get inFlightCount(): number {
    let count = 0;
    for (const { size } of this.members) count += size;
    return count;
  }

  wake(): void {
    for (const member of this.members) member.wake();
  }

  /** Records acknowledgements, which free prefetch capacity for all priority levels. */
  acknowledged(count: number): void {
    this.channel.unacknowledged(-count);
    if (this.members.length > 1) this.wake();
  }

  async cancel(): Promise<void> {
    this.retire();
    await this.queue.host.context.stored();
  }

  /** Stops deliveries to the consumer. Messages already delivered can still be acknowledged. */
  private retire(): void {
    if (this.stopped) return;
    this.stopped = true;
    for (const member of [...this.members]) member.retire();
    this.queue.remove(this);
  }

  /**
   * Called when a cancelled consumer has settled all its messages of one priority. After the last priority, the
   * consumer is removed from its channel.
   */
  released(member: LevelMember): void {
    this.members.splice(this.members.indexOf(member), 1);
    if (this.members.length === 0) this.channel.ended(this);
  }

  /** Called when the channel closes. Requeues unacknowledged messages at their original positions. */
  leave(): void {
    for (const member of this.members.splice(0)) member.leave();
    this.channel.ended(this);
    this.retire();
  }

  /** Called when the queue is deleted. */
  ended(): void {
    if (this.stopped) return;
    this.stopped = true;
    this.queue.remove(this);
    this.channel.ended(this);
    this.port.cancelled();
  }
}

/** Delivers messages of one priority to an AMQP consumer. A priority queue keeps each priority in its own internal queue. */
class LevelMember implements MemberPort, DeliveryOrigin {
  readonly maxMessage = MAX_SIZE;
  readonly member: Member;
  private readonly content = new StoredMessages();
  private retired = false;

  constructor(
    private readonly consumer: QueueConsumer,
    private readonly level: PriorityLevel,
  ) {
    const { prefetch, priority, noAck } = consumer.terms;
    const group = level.consumers();
    const window = noAck ? UNLIMITED : prefetch || UNLIMITED;
    // As in RabbitMQ, every returned message counts toward the `x-delivery-limit` of a queue that a client has declared.
    this.member = group.join(this, { window, priority, noAck, infersProgress: consumer.queue.configured });
    // A consumer group cannot deliver until its state is stored. Request that write now, so that messages of every
    // priority can be delivered as soon as `basic.consume` completes.
    group.changed(false);
  }

  get room(): number {
    return this.consumer.capacityFor(this.level);
  }

  get isShuttingDown(): boolean {
    return this.consumer.channel.interrupts(this.consumer.queue);
  }

  get size(): number {
    return this.member.inFlight.size;
  }

  deliver(bytes: Uint8Array, start: number, end: number, terms: DeliveryTerms): void {
    const { count, redelivered } = terms;
    const { consumer, content } = this;
    consumer.delivered(count);
    const first = readU53(bytes, start + OFFSET.sequence);
    content.begin(bytes, start, end, consumer.queue.args.deliveryCount(terms), this.level.takeGaps(first, count));
    consumer.port.deliver({ origin: this, first, count, redelivered, content });
    content.release();
  }

  /**
   * Does nothing, because AMQP has no way to take back a delivered message. The client may still acknowledge the
   * message later.
   */
  recall(): void {}

  lost(): void {
    this.level.lost();
  }

  ended(): void {
    this.consumer.ended();
  }

  ack(ranges: readonly Range[]): void {
    this.member.ackSoon(ranges);
    this.acknowledged(ranges);
  }

  nack(ranges: readonly Range[], requeue: boolean): void {
    if (requeue) this.consumer.queue.requeue(this.member, ranges);
    else this.member.reject(ranges);
    this.acknowledged(ranges);
  }

  private acknowledged(ranges: readonly Range[]): void {
    this.consumer.acknowledged(countOf(ranges));
    if (this.retired) this.release();
  }

  start(): void {
    this.member.start();
  }

  wake(): void {
    this.member.wake();
  }

  retire(): void {
    this.retired = true;
    this.member.retire();
    this.release();
  }

  private release(): void {
    if (this.size > 0) return;
    this.member.leave(false);
    this.consumer.released(this);
  }

  leave(): void {
    this.member.leave(false);
  }
}

function countOf(ranges: readonly Range[]): number {
  let count = 0;
  for (const { first, last } of ranges) count += last - first + 1;
  return count;
}
