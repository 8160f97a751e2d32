import { RecordReader, RecordWriter } from '../storage/record-bytes.js';

/** Consecutive publish numbers whose messages have consecutive sequences. */
interface PublishedRange {
  number: number;
  count: number;
  sequence: number;
}

/** A queue remembers at most so many ranges of publish numbers of a publisher, and forgets the oldest first. */
export const PUBLISHER_RANGES = 1024;
/** With more ranges than this in the record that every commit writes, the older ones move into one of their own. */
const MAX_NEWER = 64;
/** So many stay, as the last one still grows, and a number that was refused and sent again comes between them. */
const KEPT_NEWER = 8;

/** The records of one publisher: `newer` changes with each of its commits, `older` now and then. */
export interface PublisherRecords {
  readonly newer: Uint8Array;
  /** Undefined where the one in the store still holds. */
  readonly older: Uint8Array | undefined;
}

/** Which publish numbers of a publisher were stored, and with which sequences. */
export class PublishedRanges {
  /** Of numbers up to here nothing is known but what `ranges` say. */
  private floor = 0;
  /** In the order of their numbers. */
  private ranges: PublishedRange[] = [];
  /** So many of them are as the older record in the store has them. */
  private older = 0;
  /** Whether the store may have an older record. */
  hasOlder = false;

  /** The highest number that is known of. */
  get last(): number {
    return endOf(this.ranges, this.floor);
  }

  get lastSequence(): number {
    return this.ranges.reduce((last, { sequence, count }) => Math.max(last, sequence + count - 1), 0);
  }

  /** The sequence of a number; undefined if it was never stored. */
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
      // the dropped range may be below the floor: a number that was refused once may be stored late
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

  /** Forgets messages above `sequence`. Returns whether there were any. */
  forgetAbove(sequence: number): boolean {
    if (this.lastSequence <= sequence) return false;
    this.older = 0;
    this.ranges = this.ranges.flatMap((range) => {
      const count = Math.min(range.count, sequence - range.sequence + 1);
      return count > 0 ? [{ ...range, count }] : [];
    });
    return true;
  }

  // ---- the store ----

  /** Encodes all ranges as one record, which `decode` reads. */
  encode(): Uint8Array {
    return encode(this.floor, this.ranges);
  }

  takeChanges(): PublisherRecords {
    const { ranges, floor } = this;
    let older: Uint8Array | undefined;
    if (ranges.length - this.older > MAX_NEWER) {
      this.older = ranges.length - KEPT_NEWER;
      this.hasOlder = true;
      older = encode(floor, ranges.slice(0, this.older));
    }
    if (this.older === 0) return { newer: encode(floor, ranges), older };
    const [before, newer] = [ranges[this.older - 1]!, ranges.slice(this.older)];
    return { newer: encode(before.number + before.count - 1, newer), older };
  }

  /** Records that were taken last were not stored. */
  notStored(): void {
    this.older = 0;
  }

  /** @throws TrunklineError STORE_DAMAGED */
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

  /** Adds what the older record has. @throws TrunklineError STORE_DAMAGED */
  restoreOlder(record: Uint8Array): void {
    this.hasOlder = true;
    const { floor, ranges } = PublishedRanges.decode(record);
    // one that does not end where the newer one begins was left over when that took back everything
    if (ranges.length === 0 || endOf(ranges, 0) !== this.floor) return;
    this.floor = floor;
    this.older = ranges.length;
    this.ranges = [...ranges, ...this.ranges];
    this.forgetOldest();
  }
}

/** The last number of some ranges. */
function endOf(ranges: readonly PublishedRange[], floor: number): number {
  const last = ranges[ranges.length - 1];
  return last === undefined ? floor : Math.max(floor, last.number + last.count - 1);
}

function encode(floor: number, ranges: readonly PublishedRange[]): Uint8Array {
  const writer = new RecordWriter().integer(1).integer(floor).integer(ranges.length);
  let number = floor;
  let sequence = 0;
  for (const range of ranges) {
    // sequences may go back: a message that was refused and sent again has a higher one than its successors
    const back = range.sequence < sequence ? 1 : 0;
    writer.integer(range.number - number).integer(range.count * 2 + back);
    writer.integer(back ? sequence - range.sequence : range.sequence - sequence);
    number = range.number + range.count;
    sequence = range.sequence + range.count;
  }
  return writer.finish();
}
