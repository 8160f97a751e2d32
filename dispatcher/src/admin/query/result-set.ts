import { Timer, type TimerOwner } from '@trunkline/proto';
import type { Core } from '../../core/core.js';
import { FirstRows, rowsAt } from './top-rows.js';

/** For how long a selection is kept after its last page, ms. */
const KEPT_FOR = 60_000;
/** Rows of all selections that are kept. Beyond it the one that was not used for longest is forgotten. */
const MAX_KEPT_ROWS = 1_000_000;
/** To keep the first rows in order while others are found is worth it for so many of them. */
const MAX_ORDERED = 1000;

/**
 * The rows that a question found, in the order that it asked for. Values change and rows come and go while somebody reads
 * page after page: what was found stays, so no row is missed and none comes twice.
 */
export class ResultSet {
  private readonly keys: unknown[] = [];
  /** What the rows are sorted by, as it was when they were found. */
  private readonly values: unknown[] = [];
  /** Rows that were found, also those that are not kept. */
  total = 0;
  /** Where only few rows are kept: those, and the number of each among all that were found. */
  private readonly first: FirstRows | undefined = undefined;
  private readonly numbers: number[] = [];

  /**
   * @param direction 0: the rows stay in the order in which they come; 1: ascending, -1: descending
   * @param room nobody asks for more than the first so many
   */
  constructor(
    private readonly direction: -1 | 0 | 1,
    private readonly room = Number.POSITIVE_INFINITY,
  ) {
    const ordered = direction !== 0 && room <= MAX_ORDERED;
    this.first = ordered ? new FirstRows(room, (a, b) => this.compare(a, b)) : undefined;
  }

  /** Rows that are kept. */
  get size(): number {
    return this.keys.length;
  }

  add(key: unknown, value: unknown): void {
    const { keys, values, first, numbers } = this;
    const number = this.total++;
    if (first === undefined) {
      if (this.direction === 0 && number >= this.room) return;
      keys.push(key);
      if (this.direction !== 0) values.push(value);
      return;
    }
    if (number < this.room) {
      keys.push(key);
      values.push(value);
      numbers.push(number);
      first.offer(number);
      return;
    }
    // of equal rows the first one stays
    if (compareValues(value, values[first.last]) * this.direction >= 0) return;
    const { last } = first;
    keys[last] = key;
    values[last] = value;
    numbers[last] = number;
    first.lastChanged();
  }

  key(row: number): unknown {
    return this.keys[row];
  }

  value(row: number): unknown {
    return this.values[row];
  }

  private compare(a: number, b: number): number {
    const { values, numbers, direction } = this;
    return compareValues(values[a], values[b]) * direction || (numbers[a] ?? a) - (numbers[b] ?? b);
  }

  /**
   * The next `count` rows in order, behind the row `after` or, if that is -1, from the place `skip` on.
   */
  async choose(core: Core, after: number, skip: number, count: number): Promise<number[]> {
    const { size, direction } = this;
    if (direction === 0) {
      const from = after < 0 ? skip : after + 1;
      return Array.from({ length: Math.max(0, Math.min(count, size - from)) }, (_, index) => from + index);
    }
    const compare = (a: number, b: number) => this.compare(a, b);
    if (after < 0 && skip > 0) return rowsAt(core, size, compare, skip, skip + count);
    const first = new FirstRows(count, compare);
    let row = 0;
    const rows: Iterator<number> = {
      next: () => (row < size ? { done: false, value: row++ } : { done: true, value: undefined }),
    };
    await core.background.each(rows, (each) => {
      if (after < 0 || this.compare(each, after) > 0) first.offer(each);
      return undefined;
    });
    return first.sorted(core);
  }
}

/** Numbers and texts each among themselves; what is not there comes first. */
export function compareValues(a: unknown, b: unknown): number {
  if (typeof a === 'number' && typeof b === 'number') return a - b;
  if (typeof a === 'string' && typeof b === 'string') return a < b ? -1 : a > b ? 1 : 0;
  return rank(a) - rank(b);
}

const rank = (value: unknown): number =>
  value === undefined || value === null
    ? 0
    : typeof value === 'boolean'
      ? 1 + Number(value)
      : typeof value === 'number'
        ? 3
        : 4;

interface KeptSelection {
  readonly view: string;
  readonly selection: ResultSet;
  used: number;
}

/** The selections that somebody may ask for a further page of, within `MAX_KEPT_ROWS` and `KEPT_FOR`. */
export class KeptSelections implements TimerOwner {
  /** Those that were not used for longest come first. */
  private readonly kept = new Map<number, KeptSelection>();
  private rows = 0;
  private last = 0;
  private readonly timer = new Timer(this);

  constructor(private readonly core: Core) {}

  /** Returns the number under which it is found again. */
  keep(view: string, selection: ResultSet): number {
    const id = ++this.last;
    this.kept.set(id, { view, selection, used: this.core.now() });
    this.rows += selection.size;
    for (const [oldest] of this.kept) {
      if (this.rows <= MAX_KEPT_ROWS || oldest === id) break;
      this.forget(oldest);
    }
    if (!this.timer.active) this.core.context.timers.start(this.timer, KEPT_FOR);
    return id;
  }

  find(id: number, view: string): ResultSet | undefined {
    const found = this.kept.get(id);
    if (found?.view !== view) return undefined;
    this.kept.delete(id);
    this.kept.set(id, found);
    found.used = this.core.now();
    return found.selection;
  }

  private forget(id: number): void {
    this.rows -= this.kept.get(id)?.selection.size ?? 0;
    this.kept.delete(id);
  }

  onTimer(): void {
    const until = this.core.now() - KEPT_FOR;
    for (const [id, { used }] of this.kept) {
      if (used > until) break;
      this.forget(id);
    }
    const [oldest] = this.kept.values();
    if (oldest !== undefined) this.core.context.timers.start(this.timer, Math.max(1, oldest.used - until));
  }

  close(): void {
    this.core.context.timers.stop(this.timer);
    this.kept.clear();
    this.rows = 0;
  }
}
