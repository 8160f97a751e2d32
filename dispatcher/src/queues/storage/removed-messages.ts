import { TrunklineError } from '@trunkline/proto';
import { PAGE_MESSAGES, pageOf } from '../groups/message-page.js';
import { Ranges } from '../ranges.js';
import { RecordReader, RecordWriter } from './record-bytes.js';

/**
 * Messages in the middle of a queue that no group gets any more. Ranges that begin in the same page share a record, however far
 * they reach, so a change costs one or two small records.
 */
export class RemovedMessages extends Ranges {
  /** Pages whose records have to be written. */
  private readonly changed = new Set<number>();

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

  /** Notes where the ranges begin that have a part in this one. */
  private changing(first: number, last: number): void {
    if (!this.durable) return;
    for (const range of this.overlapping(first, last)) this.changed.add(pageOf(range.first));
  }

  /** The records of what changed since they were asked for the last time, by page; `null` where nothing is left. */
  *takeChanges(): Generator<readonly [page: number, record: Uint8Array | null]> {
    for (const page of this.changed) yield [page, this.encode(page)];
    this.changed.clear();
  }

  /** Pages that may have a record. */
  storedPages(): Set<number> {
    const pages = new Set(this.changed);
    for (const { first } of this) pages.add(pageOf(first));
    return pages;
  }

  private encode(page: number): Uint8Array | null {
    const start = page * PAGE_MESSAGES;
    const writer = new RecordWriter().integer(1);
    let end = start;
    let empty = true;
    for (const { first, last } of this.overlapping(start, start + PAGE_MESSAGES - 1)) {
      if (first < start) continue;
      writer.integer(first - end).integer(last - first);
      end = last;
      empty = false;
    }
    return empty ? null : writer.finish();
  }

  /** @throws TrunklineError STORE_DAMAGED */
  restore(page: number, record: Uint8Array): void {
    const reader = new RecordReader(record);
    reader.integer();
    for (let end = page * PAGE_MESSAGES; !reader.done; ) {
      const first = end + reader.integer();
      end = first + reader.integer();
      if (!Number.isSafeInteger(end)) throw new TrunklineError('STORE_DAMAGED', 'removed messages cannot be read');
      super.add(first, end);
    }
  }
}
