import { TrunklineError } from '@trunkline/proto';
import type { Core } from '../../core/core.js';
import type { Columns, List, ListColumn, Moment } from './list.js';

/** Most rows of a live list whose counters are remembered until its next answer. */
const MAX_RATED_ROWS = 1_000_000;
/** Rows whose counters stand in one array: a larger one would have to be copied as it grows. */
const BLOCK_BITS = 10;
const BLOCK_MASK = 2 ** BLOCK_BITS - 1;

/** What stands of a row before its counters: its owner, and the last look. */
const FIRST_COUNTER = 2;
const NOBODY = 0;
/** Tells apart who has had a place one after the other. Where keys are no numbers, a place is cleared in between. */
const ownerOf = (key: unknown): number => (typeof key === 'number' ? key : 1);

/** Rates are those of at least this time, ms, however many look, and however often. */
const MEASURED_FOR = 900;

/** One way through all rows, on which their counters are noted. */
interface Look<Row> {
  note(row: Row): void;
  end(core: Core): Promise<void>;
}

const countersOf = <Row>({ columns }: List<Row>): [string, ListColumn<Row>][] =>
  Object.entries(columns).filter(([, { counts }]) => counts === true);

/** What the counters of all rows were at the last look: so a list can be sorted by what happens at the moment. */
export class Rates {
  /** Where each row stands in `blocks`, by its key, if the list gives its rows no places. */
  private readonly places = new Map<unknown, number>();
  private readonly free: number[] = [];
  /**
   * For each row: whose counters these are, the number of the last look at it, the counters, and what was added to each of them
   * a second.
   */
  private readonly blocks: Float64Array[] = [];
  /** Of a row. */
  private width = 0;
  private looks = 0;
  private lookedAt: number | undefined = undefined;
  private full = false;

  /**
   * Begins a look, if it is time for one; otherwise the rates of the last one stand.
   * @param startedAt since when the counters of the first look have counted
   */
  begin<Row>(list: List<Row>, at: Moment, startedAt: number): Look<Row> | undefined {
    const { now } = at;
    if (now - (this.lookedAt ?? Number.NEGATIVE_INFINITY) < MEASURED_FOR) return undefined;
    const seconds = Math.max(0.001, (now - (this.lookedAt ?? startedAt)) / 1000);
    const values = countersOf(list).map(([, { value }]) => value as (row: Row, at: Moment) => number);
    const size = values.length;
    this.width = FIRST_COUNTER + 2 * size;
    this.lookedAt = now;
    this.full = false;
    const look = ++this.looks;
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
      if (block[first] !== owner) block.fill(0, first, first + this.width);
      block[first] = owner;
      block[first + 1] = look;
      for (let index = first + FIRST_COUNTER; index < first + FIRST_COUNTER + size; index++) {
        const count = values[index - first - FIRST_COUNTER]!(row, at);
        const before = block[index]!;
        // some begin anew
        block[index + size] = (count >= before ? count - before : count) / seconds;
        block[index] = count;
      }
    };
    return { note, end: (core) => this.forget(core, look, seen) };
  }

  private block(place: number): Float64Array {
    const { blocks, width } = this;
    const index = place >> BLOCK_BITS;
    const block = blocks[index] ?? new Float64Array((BLOCK_MASK + 1) * width);
    blocks[index] = block;
    return block;
  }

  /** Where a row begins in its block. */
  private start(place: number): number {
    return (place & BLOCK_MASK) * this.width;
  }

  /** Where the row stands from now on. */
  private placeOf(key: unknown): number {
    const { places, free } = this;
    const known = places.get(key);
    if (known !== undefined) return known;
    if (places.size >= MAX_RATED_ROWS) return MAX_RATED_ROWS;
    const place = free.pop() ?? places.size;
    places.set(key, place);
    return place;
  }

  /** Forgets the rows that are gone, once they are many enough to be worth the way. */
  private async forget({ background }: Core, look: number, seen: number): Promise<void> {
    const { places, free } = this;
    if (places.size <= seen + (seen >> 3)) return;
    await background.each(places.entries(), ([key, place]) => {
      const block = this.block(place);
      const first = this.start(place);
      if (block[first + 1] === look) return undefined;
      block[first] = NOBODY;
      places.delete(key);
      free.push(place);
      return undefined;
    });
  }

  /** Returns what was added a second to the counter with this index, for each row. */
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

  /** @throws TrunklineError LIMIT_EXCEEDED: the last look was at too many rows */
  check(): void {
    if (!this.full) return;
    throw new TrunklineError('LIMIT_EXCEEDED', `there are more than ${MAX_RATED_ROWS} rows: ask without "rates"`);
  }
}

/** The rates of each list that somebody watches: all who do see the same ones, whatever they sort and filter by. */
export class SharedRates {
  private readonly used = new Map<string, { readonly rates: Rates; users: number }>();

  /** @param subject the same text for everybody whose lists have the same rows */
  take(subject: string): Rates {
    let entry = this.used.get(subject);
    if (entry === undefined) {
      entry = { rates: new Rates(), users: 0 };
      this.used.set(subject, entry);
    }
    entry.users++;
    return entry.rates;
  }

  leave(subject: string): void {
    const entry = this.used.get(subject);
    if (entry !== undefined && --entry.users === 0) this.used.delete(subject);
  }
}

/** The same columns with rates in place of counters. */
export function ratedColumns<Row>(list: List<Row>, rates: Rates): Columns<Row> {
  const names = countersOf(list).map(([name]) => name);
  return Object.fromEntries(
    Object.entries(list.columns).map(([name, column]) => {
      const index = names.indexOf(name);
      return [name, index < 0 ? column : { ...column, value: rates.reader(list, index) }];
    }),
  );
}
