import { readU32 } from '@trunkline/proto/internal';
import type { Destination } from '../../../memory/budget.js';
import { type Confirm, isAmqpForm, type OfferedMessages, type PublishLimit } from '../../../queues/index.js';
import type { AmqpQueue } from './amqp-queue.js';
import { BufferedSizes } from './buffered-sizes.js';
import { bodySize } from './priority-level.js';
import type { QueueArguments } from './queue-arguments.js';
import type { PrefetchLimiter } from './queue-consumer.js';

const IGNORE_CONFIRM: Confirm = { stored() {}, refused() {} };

/**
 * Enforces `x-max-length` and `x-max-length-bytes` for priority queues, for queues that reject publishes when full, and
 * for limits of 0. Other queues use the limits built into consumer groups.
 */
export class LengthLimit implements PublishLimit {
  readonly dropsOldest: boolean;
  private enforcing = false;
  private readonly sizes = new BufferedSizes();

  constructor(private readonly queue: AmqpQueue) {
    this.dropsOldest = queue.args.overflow === 'drop-head';
  }

  static isNeeded({ overflow, maxPriority, maxLength, maxLengthBytes }: QueueArguments): boolean {
    if (maxLength === undefined && maxLengthBytes === undefined) return false;
    return overflow !== 'drop-head' || maxPriority > 0 || maxLength === 0 || maxLengthBytes === 0;
  }

  /**
   * Drops ready messages from the head until the queue is within its limits. As in RabbitMQ, high-priority messages are
   * dropped first.
   */
  enforce(): void {
    if (this.enforcing) return;
    this.enforcing = true;
    const { levels, args } = this.queue;
    const { maxLength = Number.POSITIVE_INFINITY, maxLengthBytes = Number.POSITIVE_INFINITY } = args;
    let excess = levels.reduce((sum, { readyCount }) => sum + readyCount, 0) - maxLength;
    for (const level of levels) if (excess > 0) excess -= level.drop(excess, 'maxlen');
    const isOver = () => levels.reduce((sum, { measuredBytes }) => sum + measuredBytes, 0) > maxLengthBytes;
    for (const level of maxLengthBytes < Number.POSITIVE_INFINITY ? levels : []) {
      while (level.readyCount > 0 && isOver()) level.drop(1, 'maxlen');
    }
    this.enforcing = false;
  }

  /** Total body size of the ready messages, in bytes. */
  private get bytes(): number {
    return this.queue.levels.reduce((sum, { readyBytes }) => sum + readyBytes, 0);
  }

  /**
   * Returns how many more messages the queue can accept without its backlog growing. Such messages go straight to a
   * consumer with free prefetch capacity, or expire at once because their TTL is 0.
   */
  private outflow(): number {
    const { consumers, paused, args } = this.queue;
    if (args.messageTtl === 0) return Number.POSITIVE_INFINITY;
    if (paused) return 0;
    let total = 0;
    const channels = new Map<PrefetchLimiter, number>();
    for (const consumer of consumers) {
      if (!consumer.isReceiving || !consumer.port.ready) continue;
      const { channel, terms, freePrefetch } = consumer;
      const shared = channels.get(channel) ?? channel.capacity;
      const room = terms.noAck && shared > 0 ? freePrefetch : Math.min(freePrefetch, shared);
      if (!terms.noAck) channels.set(channel, shared - room);
      total += room;
    }
    return total;
  }

  /**
   * Accepts the messages that fit within the limits, and rejects the others. RabbitMQ enqueues or delivers each message
   * before it checks the next one. Here messages are buffered until they are stored, so the check counts the backlog
   * that will remain once the buffered messages have been offered to the consumers.
   */
  divide(
    messages: OfferedMessages,
    accept: (start: number, end: number, count: number, number: number) => void,
    refuse: (number: number) => void,
  ): void {
    const { buffer, end } = messages;
    const { queue, sizes } = this;
    const { maxLength = Number.POSITIVE_INFINITY, maxLengthBytes = Number.POSITIVE_INFINITY } = queue.args;
    const ready = queue.messageCount;
    const readyBytes = maxLengthBytes < Number.POSITIVE_INFINITY ? this.bytes : 0;
    let buffered = queue.bufferedCount;
    sizes.retain(buffered);
    const fits = (size: number, leaving: number) => {
      const backlog = Math.max(0, ready + buffered - leaving);
      const bytes = backlog > buffered ? readyBytes + sizes.newest(buffered) : sizes.newest(backlog);
      return backlog < maxLength && bytes + size <= maxLengthBytes;
    };
    /**
     * Count the consumers' free capacity only when the queue is nearly full, because counting iterates over all
     * consumers.
     */
    let outflow: number | undefined;
    let number = messages.number;
    /** Start offset of the messages that fit within the queue's limits but have not been appended to the queue yet. */
    let start = messages.start;
    let taken = 0;
    const take = (to: number) => {
      if (taken > 0) accept(start, to, taken, number - taken);
      taken = 0;
    };
    for (let at = start; at < end; at += readU32(buffer, at), number++) {
      const size = bodySize(buffer, at);
      if (outflow === undefined && !fits(size, 0)) outflow = this.outflow();
      if (fits(size, outflow ?? 0)) {
        if (taken === 0) start = at;
        taken++;
        buffered++;
        sizes.add(size);
        continue;
      }
      take(at);
      if (!messages.isKept) this.deadLetter(buffer, at);
      refuse(number);
    }
    take(end);
  }

  private deadLetter(bytes: Uint8Array, at: number): void {
    const { queue } = this;
    if (!queue.deadLettersOverflow) return;
    // Only AMQP publishers wait for memory in the destinations. The others always learn of the refusal.
    const holdBack = (destinations: readonly Destination[]) =>
      !isAmqpForm(bytes, at) && destinations.some((each) => each.lacksMemory(readU32(bytes, at)));
    const dead = { bytes, at, group: '', sequence: 0, count: 0, reason: 'maxlen', holdBack };
    queue.host.context.deadLetters.send(queue, dead, IGNORE_CONFIRM);
  }
}
