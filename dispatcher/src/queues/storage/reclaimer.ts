import { Timer } from '@trunkline/proto/internal';
import { LargeRanges } from '../large-ranges.js';
import type { Queue } from '../queue.js';
import type { Range } from '../ranges.js';
import { damageOf } from './chunk-source.js';
import { ReadWindow } from './read-window.js';
import { QueueContents } from './resident-chunks.js';
import { storedAt } from './stored-message.js';

/** Time for which settled messages are collected before they are deleted, in ms. Most reach the head meanwhile. */
const SWEEP_AFTER = 100;
/** Longest time between two checks of `retain`, in ms. The queue's clock can jump when the machine resumes. */
const MAX_WAIT = 60_000;
/** Maximum number of ranges that one sweep examines, and that one commit deletes from the store. */
const MAX_RANGES = 4096;
/** Maximum number of messages whose age one sweep checks. */
const MAX_AGES = 4096;

/**
 * Deletes the messages that every group has settled and that `retain` no longer covers, wherever they are in the queue.
 * They stop counting toward the limits one by one, and a stored chunk is deleted with its last message, unless
 * the `Compactor` cuts it earlier.
 */
export class Reclaimer {
  /** Messages that some group has settled. Each is examined again when another group settles it. */
  private readonly candidates = new LargeRanges();
  /** Removed messages whose chunks the store may still have. */
  private readonly unfreed = new LargeRanges();
  /** Messages up to this sequence number have reached the age `retain`. */
  private aged = { upTo: 0, retain: 0 };
  private window: ReadWindow | undefined = undefined;
  private isReading = false;
  private isStopped = false;
  private readonly timer = new Timer({ onTimer: () => this.sweep() });

  constructor(private readonly queue: Queue) {}

  /** Notes messages that may have become deletable. */
  examine(first: number, last: number): void {
    if (first > last) return;
    const { candidates, timer, queue } = this;
    // With `retain`, the timer waits for the oldest candidate.
    const isLate = first < (candidates.head()?.first ?? 0) && timer.deadline > queue.clock.now() + SWEEP_AFTER;
    candidates.add(first, last);
    if (!timer.active || isLate) this.sweepAfter(SWEEP_AFTER);
  }

  /** Examines all messages, after a restart or a change of the groups or of `retain`. */
  examineAll(): void {
    this.examine(this.queue.floor + 1, this.queue.last);
    if (this.timer.deadline > this.queue.clock.now() + SWEEP_AFTER) this.sweepAfter(SWEEP_AFTER);
  }

  /** Deletes up to `count` of the oldest settled messages, also retained ones. Returns false if there are none. */
  deleteOldest(count: number): boolean {
    const { candidates, queue } = this;
    const { depth } = queue;
    candidates.remove(0, queue.floor);
    while (candidates.size > 0) {
      this.deleteUpTo(candidates.head()!.first + count - 1);
      if (queue.depth < depth) return true;
      this.firstSettled();
    }
    return false;
  }

  /** Frees the memory and the chunks of messages that have been removed from the middle of the queue. */
  removed(first: number, last: number): void {
    const { queue } = this;
    const hole = queue.removed.rangeOf(first);
    if (hole === undefined) return;
    const { cache } = queue.chunks;
    cache.free(hole);
    if (cache instanceof QueueContents) for (const end of [first, last]) cache.compact(end, queue);
    queue.sizeMeter.schedule();
    if (!queue.durable) this.freed(hole);
    else {
      this.unfreed.add(first, last);
      queue.compactor.removed(hole, last - first + 1);
      queue.changed(false);
    }
  }

  /** Returns the ranges whose chunks the next commit deletes. A chunk can span an earlier and a later removal. */
  takeFrees(): Range[] {
    const { unfreed, queue } = this;
    const holes: Range[] = [];
    unfreed.remove(0, queue.floor);
    while (unfreed.size > 0 && holes.length < MAX_RANGES) {
      const range = unfreed.head()!;
      const hole = queue.removed.rangeOf(range.first);
      unfreed.remove(0, (hole ?? range).last);
      if (hole !== undefined) holes.push(hole);
    }
    return holes;
  }

  /** Called when the store has recorded a removal, which from then on stands for the groups' states of its messages. */
  freed({ first, last }: Range): void {
    const { queue } = this;
    for (const group of queue.allGroups()) {
      if (group.states.forget(first, Math.min(last, group.next - 1))) group.changed(false);
    }
    if (this.unfreed.size > 0 && !queue.pending.hasRecord) queue.changed(false);
  }

  /** Repeats a sweep that was skipped while the queue was being restored. */
  start(): void {
    if (this.candidates.size > 0 && !this.timer.active) this.sweepAfter(0);
  }

  stop(): void {
    this.isStopped = true;
    this.queue.timers.stop(this.timer);
  }

  private sweepAfter(ms: number): void {
    if (!this.isStopped) this.queue.timers.start(this.timer, ms);
  }

  private sweep(): void {
    const { queue, candidates } = this;
    const { retain } = queue.options;
    if (this.isReading || queue.host.isRestoring) return;
    if (retain !== this.aged.retain) this.aged = { upTo: 0, retain };
    const upTo = retain === 0 ? queue.last : this.aged.upTo;
    this.deleteUpTo(upTo);
    if (candidates.size === 0) return;
    const next = candidates.head()!.first <= upTo ? undefined : this.firstSettled();
    if (next !== undefined) void this.readAge(next);
    else if (candidates.size > 0) this.sweepAfter(0);
  }

  /** Drops the oldest candidates that cannot be deleted, so that a backlog is not read only to learn its age. */
  private firstSettled(): number | undefined {
    const { queue, candidates } = this;
    for (let count = 0; count < MAX_RANGES && candidates.size > 0; count++) {
      const { first, last } = candidates.head()!;
      const present = queue.firstFrom(first);
      if (present > first) {
        candidates.remove(first, present - 1);
        continue;
      }
      const settled = queue.groupSet.settledIn([{ first, last }]);
      candidates.remove(first, last);
      for (const part of settled) candidates.add(part.first, part.last);
      if (settled[0]?.first === first) return first;
    }
    return undefined;
  }

  private deleteUpTo(upTo: number): void {
    const { queue, candidates } = this;
    candidates.remove(0, queue.floor);
    for (let count = 0; count < MAX_RANGES && candidates.size > 0 && candidates.head()!.first <= upTo; count++) {
      const { first, last: end } = candidates.head()!;
      const last = Math.min(end, upTo);
      candidates.remove(first, last);
      const present = [...queue.removed.holes(Math.max(first, queue.floor + 1), last)];
      for (const range of queue.groupSet.settledIn(present)) queue.discard(range.first, range.last);
    }
  }

  /** Finds out how many messages from `sequence` on have reached the age `retain`, and continues when one has. */
  private async readAge(sequence: number): Promise<void> {
    const { queue, aged } = this;
    let wait = 0;
    this.isReading = true;
    try {
      this.window ??= new ReadWindow(queue);
      let chunk = await this.window.load(sequence);
      if (chunk === undefined) aged.upTo = sequence;
      for (let next = sequence, count = 0; chunk !== undefined && count < MAX_AGES; count++) {
        wait = storedAt(chunk.bytes, chunk.offsetOf(next)) + aged.retain - queue.time();
        if (wait > 0) break;
        aged.upTo = next;
        next = queue.firstFrom(next + 1);
        if (next > chunk.last) chunk = next > (this.candidates.last ?? 0) ? undefined : queue.chunks.find(next);
      }
    } catch (error) {
      const damage = damageOf(error);
      if (damage === undefined) wait = MAX_WAIT;
      else aged.upTo = Math.max(sequence, Math.min(damage.last, queue.last));
    }
    this.isReading = false;
    if (this.isStopped) return;
    if (aged.retain === queue.options.retain) this.deleteUpTo(aged.upTo);
    if (aged.retain !== queue.options.retain || (this.candidates.head()?.first ?? sequence) < sequence) wait = 0;
    this.sweepAfter(wait <= 0 ? 0 : Math.min(MAX_WAIT, Math.max(wait, Math.min(SWEEP_AFTER, aged.retain / 10))));
  }
}
