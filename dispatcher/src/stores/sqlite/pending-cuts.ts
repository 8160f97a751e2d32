import { LargeRanges } from '../../queues/large-ranges.js';
import { SPLIT_BYTES, StoreDamage } from '../../queues/storage/store.js';
import { isCorrupt } from './faults.js';
import type { Segment } from './segment.js';
import type { Transactions } from './transactions.js';

/** Maximum number of chunks, and of bytes in them, that one step examines. */
const STEP_CHUNKS = 16;
const STEP_BYTES = 1024 * 1024;
/** A split counts as this share of a chunk. It uses up the bytes instead, unless the chunk has been split already. */
const SPLIT_COST = 1 / 16;

/** The pending work in one segment. */
interface Cuts {
  /** The messages to cut out of their chunks. */
  readonly deleted: LargeRanges;
  /** The messages whose chunks are to be split. */
  readonly split: LargeRanges;
}

/** The chunks that background cleanup still has to cut or split. A crash forgets them, and the queues name them again. */
export class PendingCuts {
  private readonly segments = new Map<Segment, Cuts>();

  constructor(private readonly transactions: Transactions) {}

  get isEmpty(): boolean {
    return this.segments.size === 0;
  }

  add(segment: Segment, first: number, last: number): void {
    this.cutsOf(segment).deleted.add(first, last);
  }

  addSplit(segment: Segment, first: number, last: number): void {
    this.cutsOf(segment).split.add(first, last);
  }

  /** Forgets the pending splits. A queue asks again if it keeps reading single messages of a chunk. */
  dropSplits(): void {
    for (const { split } of this.segments.values()) split.remove(0, Number.MAX_SAFE_INTEGER);
  }

  private cutsOf(segment: Segment): Cuts {
    const cuts = this.segments.get(segment) ?? { deleted: new LargeRanges(), split: new LargeRanges() };
    this.segments.set(segment, cuts);
    return cuts;
  }

  /** Extends a pending cut or split to a freed range, which may cover a chunk that will exist only afterwards. */
  widen(segment: Segment, first: number, last: number): void {
    const cuts = this.segments.get(segment);
    if (cuts === undefined) return;
    if (cuts.deleted.countIn(first, last) + cuts.split.countIn(first, last) > 0) cuts.deleted.add(first, last);
  }

  /**
   * Cuts a few chunks, each in its own transaction. A chunk stays whole if it is damaged, or if the write fails.
   * @param reserve Accounts for the bytes that are about to be written, or returns false if they do not fit.
   */
  step(reserve: (bytes: number) => boolean): void {
    const budget = { chunks: STEP_CHUNKS, bytes: STEP_BYTES };
    for (const [segment, cuts] of this.segments) {
      while (cuts.deleted.size + cuts.split.size > 0) {
        if (budget.chunks <= 0 || budget.bytes <= 0) return;
        budget.chunks -= cuts.split.size > 0 ? SPLIT_COST : 1;
        try {
          budget.bytes -= this.cutFirst(segment, cuts, reserve);
        } catch (error) {
          if (!isCorrupt(error) && !(error instanceof StoreDamage)) throw error;
        }
      }
      this.segments.delete(segment);
    }
  }

  /** Rewrites the next chunk, and returns its size. Splits come first, because reads are expensive until then. */
  private cutFirst(segment: Segment, { deleted, split }: Cuts, reserve: (bytes: number) => boolean): number {
    const ranges = split.size > 0 ? split : deleted;
    const { first, last } = ranges.head()!;
    let passed = last;
    try {
      const row = first < (segment.end ?? 0) ? segment.seek(Math.max(first, segment.base + 1)) : undefined;
      if (row === undefined || row.first > last) return 0;
      passed = row.last;
      if (ranges === split && (row.size <= SPLIT_BYTES || row.first === row.last)) return 0;
      // The last message of a segment determines the next sequence number.
      deleted.remove(segment.end!, segment.end!);
      const kept = [...deleted.holes(row.first, row.last)];
      deleted.remove(row.first, row.last);
      const parts = segment.partsOf(row, kept, ranges === split ? SPLIT_BYTES : undefined);
      if (parts !== undefined && reserve(parts.reduce((sum, { bytes }) => sum + bytes.length, 0)))
        this.transactions.runWithoutFlush(() => segment.replace(row, parts));
      return row.size;
    } finally {
      ranges.remove(0, passed);
    }
  }
}
