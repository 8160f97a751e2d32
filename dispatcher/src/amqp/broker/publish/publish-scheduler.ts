import { type Clock, Fifo, Timer, type Timers } from '@trunkline/proto';
import type { MemoryBudget } from '../../../memory/budget.js';
import { type Confirm, MIB, SharedConfirm } from '../../../queues/index.js';
import { RUN_OVERHEAD } from '../../../queues/publish/publish-buffer.js';
import { SharedMessages } from '../../../queues/storage/shared-chunk.js';
import type { AmqpQueue, PublishedMessages } from '../queues/amqp-queue.js';

/** Maximum number of appends to queues per time slice. */
const SLICE_APPENDS = 16_384;
/** Time after which a slice ends early, in milliseconds. Appends are much slower until V8 has optimized them. */
const SLICE_MS = 5;
/** Number of appends of one fan-out between two readings of the clock. */
const APPENDS_PER_READING = 128;
/** Maximum memory for messages that queues have accepted but not yet stored, over all connections, in bytes. */
const MAX_DISPATCHED = 64 * MIB;

/** A connection whose publishes are passed to the queues in order. */
export interface PublishSource {
  /** Adjusts the number of bytes that the scheduler holds for the connection. */
  held(change: number): void;
}

/** A batch of messages with its destination queues. */
export interface ScheduledRun {
  readonly queues: readonly AmqpQueue[];
  readonly messages: PublishedMessages;
  /** Memory that the batch needs until all destination queues have stored it, in bytes. */
  readonly cost: number;
  readonly confirm: Confirm;
}

/** Returns the memory that a batch of messages needs until all its destination queues have stored it. */
export const costOf = (bytes: number, queues: number): number => bytes + queues * RUN_OVERHEAD;

/** Returns the messages in a form that several queues can reference without copying them. */
export function shareMessages(messages: PublishedMessages, memory: MemoryBudget): PublishedMessages {
  const { buffer, start, end, count, number, priority } = messages;
  // Copy the bytes, because a view would keep the whole buffer alive for as long as any queue holds the messages.
  const bytes = end - start === buffer.buffer.byteLength ? buffer : new Uint8Array(buffer.subarray(start, end));
  const shared = new SharedMessages(bytes, memory);
  return { buffer: bytes, start: 0, end: bytes.length, count, number, priority, shared };
}

/** Publishes a message that did not come from an AMQP channel to one or more queues, immediately. */
export function fanOut(queues: readonly AmqpQueue[], messages: PublishedMessages, confirm: Confirm): void {
  const [first] = queues;
  if (queues.length === 1) {
    first!.publish(messages, confirm);
    return;
  }
  const shared = shareMessages(messages, first!.host.context.queues.memory);
  const all = new SharedConfirm(queues.length, messages.number, messages.count, confirm);
  for (const queue of queues) queue.publish(shared, all);
}

/** A batch of messages that is waiting to be appended to some or all of its destination queues. */
class Job {
  /** Index of the next queue to append to. */
  next = 0;
  messages: PublishedMessages;
  confirm: Confirm;

  constructor(readonly run: ScheduledRun) {
    // Copy the fields, because the channel reuses this object for its next batch.
    const { buffer, start, end, count, number, priority } = run.messages;
    this.messages = { buffer, start, end, count, number, priority };
    this.confirm = run.confirm;
  }
}

/**
 * Passes published messages to their queues. Messages wait here while memory or the disk is full, and a fan-out to many
 * queues is spread over time slices. Connections take turns, so one connection's burst does not delay the others.
 */
export class PublishScheduler {
  /** The waiting message batches of each connection. The map is in round-robin order. */
  private readonly backlogs = new Map<PublishSource, Fifo<Job>>();
  private appendsLeft = SLICE_APPENDS;
  /** Time that wide fan-outs have taken in the current slice, in milliseconds. */
  private spent = 0;
  private dispatched = 0;
  private waitsForMemory = false;
  private closed = false;
  private readonly timer = new Timer({ onTimer: () => this.nextSlice() });

  constructor(
    private readonly memory: MemoryBudget,
    private readonly timers: Timers,
    private readonly clock: Clock,
    private readonly isStoreFull: () => boolean,
  ) {}

  submit(source: PublishSource, run: ScheduledRun): void {
    const { queues, messages, cost, confirm } = run;
    let backlog = this.backlogs.get(source);
    if (backlog === undefined && queues.length === 1 && this.appendsLeft > 0 && this.admits()) {
      this.appendsLeft--;
      this.dispatched += cost;
      queues[0]!.publish(messages, confirm);
      return;
    }
    const job = new Job(run);
    if (backlog === undefined && this.advance(job)) return;
    if (backlog === undefined) {
      backlog = new Fifo();
      this.backlogs.set(source, backlog);
    }
    backlog.push(job);
    this.hold(source, job, 1);
    this.resume();
  }

  /** Called when all destination queues have stored or rejected a batch of messages. */
  completed(cost: number): void {
    this.dispatched -= cost;
    this.resume();
  }

  /** Schedules the waiting message batches for the next event-loop iteration. */
  resume(): void {
    if (this.backlogs.size === 0 || this.timer.active || this.waitsForMemory || this.closed) return;
    this.timers.start(this.timer, 0);
  }

  private hold(source: PublishSource, { run, messages }: Job, sign: 1 | -1): void {
    this.memory.blocked.add(sign * costOf(messages.end - messages.start, 1));
    source.held(sign * run.cost);
  }

  private admits(): boolean {
    return (
      this.dispatched < Math.min(MAX_DISPATCHED, this.memory.limit / 16) && !this.memory.isFull && !this.isStoreFull()
    );
  }

  private nextSlice(): void {
    this.appendsLeft = SLICE_APPENDS;
    this.spent = 0;
    for (const [source, backlog] of this.backlogs) {
      const job = backlog.peek()!;
      const isStarted = job.next > 0;
      if (!isStarted && !this.admits()) continue;
      const isDone = this.advance(job);
      this.backlogs.delete(source);
      if (isDone) backlog.shift();
      if (backlog.size > 0) this.backlogs.set(source, backlog);
      if (isDone) this.hold(source, job, -1);
      if (this.appendsLeft <= 0) {
        this.resume();
        return;
      }
    }
    // If memory is full, continue when the alarm clears. In all other cases, a finished commit calls `resume`.
    if (this.backlogs.size === 0 || !this.memory.isFull || this.waitsForMemory) return;
    this.waitsForMemory = true;
    this.memory.whenAvailable(() => {
      this.waitsForMemory = false;
      this.resume();
    });
  }

  /**
   * Appends a batch to as many destination queues as the time slice allows. Returns true if all of them have the batch.
   */
  private advance(job: Job): boolean {
    const { queues, cost } = job.run;
    if (this.appendsLeft <= 0 || (job.next === 0 && !this.admits())) return false;
    if (job.next === 0) {
      this.dispatched += cost;
      if (queues.length > 1) {
        job.messages = shareMessages(job.messages, this.memory);
        job.confirm = new SharedConfirm(queues.length, job.messages.number, job.messages.count, job.confirm);
      }
    }
    const { messages, confirm } = job;
    // Hold a reference during the fan-out, because the first queues may release the messages before the last queue gets
    // them.
    if (job.next === 0) messages.shared?.retain();
    const start = queues.length > APPENDS_PER_READING ? this.clock.now() - this.spent : 0;
    for (; job.next < queues.length && this.appendsLeft > 0; this.appendsLeft--) {
      queues[job.next++]!.publish(messages, confirm);
      if (job.next % APPENDS_PER_READING !== 0 || job.next === queues.length) continue;
      this.spent = this.clock.now() - start;
      if (this.spent > SLICE_MS) this.appendsLeft = 0;
    }
    if (job.next < queues.length) return false;
    messages.shared?.release();
    return true;
  }

  close(): void {
    this.closed = true;
    this.timers.stop(this.timer);
  }
}
