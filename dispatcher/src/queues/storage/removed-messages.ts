import { TrunklineError } from '@trunkline/proto';
import { PAGE_MESSAGES, pageOf } from '../groups/message-page.js';
import { LargeRanges } from '../large-ranges.js';
import { LazySet } from '../lazy-collections.js';
import { Ranges } from '../ranges.js';
import { RecordReader, RecordWriter } from './record-bytes.js';

/**
 * The set of messages removed from the middle of a queue. The set is stored as one record per block of sequence numbers
 * (page), so a change rewrites only one or two small records.
 */
export class RemovedMessages extends LargeRanges {
  /** Blocks of sequence numbers whose store records must be rewritten. */
  private readonly changed = new LazySet<number>();
  /**
   * Messages that are being moved to another queue. They count as removed on disk, but not in memory until the commit
   * succeeds.
   */
  private moving: Ranges | undefined = undefined;
  /** Messages that a redrive has passed to another queue, which has neither stored nor refused them yet. */
  redriving: Set<number> | undefined = undefined;

  constructor(private readonly durable: boolean) {
    super();
  }

  override add(first: number, last: number): void {
    this.changing(first - 1, last + 1);
    super.add(first, last);
    this.changing(first, first);
  }

  override remove(first: number, last: number): void {
    this.changing(first, last);
    super.remove(first, last);
    this.changing(last + 1, last + 1);
  }

  /** Sets whether a message is being moved to another queue. */
  setMoving(sequence: number, moving: boolean): void {
    this.moving ??= new Ranges();
    if (moving) this.moving.add(sequence, sequence);
    else this.moving.remove(sequence, sequence);
    this.changed.add(pageOf(sequence));
  }

  /** Schedules a rewrite of the store records that hold the removed ranges overlapping the given range. */
  private changing(first: number, last: number): void {
    if (!this.durable) return;
    for (const range of this.overlapping(first, last)) this.changed.add(pageOf(range.first));
  }

  /** Yields the store records that changed since the last call. A `null` record is empty and must be deleted. */
  *takeChanges(): Generator<readonly [page: number, record: Uint8Array | null]> {
    for (const page of this.changed) yield [page, this.encode(page)];
    this.changed.clear();
  }

  /** Returns the indexes of the blocks of sequence numbers that may have a record in the store. */
  storedPages(): Set<number> {
    const pages = new Set(this.changed);
    for (const { first } of this) pages.add(pageOf(first));
    return pages;
  }

  /**
   * Returns the ranges of removed messages to save in one store record, including messages that are being moved to
   * another queue.
   */
  private storedRanges(from: number, to: number): Ranges {
    const ranges = new Ranges();
    for (const { first, last } of this.overlapping(from, to)) if (first >= from) ranges.add(first, last);
    for (const { first, last } of this.moving?.overlapping(from, to) ?? []) {
      ranges.add(Math.max(first, from), Math.min(last, to));
    }
    return ranges;
  }

  private encode(page: number): Uint8Array | null {
    const start = page * PAGE_MESSAGES;
    const writer = new RecordWriter().integer(1);
    let end = start;
    let empty = true;
    for (const { first, last } of this.storedRanges(start, start + PAGE_MESSAGES - 1)) {
      writer.integer(first - end).integer(last - first);
      end = last;
      empty = false;
    }
    return empty ? null : writer.finish();
  }

  /**
   * Loads one store record of removed messages.
   * @throws TrunklineError STORE_DAMAGED if the record is malformed.
   */
  restore(page: number, record: Uint8Array): void {
    const reader = new RecordReader(record);
    reader.integer();
    for (let end = page * PAGE_MESSAGES; !reader.done;) {
      const first = end + reader.integer();
      end = first + reader.integer();
      if (!Number.isSafeInteger(end))
        throw new TrunklineError('STORE_DAMAGED', 'the record of removed messages cannot be read');
      super.add(first, end);
    }
  }
}
