import { Fifo } from '@trunkline/proto/internal';
import { lackMemory } from '../../../memory/budget.js';
import type { Confirm } from '../../../queues/index.js';
import type { AmqpQueue, PublishedMessages } from '../queues/amqp-queue.js';

/** A connection whose publishes are passed to each queue in order. */
export interface PublishSource {
  /** Adjusts the number of bytes that the scheduler holds for the connection. */
  held(change: number): void;
  /** Adjusts the number of the connection's message batches that wait for memory. */
  blocked(change: number): void;
}

/** A batch of messages with its destination queues. */
export interface ScheduledRun {
  readonly queues: readonly AmqpQueue[];
  readonly messages: PublishedMessages;
  /** Memory that the batch needs until all destination queues have stored it, in bytes. */
  readonly cost: number;
  readonly confirm: Confirm;
}

/** A batch of messages that is waiting to be appended to some or all of its destination queues. */
export class Job {
  /** Index of the next queue to append to. */
  next = 0;
  messages: PublishedMessages;
  confirm: Confirm;
  /** Whether the batch has had to wait for memory. */
  wasBlocked = false;

  constructor(readonly run: ScheduledRun) {
    // Copy the fields, because the channel reuses this object for its next batch.
    const { buffer, start, end, count, number, priority } = run.messages;
    this.messages = { buffer, start, end, count, number, priority };
    this.confirm = run.confirm;
  }

  get lacksMemory(): boolean {
    return lackMemory(this.run.queues, this.run.cost);
  }
}

/**
 * The waiting message batches of one connection. A batch that lacks memory is set aside, and so is every later batch for
 * one of its queues. Batches for other queues overtake them.
 */
export class PublishBacklog {
  private ready = new Fifo<Job>();
  /** The batches that were set aside, oldest first. */
  private blocked: Job[] = [];
  /** The blocked batches that wait for memory only, and not for an earlier batch. */
  private heads: Job[] = [];
  private readonly blockedQueues = new Set<AmqpQueue>();

  constructor(readonly source: PublishSource) {}

  get isEmpty(): boolean {
    return this.ready.size + this.blocked.length === 0;
  }

  get isBlocked(): boolean {
    return this.blocked.length > 0;
  }

  push(job: Job): void {
    this.ready.push(job);
  }

  /** Returns the oldest batch that is not blocked. */
  peek(): Job | undefined {
    for (let job = this.ready.peek(); job !== undefined; job = this.ready.peek()) {
      if (job.next > 0) return job;
      const isBehind = this.isBlocked && job.run.queues.some((queue) => this.blockedQueues.has(queue));
      if (!isBehind && !job.lacksMemory) return job;
      if (!isBehind) this.heads.push(job);
      this.block(this.ready.shift()!);
    }
    return undefined;
  }

  private block(job: Job): void {
    const { queues } = job.run;
    if (queues !== this.blocked.at(-1)?.run.queues) for (const queue of queues) this.blockedQueues.add(queue);
    this.blocked.push(job);
    if (job.wasBlocked) return;
    job.wasBlocked = true;
    this.source.blocked(1);
  }

  /** Removes the batch that `peek` returned. */
  shift(): void {
    if (this.ready.shift()!.wasBlocked) this.source.blocked(-1);
  }

  /** Puts the blocked batches back in line if one of them has memory now. Returns whether it did. */
  unblock(): boolean {
    if (this.heads.every(({ lacksMemory }) => lacksMemory)) return false;
    const later = this.ready;
    this.ready = new Fifo();
    // A fan-out that has begun finishes first. It shares no queue with the blocked batches.
    if ((later.peek()?.next ?? 0) > 0) this.ready.push(later.shift()!);
    for (const job of this.blocked) this.ready.push(job);
    while (later.size > 0) this.ready.push(later.shift()!);
    this.blocked = [];
    this.heads = [];
    this.blockedQueues.clear();
    return true;
  }
}
