import { type Clock, Timer, type Timers } from '@trunkline/proto/internal';
import { lackMemory, type MemoryBudget } from '../../../memory/budget.js';
import { MIB } from '../../../options/units.js';
import { type Confirm, SharedConfirm } from '../../../queues/index.js';
import { RUN_OVERHEAD, WIDE_FAN_OUT } from '../../../queues/publish/publish-buffer.js';
import { SharedMessages } from '../../../queues/storage/shared-chunk.js';
import type { AmqpQueue, PublishedMessages } from '../queues/amqp-queue.js';
import { Job, PublishBacklog, type PublishSource, type ScheduledRun } from './publish-backlog.js';

/** Maximum number of appends to queues per time slice. */
const SLICE_APPENDS = 16_384;
/** Time after which a slice ends early, in milliseconds. Appends are much slower until V8 has optimized them. */
const SLICE_MS = 5;
/** Maximum number of appends of a wide fan-out between two readings of the clock. */
const APPENDS_PER_READING = 128;
/** Maximum memory for messages that queues have accepted but not yet stored, over all connections, in bytes. */
const MAX_DISPATCHED = 64 * MIB;
/** Heap size of a waiting batch, and of the connection that it keeps alive even after the client has left, in bytes. */
const JOB_OVERHEAD = 1024;
const CONNECTION_OVERHEAD = 24 * 1024;

/** Returns the memory that a batch of messages needs until all its destination queues have stored it. */
export const costOf = (bytes: number, queues: number): number => bytes + queues * RUN_OVERHEAD;

/** Returns the messages in a buffer of their own. A view would keep the whole buffer alive as long as the messages. */
function detach({ buffer, start, end, count, number, priority }: PublishedMessages): PublishedMessages {
  const bytes = end - start === buffer.buffer.byteLength ? buffer : new Uint8Array(buffer.subarray(start, end));
  return { buffer: bytes, start: 0, end: bytes.length, count, number, priority };
}

/** Returns the messages in a form that several queues can reference without copying them. */
export function shareMessages(messages: PublishedMessages, memory: MemoryBudget, queues: number): PublishedMessages {
  const { buffer, start, end, count, number, priority } = detach(messages);
  return { buffer, start, end, count, number, priority, shared: new SharedMessages(buffer, memory, queues) };
}

/** Publishes a message that did not come from an AMQP channel to one or more queues, immediately. */
export function fanOut(
  queues: readonly AmqpQueue[],
  messages: PublishedMessages,
  confirm: Confirm,
  refusedBy?: (queue: AmqpQueue) => void,
): void {
  const [first] = queues;
  if (queues.length === 1) {
    first!.publish(messages, observed(confirm, first!, refusedBy));
    return;
  }
  const shared = shareMessages(messages, first!.host.context.queues.memory, queues.length);
  const all = new SharedConfirm(queues.length, messages.number, messages.count, confirm);
  for (const queue of queues) queue.publish(shared, observed(all, queue, refusedBy));
}

function observed(confirm: Confirm, queue: AmqpQueue, refusedBy: ((queue: AmqpQueue) => void) | undefined): Confirm {
  if (refusedBy === undefined) return confirm;
  return {
    stored: (...outcome) => confirm.stored(...outcome),
    refused(...outcome) {
      refusedBy(queue);
      confirm.refused(...outcome);
    },
  };
}

/**
 * Passes published messages to their queues. Messages wait here while their queues lack memory or the disk is full, and a
 * fan-out to many queues is spread over time slices. Connections take turns, so one connection's burst does not delay the
 * others.
 */
export class PublishScheduler {
  private readonly backlogs = new Map<PublishSource, PublishBacklog>();
  /** The backlogs that may have a batch that is not blocked, in round-robin order. */
  private readonly turns = new Set<PublishBacklog>();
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
    const mayStart = backlog === undefined && this.hasRoom && !this.lacksMemory(run);
    // A single append takes less time than decoding its messages did, so it does not wait for a time slice.
    if (mayStart && queues.length === 1) {
      this.dispatched += cost;
      queues[0]!.publish(messages, confirm);
      return;
    }
    const job = new Job(run);
    if (mayStart && this.appendsLeft > 0 && this.advance(job)) return;
    if (job.next === 0) job.messages = detach(job.messages);
    if (backlog === undefined) {
      backlog = new PublishBacklog(source);
      this.backlogs.set(source, backlog);
      this.memory.blocked.add(CONNECTION_OVERHEAD);
    }
    backlog.push(job);
    this.hold(source, job, 1);
    if (this.nextOf(backlog) !== undefined) this.turns.add(backlog);
    this.resume();
  }

  private lacksMemory({ queues, cost }: ScheduledRun): boolean {
    return this.memory.isFull && lackMemory(queues, cost);
  }

  /** Whether the queues and the store keep up, so that another batch may start. */
  get hasRoom(): boolean {
    return this.dispatched < Math.min(MAX_DISPATCHED, this.memory.limit / 16) && !this.isStoreFull();
  }

  /** Called when all destination queues have stored or rejected a batch of messages. */
  completed(cost: number): void {
    this.dispatched -= cost;
    this.resume();
  }

  /** Schedules the waiting message batches for the next event-loop iteration. */
  resume(): void {
    if (this.turns.size > 0 && !this.timer.active && !this.closed) this.timers.start(this.timer, 0);
  }

  private hold(source: PublishSource, { run, messages }: Job, sign: 1 | -1): void {
    this.memory.blocked.add(sign * (messages.end - messages.start + JOB_OVERHEAD));
    source.held(sign * run.cost);
  }

  /** Returns the next batch of a backlog that is not blocked, and arranges for the blocked ones to be retried. */
  private nextOf(backlog: PublishBacklog): Job | undefined {
    const job = backlog.peek();
    if (backlog.isBlocked) this.awaitMemory();
    return job;
  }

  private awaitMemory(): void {
    if (this.waitsForMemory || this.closed) return;
    this.waitsForMemory = true;
    this.memory.whenAvailable(() => {
      this.waitsForMemory = false;
      for (const backlog of this.backlogs.values()) {
        if (backlog.unblock()) this.turns.add(backlog);
        else if (backlog.isBlocked) this.awaitMemory();
      }
      this.resume();
    });
  }

  private nextSlice(): void {
    this.appendsLeft = SLICE_APPENDS;
    this.spent = 0;
    for (const backlog of this.turns) {
      const job = this.nextOf(backlog);
      // Without room, a finished commit calls `resume`.
      if (job?.next === 0 && !this.hasRoom) continue;
      this.turns.delete(backlog);
      if (job === undefined) continue;
      this.takeTurn(backlog, job);
      if (this.appendsLeft > 0) continue;
      this.resume();
      return;
    }
  }

  private takeTurn(backlog: PublishBacklog, job: Job): void {
    const { source } = backlog;
    const isDone = this.advance(job);
    if (isDone) backlog.shift();
    // Connections that have just had a turn are also the last to be unblocked.
    this.backlogs.delete(source);
    if (backlog.isEmpty) this.memory.blocked.add(-CONNECTION_OVERHEAD);
    else {
      this.backlogs.set(source, backlog);
      this.turns.add(backlog);
    }
    if (isDone) this.hold(source, job, -1);
  }

  /**
   * Appends a batch to as many destination queues as the time slice allows. Returns true if all of them have the batch.
   */
  private advance(job: Job): boolean {
    const { queues, cost } = job.run;
    if (job.next === 0) {
      this.dispatched += cost;
      if (queues.length > 1) {
        job.messages = shareMessages(job.messages, this.memory, queues.length);
        job.confirm = new SharedConfirm(queues.length, job.messages.number, job.messages.count, job.confirm);
      }
    }
    const { messages, confirm } = job;
    // Hold a reference during the fan-out, because the first queues may release the messages before the last queue gets
    // them.
    if (job.next === 0) messages.shared?.retain();
    const isTimed = queues.length >= WIDE_FAN_OUT;
    const start = isTimed ? this.clock.now() - this.spent : 0;
    while (job.next < queues.length && this.appendsLeft > 0) {
      this.appendsLeft--;
      queues[job.next++]!.publish(messages, confirm);
      if (!isTimed || (job.next % APPENDS_PER_READING !== 0 && job.next < queues.length)) continue;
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
