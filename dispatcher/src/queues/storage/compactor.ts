import { Timer } from '@trunkline/proto/internal';
import { MIB } from '../../options/units.js';
import { LargeRanges } from '../large-ranges.js';
import type { Queue } from '../queue.js';
import type { Range } from '../ranges.js';
import type { CachedChunk } from './cached-chunk.js';
import { MAX_READ_RANGES } from './chunk-source.js';
import { ORDERED_CHUNK_BYTES } from './store.js';

/** Minimum time for which a message stays before its chunk is examined, in ms. Most chunks are deleted whole meanwhile. */
const EXAMINE_AFTER = 500;
/** Maximum number of such periods for which the deletions of a small share of a queue are collected. */
const MAX_PERIODS = 20;
/** Deletions are not collected while the store has less free space than this. */
const LOW_SPACE = 64 * MIB;
/** Number and size of the reads in one step, and the time between two steps, in ms. */
const STEP_READS = 8;
const READ_BYTES = 512 * 1024;
const STEP_EVERY = 20;
/** Bytes that the store needs for a chunk in addition to its messages. */
const CHUNK_OVERHEAD = 64;
/** Deleted messages of a smaller total size are not worth a write. */
const MIN_GAIN = 512;
/** A chunk is split each time that reads have discarded this many times its size, which bounds the cost of both. */
const SPLIT_AFTER = 3;

/**
 * Cuts the deleted messages out of a stored chunk that other messages keep alive. It does so once that halves the chunk,
 * so all cuts of a chunk together write no more than the chunk. It also splits large chunks that are read for single
 * messages, because a chunk can be read and verified only as a whole.
 */
export class Compactor {
  /** Messages next to deleted ones. They wait in `recent` for at least one period, and are examined in the next. */
  private recent = new LargeRanges();
  private due = new LargeRanges();
  /** The number of periods since `recent` began, and the number of messages that have been deleted in them. */
  private collected = { periods: 0, messages: 0 };
  /** The deleted messages that the next commit cuts out of their chunks. */
  private cuts: Range[] = [];
  private splits: Range[] = [];
  /** The bytes of large chunks that were read and discarded since the last split. */
  private waste = 0;
  /** The floor at the previous period, and the floor from which the oldest chunk may be worth cutting. */
  private head = { seen: 0, worthFrom: 0 };
  /** The number of messages that had been deleted at the last `squeeze`. */
  private squeezedAt = 0;
  private isSqueezing = false;
  private isReading = false;
  private isStopped = false;
  private readonly timer = new Timer({ onTimer: () => void this.step() });

  constructor(private readonly queue: Queue) {}

  /** Notes a range of removed messages that is new or has grown by `count`. */
  removed({ first, last }: Range, count: number): void {
    this.collected.messages += count;
    for (const neighbor of [first - 1, last + 1]) if (this.isLive(neighbor)) this.recent.add(neighbor, neighbor);
    if (this.recent.size > 0) this.stepAfter(EXAMINE_AFTER);
  }

  /** Notes that messages have been deleted at the head of the queue. */
  floorRaised(): void {
    if (this.queue.floor >= this.head.worthFrom) this.stepAfter(EXAMINE_AFTER);
  }

  /** Cuts out all deleted messages, however few a chunk has, because the queue cannot move without their space. */
  squeeze(): void {
    const { queue, due } = this;
    if (queue.last - queue.depth === this.squeezedAt) return;
    this.squeezedAt = queue.last - queue.depth;
    this.isSqueezing = true;
    queue.trimChunks();
    due.add(queue.floor + 1, queue.floor + 1);
    for (const { first, last } of queue.removed)
      for (const neighbor of [first - 1, last + 1]) due.add(neighbor, neighbor);
    queue.timers.stop(this.timer);
    this.stepAfter(0);
  }

  takeCuts(): Range[] {
    return this.cuts.splice(0);
  }

  takeSplits(): Range[] {
    return this.splits.splice(0);
  }

  /** Notes that a chunk was read from the store, and that some of its bytes were not needed. */
  wasted(chunk: CachedChunk, bytes: number): void {
    const { first, last, size } = chunk;
    if (size <= ORDERED_CHUNK_BYTES || bytes < 0.75 * size || first === last) return;
    this.waste += bytes;
    // The keys of an ordered queue would keep reading such a chunk, which an earlier release or configuration wrote.
    const tolerated = this.queue.options.order === 'key' ? 0 : SPLIT_AFTER * size;
    if (this.waste < tolerated || this.splits.some((split) => split.first === first)) return;
    this.waste = 0;
    this.splits.push({ first, last });
    // Nothing would delete a part that has only deleted messages.
    for (const range of this.deletedIn(chunk)) this.cuts.push(range);
    this.queue.changed(false);
  }

  /** Adds a range to the next commit. */
  cut(range: Range): void {
    this.cuts.push(range);
    this.queue.changed(false);
  }

  stop(): void {
    this.isStopped = true;
    this.queue.timers.stop(this.timer);
  }

  private isLive(sequence: number): boolean {
    const { floor, last, removed } = this.queue;
    return sequence > floor && sequence <= last && !removed.has(sequence);
  }

  private stepAfter(ms: number): void {
    if (!this.timer.active && !this.isReading && !this.isStopped) this.queue.timers.start(this.timer, ms);
  }

  private async step(): Promise<void> {
    const { queue, due, head } = this;
    const rests = queue.floor === head.seen;
    if (rests && queue.floor >= head.worthFrom) {
      due.add(queue.floor + 1, queue.floor + 1);
      head.worthFrom = queue.floor + 1;
    }
    this.isReading = true;
    for (let reads = 0; reads < STEP_READS && due.size > 0 && !this.isStopped;) {
      const sequence = due.head()!.first;
      due.remove(sequence, Math.max(sequence, queue.floor, queue.firstFrom(sequence) - 1));
      if (!this.isLive(sequence)) continue;
      reads++;
      // The cache may have a chunk that the store has cut already. The consumers report an unreadable chunk.
      const chunks = await queue.chunks.read(sequence, READ_BYTES, this.nextDue()).catch(() => []);
      for (const chunk of this.isStopped ? [] : chunks) this.examine(chunk);
    }
    this.isReading = false;
    if (due.size > 0) return this.stepAfter(STEP_EVERY);
    this.isSqueezing = false;
    // Scattered deletions in a large queue would otherwise cause a read each.
    if (++this.collected.periods >= MAX_PERIODS || 2 * this.collected.messages >= queue.depth) this.endCollection();
    else if (this.recent.size > 0) void this.checkSpace();
    head.seen = queue.floor;
    if (this.due.size + this.recent.size > 0 || (queue.depth > 0 && queue.floor >= head.worthFrom))
      this.stepAfter(EXAMINE_AFTER);
  }

  /** Makes the next step examine the recent deletions. */
  private endCollection(): void {
    [this.due, this.recent] = [this.recent, this.due];
    this.collected = { periods: 0, messages: 0 };
  }

  /** Ends the collection early if any queue may need the space. */
  private async checkSpace(): Promise<void> {
    const { host } = this.queue;
    // A quota does not show in the free space.
    const isFull = host.refusal()?.code === 'STORE_FULL';
    // Monitoring reports a store that cannot be measured.
    const free = isFull ? 0 : (await host.store?.usage().catch(() => undefined))?.free;
    const isExamining = this.isReading || this.due.size > 0;
    if (free !== undefined && free < LOW_SPACE && !isExamining) this.endCollection();
  }

  /** Returns the next messages to examine. */
  private nextDue(): Range[] {
    const ranges: Range[] = [];
    for (const range of this.due) if (ranges.push(range) === MAX_READ_RANGES) break;
    return ranges.filter(({ first }) => this.isLive(first));
  }

  private deletedIn({ first, last }: Range): Range[] {
    const { floor, removed } = this.queue;
    const deleted: Range[] = floor >= first ? [{ first, last: Math.min(floor, last) }] : [];
    for (const hole of removed.overlapping(first, last))
      deleted.push({ first: Math.max(hole.first, first), last: Math.min(hole.last, last) });
    return deleted;
  }

  private examine(chunk: CachedChunk): void {
    const { floor } = this.queue;
    const { first, last, size } = chunk;
    this.due.remove(first, last);
    const startOf = (sequence: number) => (sequence > last ? size : chunk.offsetOf(sequence));
    const deleted = this.deletedIn(chunk);
    let gain = 0;
    for (const range of deleted) gain += startOf(range.last + 1) - startOf(range.first) - CHUNK_OVERHEAD;
    const needed = Math.max(MIN_GAIN, this.isSqueezing ? 0 : size / 2);
    if (gain >= needed) for (const range of deleted) this.cut(range);
    else if (first <= floor + 1 && floor < last) {
      // Do not read the chunk again for each message that a slow consumer finishes.
      let end = floor + 1;
      while (end < last && gain + startOf(end + 1) - startOf(floor + 1) < needed) end++;
      this.head.worthFrom = end;
    }
    // Each further deletion between the messages of this chunk causes another read.
    if (gain < needed && deleted.some((range) => range.first > floor)) this.wasted(chunk, size);
  }
}
