import { LargeRanges } from '../../queues/large-ranges.js';
import { StoreDamage } from '../../queues/storage/store.js';
import { isCorrupt } from './faults.js';
import type { Segment } from './segment.js';
import type { Transactions } from './transactions.js';

/** Maximum number of chunks, and of bytes in them, that one step examines. */
const STEP_CHUNKS = 16;
const STEP_BYTES = 1024 * 1024;

/**
 * The deleted messages that background cleanup still has to cut out of their chunks. A crash forgets them, and the queues
 * name them again.
 */
export class PendingCuts {
  private readonly segments = new Map<Segment, LargeRanges>();

  constructor(private readonly transactions: Transactions) {}

  get isEmpty(): boolean {
    return this.segments.size === 0;
  }

  add(segment: Segment, first: number, last: number): void {
    const ranges = this.segments.get(segment) ?? new LargeRanges();
    ranges.add(first, last);
    this.segments.set(segment, ranges);
  }

  /** Extends a pending cut to a freed range, which may cover a chunk that will exist only after that cut. */
  widen(segment: Segment, first: number, last: number): void {
    const ranges = this.segments.get(segment);
    if (ranges !== undefined && ranges.countIn(first, last) > 0) ranges.add(first, last);
  }

  /**
   * Cuts a few chunks, each in its own transaction. A chunk stays whole if it is damaged, or if the write fails.
   * @param reserve Accounts for the bytes that are about to be written, or returns false if they do not fit.
   */
  step(reserve: (bytes: number) => boolean): void {
    const budget = { chunks: STEP_CHUNKS, bytes: STEP_BYTES };
    for (const [segment, ranges] of this.segments) {
      while (ranges.size > 0) {
        if (budget.chunks-- <= 0 || budget.bytes <= 0) return;
        try {
          budget.bytes -= this.cutFirst(segment, ranges, reserve);
        } catch (error) {
          if (!isCorrupt(error) && !(error instanceof StoreDamage)) throw error;
        }
      }
      this.segments.delete(segment);
    }
  }

  /** Cuts the first chunk that has messages in the ranges, and returns its size. */
  private cutFirst(segment: Segment, ranges: LargeRanges, reserve: (bytes: number) => boolean): number {
    const { first, last } = ranges.head()!;
    let passed = last;
    try {
      const row = first < (segment.end ?? 0) ? segment.seek(Math.max(first, segment.base + 1)) : undefined;
      if (row === undefined || row.first > last) return 0;
      passed = row.last;
      // The last message of a segment determines the next sequence number.
      ranges.remove(segment.end!, segment.end!);
      const parts = segment.partsOf(row, [...ranges.holes(row.first, row.last)]);
      if (parts !== undefined && reserve(parts.reduce((sum, { bytes }) => sum + bytes.length, 0)))
        this.transactions.runWithoutFlush(() => segment.replace(row, parts));
      return row.size;
    } finally {
      ranges.remove(0, passed);
    }
  }
}
