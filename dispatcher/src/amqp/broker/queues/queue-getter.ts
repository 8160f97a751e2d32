import { OFFSET, readU53 } from '@trunkline/proto/internal';
import type { DeliveryTerms, Member, MemberPort, Range } from '../../../queues/index.js';
import { StoredMessages } from '../format/stored-content.js';
import type { DeliveredMessages, DeliveryOrigin, GotMessage } from '../ports.js';
import type { AmqpQueue } from './amqp-queue.js';
import type { PriorityLevel } from './priority-level.js';
import type { PrefetchLimiter } from './queue-consumer.js';

/**
 * Fetches single messages from a queue for `basic.get`. Unacknowledged messages stay in flight until the channel
 * closes.
 */
export class QueueGetter {
  private readonly members = new Map<PriorityLevel, GettingMember>();
  private hasLeft = false;

  constructor(
    readonly queue: AmqpQueue,
    readonly channel?: Pick<PrefetchLimiter, 'drain' | 'interrupts'>,
  ) {}

  get memberships(): Member[] {
    return Array.from(this.members.values(), ({ member }) => member);
  }

  get inFlightCount(): number {
    let count = 0;
    for (const { size } of this.members.values()) count += size;
    return count;
  }

  async get(noAck: boolean): Promise<GotMessage | undefined> {
    const { queue } = this;
    queue.touch();
    // Wait until messages from other channels have been stored. Waiting consumers, length limits and a TTL of 0 then
    // apply to those messages before this `basic.get` can take one.
    if (queue.messageCount === 0 && queue.bufferedCount > 0) {
      await queue.whenSettled();
      if (queue.closed || this.hasLeft) return undefined;
    }
    for (const level of [...queue.levels]) {
      const delivery = await this.member(level).take();
      if (delivery === undefined) continue;
      if (noAck) delivery.origin.ack([{ first: delivery.first, last: delivery.first }]);
      else this.channel?.drain?.delivered(queue, 1);
      return { delivery, remaining: queue.messageCount };
    }
    return undefined;
  }

  private member(level: PriorityLevel): GettingMember {
    let member = this.members.get(level);
    if (member === undefined) {
      member = new GettingMember(this, level);
      this.members.set(level, member);
    }
    return member;
  }

  leave(): void {
    this.hasLeft = true;
    for (const member of this.members.values()) member.leave();
  }
}

class GettingMember implements MemberPort, DeliveryOrigin {
  readonly room = 1;
  readonly maxMessage = 2 ** 31;
  readonly member: Member;
  private got: DeliveredMessages | undefined = undefined;
  private closed = false;
  private end: (() => void) | undefined = undefined;

  constructor(
    private readonly getter: QueueGetter,
    private readonly level: PriorityLevel,
  ) {
    this.member = level.consumers().join(this, { window: 0 });
    this.member.group.notifyLost();
  }

  get size(): number {
    return this.member.inFlight.size;
  }

  get isShuttingDown(): boolean {
    return this.getter.channel?.interrupts(this.getter.queue) === true;
  }

  take(): Promise<DeliveredMessages | undefined> {
    if (this.closed) return Promise.resolve(undefined);
    return new Promise((resolve) => {
      this.end = () => resolve(undefined);
      this.member.takeOne(() => {
        const { got } = this;
        this.got = undefined;
        resolve(got);
      });
    });
  }

  deliver(bytes: Uint8Array, start: number, end: number, terms: DeliveryTerms): void {
    const { count, redelivered } = terms;
    const first = readU53(bytes, start + OFFSET.sequence);
    const deliveryCount = this.getter.queue.args.deliveryCount(terms);
    const content = new StoredMessages().begin(bytes, start, end, deliveryCount, this.level.takeGaps(first, count));
    this.got = { origin: this, first, count, redelivered, content };
  }

  recall(): void {}

  lost(): void {
    this.level.lost();
  }

  /** Called when the queue is deleted. A pending `basic.get` resolves without a message. */
  ended(): void {
    this.closed = true;
    this.end?.();
  }

  ack(ranges: readonly Range[]): void {
    this.member.ackSoon(ranges);
  }

  nack(ranges: readonly Range[], requeue: boolean): void {
    if (requeue) this.getter.queue.requeue(this.member, ranges);
    else this.member.reject(ranges);
  }

  leave(): void {
    this.member.leave(false);
  }
}
