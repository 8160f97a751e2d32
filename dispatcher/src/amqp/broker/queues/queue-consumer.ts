import { OFFSET, readU53 } from '@trunkline/proto';
import type { DeliveryTerms, Member, MemberPort, Range } from '../../../queues/index.js';
import { StoredMessages } from '../format/stored-content.js';
import type { BrokerConsumer, ConsumerPort, DeliveryOrigin } from '../ports.js';
import type { AmqpQueue } from './amqp-queue.js';
import type { PriorityLevel } from './priority-level.js';

/** Messages in flight without a limit of the client's own. What is acknowledged out of order takes room for each hole. */
export const UNLIMITED = 65_535;
const MAX_SIZE = 2 ** 31;

/** The channel of a consumer. */
export interface PrefetchLimiter {
  /** How many messages more the channel takes in all. */
  readonly room: number;
  /** The socket takes nothing: the consumer is asked again when it does. */
  waitsForSocket(consumer: QueueConsumer): void;
  /** Messages that have to be acknowledged were delivered, or are acknowledged. */
  unacknowledged(change: number): void;
  ended(consumer: QueueConsumer): void;
}

export interface QueueConsumerTerms {
  readonly tag: string;
  readonly noAck: boolean;
  readonly exclusive: boolean;
  /** 0: no limit. */
  readonly prefetch: number;
  readonly priority: number;
}

/** One consumer of a queue, with a member for each of the queue's priorities. */
export class QueueConsumer implements BrokerConsumer {
  readonly tag: string;
  readonly exclusive: boolean;
  private readonly members: LevelMember[] = [];
  private started = false;
  private over = false;

  constructor(
    readonly queue: AmqpQueue,
    readonly channel: PrefetchLimiter,
    readonly terms: QueueConsumerTerms,
    readonly port: ConsumerPort,
  ) {
    this.tag = terms.tag;
    this.exclusive = terms.exclusive;
  }

  /** Takes part in one more priority. */
  join(level: PriorityLevel): void {
    const member = new LevelMember(this, level);
    this.members.push(member);
    if (this.started) member.start();
  }

  start(): void {
    this.started = true;
    for (const member of this.members) member.start();
  }

  /** How many messages of a priority the consumer takes now. */
  roomFor(level: PriorityLevel): number {
    if (!this.started || this.over) return 0;
    const { port, channel, queue, terms } = this;
    if (!port.ready) {
      channel.waitsForSocket(this);
      return 0;
    }
    if (!queue.isActive(this)) return 0;
    const room = terms.noAck ? UNLIMITED : channel.room;
    if (this.members.length === 1) return room;
    if (queue.isOutranked(level)) return 0;
    // the members share one prefetch
    const { prefetch, noAck } = terms;
    return noAck || prefetch === 0 ? room : Math.min(room, prefetch - this.inFlightCount);
  }

  get inFlightCount(): number {
    return this.members.reduce((sum, { size }) => sum + size, 0);
  }

  wake(): void {
    for (const member of this.members) member.wake();
  }

  /** Messages of one priority are acknowledged: there is room for the others, too. */
  acknowledged(count: number): void {
    this.channel.unacknowledged(-count);
    if (this.members.length > 1) this.wake();
  }

  async cancel(): Promise<void> {
    this.retire();
    await this.queue.host.context.stored();
  }

  /** The consumer gets nothing more, and keeps what it has to acknowledge. */
  private retire(): void {
    if (this.over) return;
    this.over = true;
    for (const member of [...this.members]) member.retire();
    this.queue.remove(this);
  }

  /** A member is done with everything, after the consumer was cancelled. */
  released(member: LevelMember): void {
    this.members.splice(this.members.indexOf(member), 1);
    if (this.members.length === 0) this.channel.ended(this);
  }

  /** The channel is closed: what is not acknowledged goes back to its place. */
  leave(): void {
    for (const member of this.members.splice(0)) member.leave();
    this.channel.ended(this);
    this.retire();
  }

  /** The queue is gone. */
  ended(): void {
    if (this.over) return;
    this.over = true;
    this.queue.remove(this);
    this.channel.ended(this);
    this.port.cancelled();
  }
}

/** What a consumer has of one priority. */
class LevelMember implements MemberPort, DeliveryOrigin {
  readonly maxMessage = MAX_SIZE;
  private readonly member: Member;
  private readonly content = new StoredMessages();
  private retired = false;

  constructor(
    private readonly consumer: QueueConsumer,
    private readonly level: PriorityLevel,
  ) {
    const { prefetch, priority, noAck } = consumer.terms;
    const group = level.consumers();
    this.member = group.join(this, { window: prefetch || UNLIMITED, priority, noAck });
    // the commit that `consume` waits for reserves the messages of all priorities: none waits for one of its own later
    group.changed(false);
  }

  get room(): number {
    return this.consumer.roomFor(this.level);
  }

  get size(): number {
    return this.member.inFlight.size;
  }

  deliver(bytes: Uint8Array, start: number, end: number, { count, redelivered }: DeliveryTerms): void {
    const { consumer, content } = this;
    if (!consumer.terms.noAck) consumer.channel.unacknowledged(count);
    const first = readU53(bytes, start + OFFSET.sequence);
    content.begin(bytes, start, end);
    consumer.port.deliver({ origin: this, first, count, redelivered, content });
  }

  /** The client has the messages all the same, and acknowledges them later: then it is none of this member any more. */
  recall(): void {}

  /** Clients hear nothing of messages that were dropped before anybody got them. */
  lost(): void {}

  ended(): void {
    this.consumer.ended();
  }

  ack(ranges: readonly Range[]): void {
    this.member.ackSoon(ranges);
    this.acknowledged(ranges);
  }

  nack(ranges: readonly Range[], requeue: boolean): void {
    if (requeue) this.member.nack(ranges, 0, '');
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
