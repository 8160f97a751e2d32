import { bodyStart, readU32 } from '@trunkline/proto';
import { type Confirm, type Group, type GroupRules, isAmqpForm, type Queue } from '../../../queues/index.js';
import { StoredForm } from '../format/stored-form.js';
import type { AmqpQueue, PublishedMessages } from './amqp-queue.js';

/** The consumers of AMQP clients share this position. Native consumers that join it compete with them. */
export const AMQP_GROUP = 'amqp';

/** Messages of a queue that have the same priority: one queue of the engine, and its group of AMQP consumers. */
export class PriorityLevel {
  private group: Group | undefined = undefined;

  constructor(
    private readonly owner: AmqpQueue,
    readonly priority: number,
    /** Service code. */
    readonly code: number,
    readonly queue: Queue,
  ) {
    if (!owner.configured) this.applyToQueue();
    // a queue of the configuration may have native groups only: then nothing is kept for AMQP clients
    if (!owner.configured || queue.groups.has(AMQP_GROUP)) this.consumers();
  }

  /** The arguments of the queue are others now: a policy has changed. */
  applyArguments(): void {
    this.applyToQueue();
    this.group = this.queue.groupSet.ensure(AMQP_GROUP, this.rules());
  }

  private applyToQueue(): void {
    const { owner, queue } = this;
    const { deadLetters } = owner.host.context;
    const hasExchange = owner.args.deadLetterExchange !== undefined;
    queue.onDeadLetter = hasExchange ? (dead, confirm) => deadLetters.send(owner, dead, confirm) : undefined;
    const { messageTtl } = owner;
    if (queue.options.messageTtl !== messageTtl) queue.reconfigure({ ...queue.options, messageTtl });
  }

  /** The group, which begins with the oldest message. */
  consumers(): Group {
    if (this.group === undefined) {
      this.group = this.queue.groupSet.ensure(AMQP_GROUP, this.rules());
      if (this.priority > 0) this.group.pause(this.owner.paused);
    }
    return this.group;
  }

  /** Whether an operator has paused its consumers. */
  get paused(): boolean {
    return this.group?.paused === true;
  }

  pause(paused: boolean): void {
    this.consumers().pause(paused);
  }

  private rules(): Partial<GroupRules> {
    const { owner } = this;
    const { maxLength = 0, maxLengthBytes = 0 } = owner.args;
    // the engine knows bounds of one group, and none that lets nothing wait
    const bounds = owner.limit === undefined ? { maxReady: maxLength, maxReadyBytes: maxLengthBytes } : undefined;
    return {
      deal: 'turns',
      expireHead: true,
      sizeOf: bodySize,
      drained: () => owner.drained(this),
      pauseChanged: (paused) => owner.pauseChanged(this, paused),
      ...bounds,
      ...(owner.limit?.dropsOldest && { checked: () => owner.limit?.enforce() }),
    };
  }

  get readyCount(): number {
    return this.group?.waitingCount ?? this.queue.depth;
  }

  /** Bytes of the bodies that wait, where they have a bound. */
  get readyBytes(): number {
    return this.group?.readyMessages.bytes ?? 0;
  }

  get consumerCount(): number {
    return this.group?.consumerCount ?? 0;
  }

  get inFlightCount(): number {
    return this.group?.inFlightCount ?? 0;
  }

  /** Has the consumers asked again whether they take messages. */
  wake(): void {
    this.group?.pump();
  }

  /** Drops the oldest messages that wait. Returns how many there were. */
  drop(count: number, reason: 'purged' | 'maxlen'): number {
    return this.consumers().dropReady(count, reason);
  }

  publish(messages: PublishedMessages, confirm: Confirm): void {
    const { buffer, start, end, count, number } = messages;
    this.queue.publishBuffer.append(buffer, start, end, count, number, confirm);
  }
}

/** What counts for `x-max-length-bytes`: bodies only. */
export function bodySize(bytes: Uint8Array, at: number): number {
  if (!isAmqpForm(bytes, at)) return at + readU32(bytes, at) - bodyStart(bytes, at);
  const form = new StoredForm();
  form.read(bytes, at);
  return form.bodyEnd - form.bodyStart;
}
