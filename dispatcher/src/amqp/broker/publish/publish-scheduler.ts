import { Fifo, Timer, type Timers } from '@trunkline/proto';
import type { MemoryBudget } from '../../../memory/budget.js';
import { type Confirm, MIB, SharedConfirm } from '../../../queues/index.js';
import { RUN_OVERHEAD } from '../../../queues/publish/publish-buffer.js';
import { SharedMessages } from '../../../queues/storage/shared-chunk.js';
import type { AmqpQueue, PublishedMessages } from '../queues/amqp-queue.js';

/** Maximum number of appends to queues per time slice, which take about 10 ms. */
const SLICE_APPENDS = 16_384;
/** Maximum memory for runs that queues have accepted but not yet stored, over all connections, in bytes. */
const MAX_DISPATCHED = 64 * MIB;

/** A connection whose publishes are passed to the queues in order. */
export interface PublishSource {
  /** Adjusts the number of bytes that the scheduler holds for the connection. */
  held(change: number): void;
}

/** A run of messages with its destination queues. */
export interface ScheduledRun {
  readonly queues: readonly AmqpQueue[];
  readonly messages: PublishedMessages;
  /** Memory that the run needs until all queues have stored it, in bytes. */
  readonly cost: number;
  readonly confirm: Confirm;
}

/** Returns the memory that a run of `bytes` needs until `queues` queues have stored it. */
export const costOf = (bytes: number, queues: number): number => bytes + queues * RUN_OVERHEAD;

/** Returns the messages in a form that several queues can reference without copying them. */
export function shareMessages(messages: PublishedMessages, memory: MemoryBudget): PublishedMessages {
  const { buffer, start, end, count, number, priority } = messages;
  // A view would keep the rest of the buffer alive for as long as any queue holds the messages.
  const bytes = end - start === buffer.buffer.byteLength ? buffer : new Uint8Array(buffer.subarray(start, end));
  const shared = new SharedMessages(bytes, memory);
  return { buffer: bytes, start: 0, end: bytes.length, count, number, priority, shared };
}

/** Publishes a message of the broker's own to one or more queues immediately, without waiting for a time slice. */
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

/** A run that waits for its turn, or that has reached only some of its queues. */
class Job {
  /** Index of the next queue to append to. */
  next = 0;
  messages: PublishedMessages;
  confirm: Confirm;

  constructor(readonly run: ScheduledRun) {
    // The channel reuses the object for its next run.
    const { buffer, start, end, count, number, priority } = run.messages;
    this.messages = { buffer, start, end, count, number, priority };
    this.confirm = run.confirm;
  }
}

/**
 * Passes published messages to their queues. Runs wait here while memory or the disk is full, and a wide fan-out is
 * spread over time slices. Connections take turns, so one connection's burst does not delay the others.
 */
export class PublishScheduler {
  /** The waiting runs of each connection. The map is in round-robin order. */
  private readonly backlogs = new Map<PublishSource, Fifo<Job>>();
  private appendsLeft = SLICE_APPENDS;
  private dispatched = 0;
  private waitsForMemory = false;
  private closed = false;
  private readonly timer = new Timer({ onTimer: () => this.nextSlice() });

  constructor(
    private readonly memory: MemoryBudget,
    private readonly timers: Timers,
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

  /** Called when all queues have stored or rejected a run. */
  completed(cost: number): void {
    this.dispatched -= cost;
    this.resume();
  }

  /** Continues with the waiting runs in the next event-loop iteration, or when memory is available again. */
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
    // What remains waits for memory, for the store (the broker resumes it) or for a run to complete.
    if (this.backlogs.size === 0 || !this.memory.isFull || this.waitsForMemory) return;
    this.waitsForMemory = true;
    this.memory.whenAvailable(() => {
      this.waitsForMemory = false;
      this.resume();
    });
  }

  /** Appends the run to as many queues as the time slice allows. Returns true if the run has reached all of them. */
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
    // The first queues may have delivered and released the messages before the last queue gets them.
    if (job.next === 0) messages.shared?.retain();
    for (; job.next < queues.length && this.appendsLeft > 0; this.appendsLeft--) {
      queues[job.next++]!.publish(messages, confirm);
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
