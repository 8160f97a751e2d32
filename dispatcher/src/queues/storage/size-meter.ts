import { Timer } from '@trunkline/proto/internal';
import { MIB } from '../../options/units.js';
import type { Queue } from '../queue.js';
import type { Range } from '../ranges.js';
import type { CachedChunk } from './cached-chunk.js';
import { MAX_READ_RANGES } from './chunk-source.js';

/** Time from a deletion to the measurement, in ms. Most chunks are deleted whole meanwhile. */
const MEASURE_AFTER = 500;
/** Time between the steps of one measurement, in ms, and the number of chunks that a step takes from memory. */
const STEP_EVERY = 10;
const STEP_CHUNKS = 1024;
/** Maximum size of a read for which a size limit waits. It must keep up with the publishers. */
const MAX_READ = 16 * MIB;

/** Reads the stored ranges that have lost some of their messages, so that a queue's size is that of the remaining ones. */
export class SizeMeter {
  private readonly timer = new Timer({ onTimer: () => this.step() });
  private state: 'idle' | 'reading' | 'stopped' = 'idle';
  /** Where the measurement continues. It passes over the queue once, however often the head changes meanwhile. */
  private next = 0;
  /** Kept until the next step, because a full queue measures the same chunk again after each deletion. */
  private lastRead: CachedChunk | undefined = undefined;

  /** @param onMeasured Called when sizes may have changed in the background. */
  constructor(
    private readonly queue: Queue,
    private readonly onMeasured: () => void,
  ) {}

  schedule(after = MEASURE_AFTER): void {
    if (!this.timer.active && this.state !== 'stopped') this.queue.timers.start(this.timer, after);
  }

  /**
   * Measures the start of a range. Returns false if it has to be read from the store, after which `onMeasured` is called.
   * @param wanted The number of bytes that the caller needs measured.
   */
  measure(range: Range, wanted = 0): boolean {
    const { queue } = this;
    const { chunkSizes, floor, removed } = queue;
    const first = queue.firstFrom(Math.max(range.first, floor + 1));
    const chunk = first > range.last ? undefined : this.find(first);
    if (chunk !== undefined) chunkSizes.measured([chunk], floor, removed);
    else if (first > range.last) chunkSizes.emptied(range.last);
    else if (this.state === 'idle') void this.read(first, range.last, wanted);
    return chunk !== undefined || first > range.last;
  }

  private find(sequence: number): CachedChunk | undefined {
    const { lastRead } = this;
    const isRead = lastRead !== undefined && lastRead.first <= sequence && sequence <= lastRead.last;
    return isRead ? lastRead : this.queue.chunks.find(sequence);
  }

  get isStopped(): boolean {
    return this.state === 'stopped';
  }

  stop(): void {
    this.state = 'stopped';
    this.queue.timers.stop(this.timer);
  }

  private step(): void {
    const { chunkSizes, floor } = this.queue;
    this.lastRead = undefined;
    const until = this.queue.clock.now() + STEP_EVERY / 2;
    let range = chunkSizes.unmeasured(floor, this.next);
    for (let count = 0; range !== undefined && count < STEP_CHUNKS && this.queue.clock.now() < until; count++) {
      this.next = range.first;
      if (!this.measure(range)) break;
      range = chunkSizes.unmeasured(floor, this.next);
    }
    if (range !== undefined) this.schedule(STEP_EVERY);
    else {
      this.next = 0;
      if (chunkSizes.unmeasured(floor) !== undefined) this.schedule();
    }
    this.onMeasured();
  }

  /** Returns the ranges for one read, or undefined to read ahead of a size limit that is dropping the oldest ranges. */
  private rangesFrom(first: number, last: number, wanted: number): Range[] | undefined {
    const { chunkSizes, floor } = this.queue;
    if (wanted > 0 && first === floor + 1 && chunkSizes.hasCoarseHead) return undefined;
    return [{ first, last }, ...chunkSizes.unmeasuredAfter(last, MAX_READ_RANGES)];
  }

  /** `ChunkSource.read` passes the chunks to `ChunkSizes`, as it does for the reads of consumers. */
  private async read(first: number, last: number, wanted: number): Promise<void> {
    const { queue } = this;
    let isUnreadable: boolean;
    this.state = 'reading';
    try {
      const chunks = await queue.chunks.read(
        first,
        Math.min(MAX_READ, MIB + wanted),
        this.rangesFrom(first, last, wanted),
      );
      [this.lastRead] = chunks;
      this.schedule();
      isUnreadable = (chunks[0]?.first ?? last + 1) > first;
      this.next = Math.max(this.next, (chunks.at(-1)?.last ?? 0) + 1);
    } catch {
      // The consumers report an unreadable chunk.
      isUnreadable = true;
    }
    if (this.state !== 'reading') return;
    this.state = 'idle';
    if (isUnreadable && first > queue.floor && !queue.removed.has(first)) queue.chunkSizes.unreadable(last);
    this.onMeasured();
  }
}
