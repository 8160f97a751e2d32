import { Timer } from '@trunkline/proto';
import { LargeRanges } from '../large-ranges.js';
import type { Queue } from '../queue.js';
import type { Range } from '../ranges.js';
import type { CachedChunk } from './cached-chunk.js';

/** Minimum time for which a message stays before its chunk is examined, in ms. Most chunks are deleted whole meanwhile. */
const EXAMINE_AFTER = 500;
/** Number and size of the reads in one step, and the time between two steps, in ms. */
const STEP_READS = 16;
const READ_BYTES = 64 * 1024;
const STEP_EVERY = 20;
/** Bytes that the store needs for a chunk in addition to its messages. */
const CHUNK_OVERHEAD = 64;
/** Deleted messages of a smaller total size are not worth a write. */
const MIN_GAIN = 512;

/**
 * Cuts the deleted messages out of a stored chunk that other messages keep alive. It does so once that halves the chunk,
 * so all rewrites of a chunk together are no larger than the chunk.
 */
export class Compactor {
  /** Messages next to deleted ones. They wait in `recent` for one period, and are examined in the next. */
  private recent = new LargeRanges();
  private due = new LargeRanges();
  /** The deleted messages that the next commit cuts out of their chunks. */
  private cuts: Range[] = [];
  /** The floor at the previous period, and the floor from which the oldest chunk may be worth cutting. */
  private head = { seen: 0, worthFrom: 0 };
  /** The number of messages that had been deleted at the last `squeeze`. */
  private squeezedAt = 0;
  private isSqueezing = false;
  private isReading = false;
  private isStopped = false;
  private readonly timer = new Timer({ onTimer: () => void this.step() });

  constructor(private readonly queue: Queue) {}

  /** Notes a range of removed messages that is new or has grown. */
  removed({ first, last }: Range): void {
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
    for (let reads = 0; reads < STEP_READS && due.size > 0 && !this.isStopped; ) {
      const sequence = due.head()!.first;
      due.remove(sequence, sequence);
      if (!this.isLive(sequence)) continue;
      reads++;
      // The cache may have a chunk that the store has cut already. The consumers report an unreadable chunk.
      const chunks = await queue.chunks.read(sequence, due.size > 0 ? READ_BYTES : 1).catch(() => []);
      for (const chunk of this.isStopped ? [] : chunks) this.examine(chunk);
    }
    this.isReading = false;
    if (due.size > 0) return this.stepAfter(STEP_EVERY);
    this.isSqueezing = false;
    [this.due, this.recent] = [this.recent, due];
    head.seen = queue.floor;
    if (this.due.size > 0 || (queue.depth > 0 && queue.floor >= head.worthFrom)) this.stepAfter(EXAMINE_AFTER);
  }

  private examine(chunk: CachedChunk): void {
    const { floor, removed } = this.queue;
    const { first, last, size } = chunk;
    this.due.remove(first, last);
    const startOf = (sequence: number) => (sequence > last ? size : chunk.offsetOf(sequence));
    const deleted: Range[] = floor >= first ? [{ first, last: Math.min(floor, last) }] : [];
    for (const hole of removed.overlapping(first, last))
      deleted.push({ first: Math.max(hole.first, first), last: Math.min(hole.last, last) });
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
  }
}
