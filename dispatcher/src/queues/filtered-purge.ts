// Deletes the messages that match a filter, in two phases per queue:
//
// 1. A scan from the oldest message deletes the matches that no group has read, and notes the others.
// 2. The noted messages are deleted from the newest to the oldest. Deleting a message that a group has read can release
//    a later one for delivery, so the later one must be gone by then.

import { readU32, TrunklineError } from '@trunkline/proto/internal';
import { sleep } from '../core/waiting.js';
import type { MessageFilter } from '../options/tables/queues.js';
import { MIB } from '../options/units.js';
import { State } from './groups/message-page.js';
import type { Queue } from './queue.js';
import type { Queues } from './queues.js';
import type { CachedChunk } from './storage/cached-chunk.js';
import { damageOf } from './storage/chunk-source.js';
import { ReadWindow } from './storage/read-window.js';

/** Limits on the work in one event-loop iteration. */
const SLICE_MESSAGES = 1024;
const SLICE_BYTES = MIB;
const SLICE_MS = 10;
/**
 * Time for which the purge of a queue waits for messages that are being moved to another queue, in ms.
 * @limit Wait of a filtered purge for messages that are being moved to another queue | {ms} | They count as skipped.
 */
const MAX_MOVE_WAIT = 30_000;

export interface PurgeReport {
  /** Number of messages deleted. In a dry run, the number that would be deleted. */
  purged: number;
  /** Number of messages read, including those that the filter excludes. */
  examined: number;
  /** Number of messages that stay although they match or may match, because they are unreadable or being moved. */
  skipped: number;
  /** Number of messages that have not been examined. */
  remaining: number;
}

export interface PurgeTerms {
  readonly filter: MessageFilter;
  readonly dryRun: boolean;
}

/** One purge of the messages that are stored when it is created. */
export class FilteredPurge {
  private readonly totals = { purged: 0, examined: 0, skipped: 0 };
  /** The queues that are not finished, in the order in which they are purged. */
  private readonly parts: QueuePurge[];
  private latestStep: Promise<unknown> = Promise.resolve();

  /** @param targets A queue, or all priorities of an AMQP queue. */
  constructor(
    private readonly queues: Queues,
    targets: readonly Queue[],
    readonly terms: PurgeTerms,
  ) {
    this.parts = targets.map((queue) => new QueuePurge(queues, queue, terms, this.totals));
  }

  get report(): PurgeReport {
    return { ...this.totals, remaining: this.parts.reduce((sum, { remaining }) => sum + remaining, 0) };
  }

  /**
   * Continues for about `maxTime` ms after any earlier step, and resolves with the totals once the deletions are stored.
   * @throws TrunklineError if the store fails, or a queue is deleted or moves to another node.
   */
  step(maxTime: number): Promise<{ report: PurgeReport; isFinished: boolean }> {
    const step = this.latestStep.then(async () => {
      await this.work(maxTime);
      if (!this.terms.dryRun) await this.queues.committer.flushed();
      return { report: this.report, isFinished: this.parts.length === 0 };
    });
    this.latestStep = step.catch(() => {});
    return step;
  }

  private async work(maxTime: number): Promise<void> {
    const { parts } = this;
    const { clock, timers } = this.queues;
    const deadline = clock.now() + maxTime;
    while (parts.length > 0 && clock.now() < deadline) {
      await parts[0]!.runSlice();
      if (parts[0]!.isFinished) parts.shift();
      if (parts.length > 0) await sleep(timers, 0);
    }
  }
}

class QueuePurge {
  private readonly until: number;
  /** Sequence number of the last message examined. */
  private position = 0;
  /** The matches that wait for the second phase, in ascending order. */
  private readonly noted: number[] = [];
  private readonly window: ReadWindow;
  private waitsUntil: number | undefined = undefined;

  constructor(
    private readonly queues: Queues,
    private readonly queue: Queue,
    private readonly terms: PurgeTerms,
    private readonly totals: Omit<PurgeReport, 'remaining'>,
  ) {
    this.until = queue.last;
    this.window = new ReadWindow(queue);
  }

  private get next(): number {
    return this.queue.firstFrom(Math.max(this.position, this.queue.floor) + 1);
  }

  get remaining(): number {
    return this.storedIn(this.next, this.until);
  }

  get isFinished(): boolean {
    return this.next > this.until && this.noted.length === 0;
  }

  async runSlice(): Promise<void> {
    this.checkOpen();
    if (this.next <= this.until) await this.scan();
    else await this.deleteNoted();
    this.checkOpen();
    if (!this.terms.dryRun) this.queue.trimRemoved();
    if (this.next > this.until) this.window.evict();
  }

  private async scan(): Promise<void> {
    const { queue, until } = this;
    let chunk = await this.load();
    const end = queue.clock.now() + SLICE_MS;
    for (let count = 0, bytes = 0; chunk !== undefined && count < SLICE_MESSAGES && bytes < SLICE_BYTES; count++) {
      const sequence = this.next;
      if (sequence > until) return;
      if (sequence > chunk.last) chunk = queue.chunks.find(sequence);
      if (chunk === undefined) return;
      const at = chunk.offsetOf(sequence);
      bytes += readU32(chunk.bytes, at);
      this.position = sequence;
      this.totals.examined++;
      if (this.terms.filter.matches(chunk.bytes, at)) this.matched(sequence);
      if (queue.clock.now() >= end) return;
    }
  }

  /** Returns the chunk with the next message, or undefined after skipping unreadable messages instead. */
  private async load(): Promise<CachedChunk | undefined> {
    const sequence = this.next;
    let chunk: CachedChunk | undefined;
    let unreadable: number;
    try {
      chunk = await this.window.next(sequence);
      unreadable = chunk === undefined ? this.until : chunk.first - 1;
    } catch (error) {
      unreadable = damageOf(error)?.last ?? 0;
      if (unreadable < sequence) throw error;
    }
    this.checkOpen();
    if (unreadable < sequence) return chunk;
    const last = Math.min(unreadable, this.until);
    // The queue may have deleted messages during the read.
    this.totals.skipped += this.storedIn(this.next, last);
    this.position = last;
    return undefined;
  }

  private matched(sequence: number): void {
    if (this.terms.dryRun) {
      if (this.isPresent(sequence)) this.totals.purged++;
    } else if (this.wasRead(sequence) || this.isLeaving(sequence)) this.noted.push(sequence);
    else this.delete(sequence);
  }

  private async deleteNoted(): Promise<void> {
    const { noted, queue } = this;
    const end = queue.clock.now() + SLICE_MS;
    const leaving: number[] = [];
    for (let count = 0; noted.length > 0 && count < SLICE_MESSAGES && queue.clock.now() < end; count++) {
      const sequence = noted.pop()!;
      if (!this.delete(sequence)) leaving.push(sequence);
    }
    if (leaving.length === 0) return;
    this.waitsUntil ??= queue.clock.now() + MAX_MOVE_WAIT;
    if (queue.clock.now() >= this.waitsUntil) this.totals.skipped += leaving.length;
    else {
      noted.push(...leaving.reverse());
      await this.queues.committer.flushed();
    }
  }

  /** Deletes a message unless it is gone already. Returns false if it is being moved, and therefore stays. */
  private delete(sequence: number): boolean {
    const { queue } = this;
    if (!this.isPresent(sequence)) return true;
    if (this.isLeaving(sequence)) return false;
    queue.noteDeleting('the queue was purged with a filter', sequence, sequence);
    if (queue.remove(sequence)) this.totals.purged++;
    return true;
  }

  /** Without `retain`, a message that every group has finished is about to be deleted anyway, and does not count. */
  private isPresent(sequence: number): boolean {
    const { queue } = this;
    if (sequence <= queue.floor || queue.removed.has(sequence)) return false;
    return queue.options.retain > 0 || queue.groupSet.settledIn([{ first: sequence, last: sequence }]).length === 0;
  }

  private wasRead(sequence: number): boolean {
    for (const group of this.queue.allGroups()) if (sequence < group.next && !group.isDone(sequence)) return true;
    return false;
  }

  /**
   * Whether another queue may be storing a copy of the message, which would survive the deletion. A dead letter that only
   * waits for room in its destination can be deleted.
   */
  private isLeaving(sequence: number): boolean {
    const { queue } = this;
    if (queue.removed.redriving?.has(sequence)) return true;
    for (const group of queue.allGroups()) {
      if (group.pendingDeadLetters === 0 || group.deadLetterer.sentCount === 0) continue;
      const state = group.states.stateOf(sequence);
      if (state === State.DEAD || state === State.MOVING) return true;
    }
    return false;
  }

  private storedIn(first: number, last: number): number {
    return first > last ? 0 : last - first + 1 - this.queue.removed.countIn(first, last);
  }

  private checkOpen(): void {
    if (!this.queue.closed) return;
    throw new TrunklineError('DISCONNECTED', 'the queue was deleted or moved to another node during the purge', {
      retryable: true,
    });
  }
}
