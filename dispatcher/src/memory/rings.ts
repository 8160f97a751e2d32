import type { Clock, Log } from '@trunkline/proto/internal';
import { RingHeap } from './ring-heap.js';

/** Minimum time between two warnings, and the time for which the problem list mentions a shortening, in ms. */
const REPORT_INTERVAL = 60_000;

/** The rings of all streams. They give up old responses, the largest ring first, and each keeps its newest. */
export class Rings {
  /** The rings of pushed streams without subscribers, which also have a limit of their own. */
  readonly unread = new RingHeap();
  readonly others = new RingHeap();
  /** Number of responses that rings have given up since startup. */
  evictions = 0;
  /** Size of those responses, in bytes. */
  evictedBytes = 0;
  /** The part of `oldBytes` that a measurement of the process misses. */
  nativeBytes = 0;
  private shortenedAt = Number.NEGATIVE_INFINITY;
  private warnedAt = Number.NEGATIVE_INFINITY;

  constructor(
    private readonly clock: Clock,
    private readonly log: Log,
  ) {}

  /** Bytes that shortening can release. */
  get oldBytes(): number {
    return this.unread.oldBytes + this.others.oldBytes;
  }

  addNative(bytes: number): void {
    this.nativeBytes += bytes;
  }

  get wereShortenedRecently(): boolean {
    return this.clock.now() - this.shortenedAt < REPORT_INTERVAL;
  }

  /** Releases at least `bytes`, or else all old responses, from one heap or both. Returns the released size. */
  shorten(bytes: number, heap?: RingHeap): number {
    const before = this.oldBytes;
    while (before - this.oldBytes < bytes) {
      const { largest } = heap ?? this.heapWithLargest;
      if (largest === undefined) break;
      largest.discardOldest();
      this.evictions++;
    }
    const released = before - this.oldBytes;
    this.evictedBytes += released;
    if (released > 0) this.report();
    return released;
  }

  private get heapWithLargest(): RingHeap {
    const { unread, others } = this;
    return (unread.largest?.oldBytes ?? 0) > (others.largest?.oldBytes ?? 0) ? unread : others;
  }

  private report(): void {
    this.shortenedAt = this.clock.now();
    if (this.shortenedAt - this.warnedAt < REPORT_INTERVAL) return;
    this.warnedAt = this.shortenedAt;
    this.log.warn(
      { evictions: this.evictions },
      'shortened the largest rings to save memory, so resuming subscribers may get gaps: lower "keep" or raise memory.limit',
    );
  }
}
