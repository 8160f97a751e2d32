import { TrunklineError } from '@trunkline/proto';
import type { Columns, ListColumn, Moment } from '../../core/columns.js';
import type { Core } from '../../core/core.js';
import { sleep } from '../../core/waiting.js';
import type { List } from './list.js';

/**
 * Maximum number of rows per live list for which rates are tracked.
 * @limit Rows of a list with rates | {count} | Rejected
 */
const MAX_RATED_ROWS = 1_000_000;
/** Counters are stored in fixed blocks of 2^10 rows, because a single array would have to be copied as it grows. */
const BLOCK_BITS = 10;
const BLOCK_MASK = 2 ** BLOCK_BITS - 1;

/**
 * Offset of the first counter in a row's record. The record starts with the row's ID and the number of its last sample.
 */
const FIRST_COUNTER = 2;
const NO_OWNER = 0;
/**
 * Returns the owner ID to store in a row's rate record. The ID shows whether the record has since been reused for
 * another row. Rows with non-numeric keys all get ID 1, because their records are cleared before reuse.
 */
const ownerOf = (key: unknown): number => (typeof key === 'number' ? key : 1);

/** Minimum interval over which rates are measured, in milliseconds, regardless of how often watchers refresh. */
const MIN_INTERVAL_MS = 900;
/** Interval of the first measurement, in milliseconds. It is shorter, because the first update waits for it. */
const FIRST_INTERVAL_MS = 500;

/** The rate tracker of a live view, and the view's refresh interval in milliseconds. */
export interface LiveRates {
  readonly rates: Rates;
  readonly every: number;
}

/** One pass over all rows that samples their counters. */
interface Sample<Row> {
  note(row: Row): void;
  end(core: Core): Promise<void>;
}

const countersOf = <Row>({ columns }: List<Row>): [string, ListColumn<Row>][] =>
  Object.entries(columns).filter(([, { counts }]) => counts === true);

/** Tracks the counters of all rows between samples, so that a list can be sorted by current rates. */
export class Rates {
  /** Slot index by row key, for lists that do not provide their own index. */
  private readonly places = new Map<unknown, number>();
  private readonly free: number[] = [];
  /**
   * Storage for one fixed-size record (slot) per row: the row's ID, the number of its last sample, its counters and
   * their rates.
   */
  private readonly blocks: Float64Array[] = [];
  /** Number of values per slot. */
  private width = 0;
  private samples = 0;
  /** Start and end of the latest sample. Sampling a long list can take longer than the refresh interval. */
  private sampledAt = Number.NEGATIVE_INFINITY;
  private endedAt = Number.NEGATIVE_INFINITY;
  /** Earliest time of the next sample. */
  private dueAt = Number.NEGATIVE_INFINITY;
  private baseline: Promise<void> | undefined = undefined;
  private full = false;

  /**
   * Resolves when the next sample will yield current rates. Without a recent sample to compare with, this takes a
   * baseline first, because an average over a long time would show traffic on a stream that has long been dead.
   * @param scan Scans the list with this tracker.
   */
  prepare(core: Core, every: number, scan: () => Promise<void>): Promise<void> | undefined {
    if (core.now() - this.endedAt > 2 * every + MIN_INTERVAL_MS) {
      this.baseline ??= this.takeBaseline(core, scan).finally(() => {
        this.baseline = undefined;
      });
    }
    return this.baseline;
  }

  private async takeBaseline(core: Core, scan: () => Promise<void>): Promise<void> {
    await scan();
    const left = Math.max(0, this.sampledAt + FIRST_INTERVAL_MS - core.now());
    await sleep(core.context.timers, left);
    this.dueAt = Number.NEGATIVE_INFINITY;
  }

  /** Starts a new sample. Returns undefined if the previous sample is too recent, in which case its rates remain valid. */
  begin<Row>(list: List<Row>, at: Moment): Sample<Row> | undefined {
    const { now } = at;
    if (now < this.dueAt) return undefined;
    const seconds = Math.max(0.001, (now - this.sampledAt) / 1000);
    const values = countersOf(list).map(([, { value }]) => value as (row: Row, at: Moment) => number);
    const size = values.length;
    this.width = FIRST_COUNTER + 2 * size;
    this.sampledAt = now;
    this.dueAt = now + MIN_INTERVAL_MS;
    this.full = false;
    const sample = ++this.samples;
    let seen = 0;
    const note = (row: Row) => {
      const place = list.place?.(row) ?? this.placeOf(list.key(row));
      if (place >= MAX_RATED_ROWS) {
        this.full = true;
        return;
      }
      seen++;
      const block = this.block(place);
      const first = this.start(place);
      const owner = ownerOf(list.key(row));
      const isNew = block[first] !== owner;
      if (isNew) block.fill(0, first, first + this.width);
      block[first] = owner;
      block[first + 1] = sample;
      for (let index = first + FIRST_COUNTER; index < first + FIRST_COUNTER + size; index++) {
        const count = values[index - first - FIRST_COUNTER]!(row, at);
        const before = isNew && list.inheritsCounters === true ? count : block[index]!;
        // If a counter has decreased, assume that it was reset to 0.
        block[index + size] = (count >= before ? count - before : count) / seconds;
        block[index] = count;
      }
    };
    const end = async (core: Core) => {
      await this.forget(core, sample, seen);
      this.endedAt = core.now();
    };
    return { note, end };
  }

  private block(place: number): Float64Array {
    const { blocks, width } = this;
    const index = place >> BLOCK_BITS;
    const block = blocks[index] ?? new Float64Array((BLOCK_MASK + 1) * width);
    blocks[index] = block;
    return block;
  }

  /** Returns the offset of a slot within its block. */
  private start(place: number): number {
    return (place & BLOCK_MASK) * this.width;
  }

  /** Returns the slot of a row key, allocating a slot if necessary. */
  private placeOf(key: unknown): number {
    const { places, free } = this;
    const known = places.get(key);
    if (known !== undefined) return known;
    if (places.size >= MAX_RATED_ROWS) return MAX_RATED_ROWS;
    const place = free.pop() ?? places.size;
    places.set(key, place);
    return place;
  }

  /** Frees the slots of deleted rows once there are enough of them to justify a scan. */
  private async forget({ background }: Core, sample: number, seen: number): Promise<void> {
    const { places, free } = this;
    if (places.size <= seen + (seen >> 3)) return;
    await background.each(places.entries(), ([key, place]) => {
      const block = this.block(place);
      const first = this.start(place);
      if (block[first + 1] === sample) return undefined;
      block[first] = NO_OWNER;
      places.delete(key);
      free.push(place);
      return undefined;
    });
  }

  /** Returns a getter for a row's rate per second of the counter at `index`. */
  reader<Row>(list: List<Row>, index: number): (row: Row) => number {
    return (row) => {
      const place = list.place?.(row) ?? this.places.get(list.key(row));
      const block = place === undefined ? undefined : this.blocks[place >> BLOCK_BITS];
      if (place === undefined || block === undefined) return 0;
      const first = this.start(place);
      if (block[first] !== ownerOf(list.key(row))) return 0;
      return Math.round(block[first + ((this.width + FIRST_COUNTER) >> 1) + index]!);
    };
  }

  /** @throws TrunklineError LIMIT_EXCEEDED if the last sample exceeded `MAX_RATED_ROWS`. */
  check(): void {
    if (!this.full) return;
    throw new TrunklineError(
      'LIMIT_EXCEEDED',
      `rates are not available for more than ${MAX_RATED_ROWS} rows: retry without "rates"`,
    );
  }
}

/**
 * Reference-counted rate trackers. All watchers of a list share one tracker, regardless of their sort order and filter.
 */
export class SharedRates {
  private readonly used = new Map<string, { readonly rates: Rates; users: number }>();

  /** @param subject Key that identifies the rows of the list (see `subjectOf`). */
  acquire(subject: string): Rates {
    let entry = this.used.get(subject);
    if (entry === undefined) {
      entry = { rates: new Rates(), users: 0 };
      this.used.set(subject, entry);
    }
    entry.users++;
    return entry.rates;
  }

  release(subject: string): void {
    const entry = this.used.get(subject);
    if (entry !== undefined && --entry.users === 0) this.used.delete(subject);
  }
}

/** Returns the columns of a list with every counter replaced by its rate. */
export function ratedColumns<Row>(list: List<Row>, rates: Rates): Columns<Row> {
  const names = countersOf(list).map(([name]) => name);
  return Object.fromEntries(
    Object.entries(list.columns).map(([name, column]) => {
      const index = names.indexOf(name);
      return [name, index < 0 ? column : { ...column, value: rates.reader(list, index) }];
    }),
  );
}
