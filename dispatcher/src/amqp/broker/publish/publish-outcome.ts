import type { Confirm, PublishRefusal } from '../../../queues/index.js';
import { WIDE_FAN_OUT } from '../../../queues/publish/publish-buffer.js';
import type { ChannelPort } from '../ports.js';
import type { AmqpQueue, PublishedMessages } from '../queues/amqp-queue.js';
import type { ConnectionFlow } from './connection-flow.js';
import type { ScheduledRun } from './publish-backlog.js';
import { costOf } from './publish-scheduler.js';

/** The channel that published a batch of messages. */
export interface OutcomeListener {
  readonly flow: ConnectionFlow;
  /** Adjusts the memory used by the channel's publishes that are not stored yet. */
  unconfirmed(change: number): void;
}

/**
 * Tracks a batch of published messages until all destination queues have stored or rejected it, and notifies the
 * channel.
 */
export class PublishOutcome implements Confirm, ScheduledRun {
  readonly cost: number;
  private readonly confirms: boolean;
  /** Whether the batch goes to many queues, none of which waits for the disk. */
  private readonly isWideInMemory: boolean;
  private open: number;
  private isDelayed = false;

  constructor(
    private readonly channel: OutcomeListener,
    private readonly port: ChannelPort,
    readonly queues: readonly AmqpQueue[],
    readonly messages: PublishedMessages,
  ) {
    this.cost = costOf(messages.end - messages.start, queues.length);
    this.confirms = messages.number > 0;
    this.isWideInMemory = queues.length >= WIDE_FAN_OUT && queues.every(({ isInMemory }) => isInMemory);
    this.open = messages.count;
    this.count(1);
  }

  private count(sign: 1 | -1): void {
    const { channel, queues } = this;
    if (this.isWideInMemory) channel.flow.fanningOut(sign * queues.length);
    channel.unconfirmed(sign * this.cost);
  }

  get confirm(): Confirm {
    return this;
  }

  stored(number: number, count: number): void {
    if (this.confirms) this.port.confirmed(number, count);
    this.done(count);
  }

  /**
   * Returns whether the messages should be kept and retried after a store error. They are always kept if the disk is
   * full. After other errors, they are kept only if the channel has no publisher confirms to report the loss.
   */
  delayed(reason: PublishRefusal): boolean {
    const { backpressure } = this.channel.flow;
    backpressure.storeFailed(reason);
    if (this.confirms && reason.code !== 'STORE_FULL') return false;
    if (!this.isDelayed) backpressure.delayedRuns++;
    this.isDelayed = true;
    return true;
  }

  refused(number: number, count: number, { code }: PublishRefusal): void {
    if (this.confirms) {
      // If the queue was deleted in the meantime, the messages count as unroutable and are confirmed.
      if (code === 'UNKNOWN_SERVICE') this.port.confirmed(number, count);
      else this.port.refused(number, count);
    }
    this.done(count);
  }

  private done(count: number): void {
    this.open -= count;
    if (this.open > 0) return;
    const { backpressure } = this.channel.flow;
    if (this.isDelayed) backpressure.delayedRuns--;
    backpressure.scheduler.completed(this.cost);
    this.count(-1);
  }
}
