import { RecordReader, RecordWriter } from '../storage/record-bytes.js';

/** Messages that are consecutive both in the publisher's numbering and in the queue's sequence numbers. */
interface PublishedRange {
  number: number;
  count: number;
  sequence: number;
}

/**
 * Maximum number of message ranges that a queue remembers per publisher for deduplication. The oldest range is evicted
 * first.
 */
const PUBLISHER_RANGES = 1024;
/**
 * Maximum number of deduplication ranges that are rewritten on every commit. Older ranges move to a second, rarely
 * written record.
 */
const MAX_NEWER = 64;
/**
 * Number of a publisher's newest deduplication ranges that are never moved to its rarely written record, because they
 * can still change.
 */
const MIN_NEWER = 8;

/**
 * A publisher's deduplication state, split into two store records. `newer` is rewritten on each commit and `older` only
 * occasionally.
 */
export interface PublisherRecords {
  readonly newer: Uint8Array;
  /** The record with the older deduplication ranges, or undefined if the stored copy is still current. */
  readonly older: Uint8Array | undefined;
}

/**
 * Maps the numbers that a publisher gave its messages (publish numbers) to queue sequence numbers, for deduplication.
 */
export class PublishedRanges {
  /**
   * The highest of the publisher's message numbers that has been evicted from the deduplication state. A lower number
   * can be looked up only if a remaining range contains it.
   */
  private floor = 0;
  /** The ranges of stored messages, sorted by the publisher's message number. */
  private ranges: PublishedRange[] = [];
  /**
   * Number of deduplication ranges, counted from the oldest, that are stored in the publisher's second, rarely written
   * record.
   */
  private older = 0;
  /** Whether the store may contain a second record with this publisher's older deduplication ranges. */
  hasOlder = false;

  /** The highest publisher-assigned message number that is known. */
  get last(): number {
    return endOf(this.ranges, this.floor);
  }

  get lastSequence(): number {
    return this.ranges.reduce((last, { sequence, count }) => Math.max(last, sequence + count - 1), 0);
  }

  /**
   * Returns the queue sequence number for a publisher-assigned message number, or undefined if that message was never
   * stored.
   */
  find(number: number): number | 'forgotten' | undefined {
    const { ranges } = this;
    for (let index = ranges.length - 1; index >= 0; index--) {
      const range = ranges[index]!;
      if (number >= range.number + range.count) break;
      if (number >= range.number) return range.sequence + number - range.number;
    }
    return number <= this.floor ? 'forgotten' : undefined;
  }

  add(number: number, count: number, sequence: number): void {
    const { ranges } = this;
    let index = ranges.length;
    while (index > 0 && ranges[index - 1]!.number > number) index--;
    if (index <= this.older) this.older = 0;
    const before = ranges[index - 1];
    if (
      before !== undefined &&
      before.number + before.count === number &&
      before.sequence + before.count === sequence
    ) {
      before.count += count;
      return;
    }
    ranges.splice(index, 0, { number, count, sequence });
    this.forgetOldest();
  }

  private forgetOldest(): void {
    while (this.ranges.length > PUBLISHER_RANGES) {
      const { number, count } = this.ranges.shift()!;
      // Never lower `floor`. Ranges can be evicted out of order, because a rejected message may be stored later on a
      // retry.
      this.floor = Math.max(this.floor, number + count - 1);
      if (this.older > 0) this.older--;
    }
  }

  remove(number: number, count: number): void {
    this.older = 0;
    this.ranges = this.ranges.flatMap((range) => {
      const end = range.number + range.count;
      if (end <= number || range.number >= number + count) return [range];
      const kept: PublishedRange[] = [];
      if (range.number < number) kept.push({ ...range, count: number - range.number });
      const skipped = number + count - range.number;
      if (end > number + count) {
        kept.push({ number: number + count, count: end - number - count, sequence: range.sequence + skipped });
      }
      return kept;
    });
  }

  /** Forgets the messages with a sequence number above `sequence`. Returns true if there were any. */
  forgetAbove(sequence: number): boolean {
    if (this.lastSequence <= sequence) return false;
    this.older = 0;
    this.ranges = this.ranges.flatMap((range) => {
      const count = Math.min(range.count, sequence - range.sequence + 1);
      return count > 0 ? [{ ...range, count }] : [];
    });
    return true;
  }

  // ---- Persistence ----

  /** Encodes all ranges as one record, which `decode` reads. */
  encode(): Uint8Array {
    return encode(this.floor, this.ranges);
  }

  takeChanges(): PublisherRecords {
    const { ranges, floor } = this;
    let older: Uint8Array | undefined;
    if (ranges.length - this.older > MAX_NEWER) {
      this.older = ranges.length - MIN_NEWER;
      this.hasOlder = true;
      older = encode(floor, ranges.slice(0, this.older));
    }
    if (this.older === 0) return { newer: encode(floor, ranges), older };
    const [before, newer] = [ranges[this.older - 1]!, ranges.slice(this.older)];
    return { newer: encode(before.number + before.count - 1, newer), older };
  }

  /** Forces a rewrite of the older deduplication ranges after a failed commit. */
  notStored(): void {
    this.older = 0;
  }

  /**
   * Decodes a publisher's record.
   * @throws TrunklineError STORE_DAMAGED if the record is malformed.
   */
  static decode(newer: Uint8Array): PublishedRanges {
    const decoded = new PublishedRanges();
    const reader = new RecordReader(newer);
    reader.integer();
    decoded.floor = reader.integer();
    let number = decoded.floor;
    let sequence = 0;
    for (let left = reader.integer(); left > 0; left--) {
      const first = number + reader.integer();
      const packed = reader.integer();
      const step = reader.integer();
      const count = Math.floor(packed / 2);
      const start = packed % 2 === 1 ? sequence - step : sequence + step;
      decoded.ranges.push({ number: first, count, sequence: start });
      number = first + count;
      sequence = start + count;
    }
    return decoded;
  }

  /**
   * Loads the publisher's older deduplication ranges from their separate store record.
   * @throws TrunklineError STORE_DAMAGED if the record is malformed.
   */
  restoreOlder(record: Uint8Array): void {
    this.hasOlder = true;
    const { floor, ranges } = PublishedRanges.decode(record);
    // The stored record of older deduplication ranges must end where the newer ranges begin. Otherwise the record is
    // obsolete and is ignored.
    if (ranges.length === 0 || endOf(ranges, 0) !== this.floor) return;
    this.floor = floor;
    this.older = ranges.length;
    this.ranges = [...ranges, ...this.ranges];
    this.forgetOldest();
  }
}

/** Returns the highest publisher-assigned message number in the ranges, or `floor` if that is higher. */
function endOf(ranges: readonly PublishedRange[], floor: number): number {
  const last = ranges[ranges.length - 1];
  return last === undefined ? floor : Math.max(floor, last.number + last.count - 1);
}

function encode(floor: number, ranges: readonly PublishedRange[]): Uint8Array {
  const writer = new RecordWriter().integer(1).integer(floor).integer(ranges.length);
  let number = floor;
  let sequence = 0;
  for (const range of ranges) {
    // The difference between sequence numbers can be negative, because a message that was rejected and retried is
    // stored after messages that were published later.
    const back = range.sequence < sequence ? 1 : 0;
    writer.integer(range.number - number).integer(range.count * 2 + back);
    writer.integer(back ? sequence - range.sequence : range.sequence - sequence);
    number = range.number + range.count;
    sequence = range.sequence + range.count;
  }
  return writer.finish();
}
