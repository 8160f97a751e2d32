import { type Range, Ranges } from '../ranges.js';
import { RecordReader, RecordWriter } from '../storage/record-bytes.js';

/** The journal is stored like a page of message states with this index. */
export const JOURNAL_PAGE = -1;
/** Number of ranges above which the pages are written instead. */
const MAX_RANGES = 512;

/**
 * The messages that a group of an ordered queue has settled since their pages were last written. Keys that have published
 * in batches each advance in a page of their own, so a commit would otherwise encode and write a page for every job.
 */
export class SettledJournal {
  /** Indexes of the pages whose records are out of date. */
  readonly pages = new Set<number>();
  private ranges = new Ranges();
  private isChanged = false;
  /** Whether the record is in the store or in an unfinished commit. */
  isStored = false;

  get isFull(): boolean {
    return this.ranges.length > MAX_RANGES;
  }

  add(first: number, last: number): void {
    this.ranges.add(first, last);
    this.isChanged = true;
  }

  /** Empties the journal, and returns the pages that the same commit must write. */
  clear(): number[] {
    const pages = [...this.pages];
    this.pages.clear();
    this.isChanged ||= this.ranges.size > 0;
    this.ranges = new Ranges();
    return pages;
  }

  /** Makes the next commit replace whatever record the store has. */
  rewrite(): void {
    this.isChanged = true;
    this.isStored = true;
  }

  /** Returns the record for the next commit, null to delete it, or undefined if it is unchanged. */
  takeRecord(position: number): Uint8Array | null | undefined {
    const { ranges, isStored } = this;
    const { size } = ranges;
    ranges.remove(0, position);
    if (!this.isChanged && ranges.size === size) return undefined;
    this.isChanged = false;
    this.isStored = ranges.size > 0;
    if (!this.isStored) return isStored ? null : undefined;
    const writer = new RecordWriter().integer(1);
    let end = 0;
    for (const { first, last } of ranges) {
      writer.integer(first - end).integer(last - first);
      end = last;
    }
    return writer.finish();
  }
}

/** @throws TrunklineError STORE_DAMAGED if the record is malformed. */
export function decodeJournal(bytes: Uint8Array): Range[] {
  const reader = new RecordReader(bytes);
  const ranges: Range[] = [];
  reader.integer();
  while (!reader.done) {
    const first = (ranges.at(-1)?.last ?? 0) + reader.integer();
    ranges.push({ first, last: first + reader.integer() });
  }
  return ranges;
}
