import { bodyStart, readU32 } from '@trunkline/proto/internal';
import {
  AMQP_GROUP,
  type Confirm,
  type Group,
  type GroupRules,
  isAmqpForm,
  type Queue,
} from '../../../queues/index.js';
import { GapCursor } from '../../../queues/recorded-gaps.js';
import { StoredForm } from '../format/stored-form.js';
import type { AmqpQueue, PublishedMessages } from './amqp-queue.js';
import { applyEngineOptions } from './engine-options.js';

/** The internal queue and consumer group that hold the messages of one priority of an AMQP queue. */
export class PriorityLevel {
  private group: Group | undefined = undefined;
  /** Shared by the level's consumers. Created with the first delivery that needs it. */
  private gaps: GapCursor | undefined = undefined;
  /** The number of the last gap that the group had passed when this level began to serve it. */
  private gapAtStart = 0;
  /** Whether the group has lost messages since its last delivery. */
  private hasLoss = false;

  constructor(
    private readonly owner: AmqpQueue,
    readonly priority: number,
    /** Service code of the internal queue that stores the messages. */
    readonly code: number,
    readonly queue: Queue,
  ) {
    if (!owner.configured) this.applyToQueue();
    // A queue from the configuration file may never get an AMQP consumer. Its AMQP consumer group is created only when
    // needed, because an unused group would retain messages forever.
    if (!owner.configured || queue.groups.has(AMQP_GROUP)) this.consumers();
  }

  /** Applies the queue's new arguments after a policy change. */
  applyArguments(): void {
    this.applyToQueue();
    this.group = this.queue.groupSet.ensure(AMQP_GROUP, new LevelRules(this.owner, this));
  }

  private applyToQueue(): void {
    const { owner, queue } = this;
    const { deadLetters } = owner.host.context;
    const hasExchange = owner.args.deadLetterExchange !== undefined;
    queue.onDeadLetter = hasExchange ? (dead, confirm) => deadLetters.send(owner, dead, confirm) : undefined;
    queue.lengthLimit = owner.limit?.dropsOldest === false ? owner.limit : undefined;
    applyEngineOptions(queue, owner.args);
  }

  /** Returns the AMQP consumer group. The group is created on first use, starting at the oldest message. */
  consumers(): Group {
    if (this.group === undefined) {
      this.group = this.queue.groupSet.ensure(AMQP_GROUP, new LevelRules(this.owner, this));
      this.gapAtStart = this.queue.gaps?.before(this.group.position)?.number ?? 0;
      if (this.priority > 0) this.group.pause(this.owner.paused);
    }
    return this.group;
  }

  /** As in RabbitMQ, a queue that a client has declared does not report the messages that it drops. */
  lost(): void {
    if (this.owner.configured) this.hasLoss = true;
  }

  /** Returns the sequence numbers of a delivery that follow a gap, if there are any. */
  takeGaps(first: number, count: number): readonly number[] | undefined {
    const { hasLoss, queue } = this;
    if (!hasLoss && queue.gaps === undefined) return undefined;
    this.hasLoss = false;
    this.gaps ??= new GapCursor(queue, this.gapAtStart);
    const last = first + count - 1;
    const followers = queue.gaps?.followers(first, last) ?? [];
    // The message that followed a gap may have been deleted.
    if (this.gaps.pass(first) || hasLoss) followers.push(first);
    this.gaps.pass(last);
    return followers.length > 0 ? followers : undefined;
  }

  get isExpiring(): boolean {
    return this.group?.isExpiring === true;
  }

  get isDeadLettering(): boolean {
    return this.group?.isDeadLettering === true;
  }

  get hadConsumer(): boolean {
    return this.group?.hadConsumer === true;
  }

  /** Whether an operator has paused the consumers of this priority level. */
  get paused(): boolean {
    return this.group?.paused === true;
  }

  /** Number of messages that await delivery. Messages on their way to the dead letter exchange have left the queue. */
  get readyCount(): number {
    const { group } = this;
    if (group === undefined) return this.queue.depth;
    return Math.max(group.readyCount, group.waitingCount - group.pendingDeadLetters);
  }

  /** Total body size of the ready messages, in bytes. Tracked only if the queue has a size limit. */
  get readyBytes(): number {
    return this.group?.readyMessages.bytes ?? 0;
  }

  /** The part of `readyBytes` that is certain. It is lower while messages from before a restart are being measured. */
  get measuredBytes(): number {
    return this.group?.readyMessages.measuredBytes ?? 0;
  }

  /** Whether some messages cannot be delivered until the next write to disk has completed. */
  get needsReservation(): boolean {
    const { group, queue } = this;
    return group !== undefined && group.readyCount > 0 && group.storage.reserved < queue.last;
  }

  get consumerCount(): number {
    return this.group?.consumerCount ?? 0;
  }

  get inFlightCount(): number {
    return this.group?.inFlightCount ?? 0;
  }

  /** Tries to deliver ready messages to the consumers. */
  wake(): void {
    this.group?.pump();
  }

  /** Drops up to `count` of the oldest ready messages, and returns the number dropped. */
  drop(count: number, reason: 'purged' | 'maxlen'): number {
    return this.consumers().dropReady(count, reason);
  }

  publish(messages: PublishedMessages, confirm: Confirm): void {
    const { buffer, start, end, count, number, shared } = messages;
    this.queue.publishBuffer.append(buffer, start, end, count, number, confirm, shared);
  }
}

/** The delivery options of one priority level. A class, because an object with closures would cost 400 bytes per queue. */
class LevelRules implements GroupRules {
  readonly deal = 'turns';
  readonly expireHead = true;
  readonly sizeOf = bodySize;
  readonly maxReady: number;
  readonly maxReadyBytes: number;

  constructor(
    private readonly owner: AmqpQueue,
    private readonly level: PriorityLevel,
  ) {
    // Use the consumer group's built-in queue length limits only if `LengthLimit` does not enforce the limits. The
    // built-in limits cannot be 0 or cover several message priorities.
    const isBuiltIn = owner.limit === undefined;
    this.maxReady = isBuiltIn ? (owner.args.maxLength ?? 0) : 0;
    this.maxReadyBytes = isBuiltIn ? (owner.args.maxLengthBytes ?? 0) : 0;
  }

  defersLimits(): boolean {
    const { defersLimits, args } = this.owner;
    // A message with a TTL of 0 is either delivered or expires at once, so it never counts against a length limit
    // above 0.
    return defersLimits || (args.messageTtl === 0 && args.maxLength !== 0);
  }

  deliveredAhead(): number {
    let count = 0;
    for (const { priority, queue } of this.owner.levels)
      if (priority > this.level.priority) count += queue.counters.delivered;
    return count;
  }

  drained(): void {
    this.owner.drained(this.level);
  }

  pauseChanged(paused: boolean): void {
    this.owner.pauseChanged(this.level, paused);
  }

  checked(): void {
    const { limit } = this.owner;
    if (limit?.dropsOldest) limit.enforce();
  }
}

/** Returns the body size of a stored message. Only bodies count towards `x-max-length-bytes`. */
export function bodySize(bytes: Uint8Array, at: number): number {
  if (!isAmqpForm(bytes, at)) return at + readU32(bytes, at) - bodyStart(bytes, at);
  const form = new StoredForm();
  form.read(bytes, at);
  return form.bodyEnd - form.bodyStart;
}
