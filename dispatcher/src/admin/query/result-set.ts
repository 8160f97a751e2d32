import { Timer, type TimerOwner } from '@trunkline/proto/internal';
import type { Core } from '../../core/core.js';
import { rowsAt, TopRows } from './top-rows.js';

/** Time for which a result set stays cached after its last page request, in milliseconds. */
const CACHE_TTL_MS = 60_000;
/**
 * Maximum total rows in cached result sets. Beyond this limit, the least recently used set is evicted.
 * @limit Rows cached for paging | {count}, for {ms CACHE_TTL_MS} after the last page | `PARAMS_INVALID`; start again.
 */
const MAX_CACHED_ROWS = 1_000_000;
/** Queries for at most this many sorted rows keep only the top rows in a heap, instead of storing every match. */
const MAX_ORDERED = 1000;

/**
 * The rows that matched a query, in the requested order. The set is a snapshot of keys and sort values, so paging
 * neither skips nor repeats rows while the underlying data changes.
 */
export class ResultSet {
  private readonly keys: unknown[] = [];
  /** Sort values, captured when the rows were added. */
  private readonly values: unknown[] = [];
  /** Number of matching rows, including rows that were not stored. */
  total = 0;
  /** Heap of the rows that sort first. Used only if the query needs few rows. */
  private readonly first: TopRows | undefined = undefined;
  /** The order in which the rows in the heap were found, used to break ties. */
  private readonly numbers: number[] = [];

  /**
   * @param direction 1 for ascending order, -1 for descending order, 0 for scan order.
   * @param maxRows Maximum number of leading rows that will be read.
   */
  constructor(
    private readonly direction: -1 | 0 | 1,
    private readonly maxRows = Number.POSITIVE_INFINITY,
  ) {
    const ordered = direction !== 0 && maxRows <= MAX_ORDERED;
    this.first = ordered ? new TopRows(maxRows, (a, b) => this.compare(a, b)) : undefined;
  }

  /** Number of stored rows. */
  get size(): number {
    return this.keys.length;
  }

  add(key: unknown, value: unknown): void {
    const { keys, values, first, numbers } = this;
    const number = this.total++;
    if (first === undefined) {
      if (this.direction === 0 && number >= this.maxRows) return;
      keys.push(key);
      if (this.direction !== 0) values.push(value);
      return;
    }
    if (number < this.maxRows) {
      keys.push(key);
      values.push(value);
      numbers.push(number);
      first.offer(number);
      return;
    }
    // Among rows with equal sort values, the row found first wins.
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

  /** Returns the next `count` rows in order, starting after the row `after`, or at offset `skip` if `after` is -1. */
  async choose(core: Core, after: number, skip: number, count: number): Promise<number[]> {
    const { size, direction } = this;
    if (direction === 0) {
      const from = after < 0 ? skip : after + 1;
      return Array.from({ length: Math.max(0, Math.min(count, size - from)) }, (_, index) => from + index);
    }
    const compare = (a: number, b: number) => this.compare(a, b);
    if (after < 0 && skip > 0) return rowsAt(core, size, compare, skip, skip + count);
    const first = new TopRows(count, compare);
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

/** Compares two sort values. Mixed types are ordered: missing values, booleans, numbers, strings. */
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

interface CachedResultSet {
  readonly view: string;
  readonly selection: ResultSet;
  used: number;
}

/** Caches result sets for paging, with a limit on total rows and on idle time. */
export class ResultSetCache implements TimerOwner {
  /** Ordered from least to most recently used. */
  private readonly kept = new Map<number, CachedResultSet>();
  private rows = 0;
  private last = 0;
  private readonly timer = new Timer(this);

  constructor(private readonly core: Core) {}

  /** Caches a result set and returns its ID. */
  keep(view: string, selection: ResultSet): number {
    const id = ++this.last;
    this.kept.set(id, { view, selection, used: this.core.now() });
    this.rows += selection.size;
    for (const [oldest] of this.kept) {
      if (this.rows <= MAX_CACHED_ROWS || oldest === id) break;
      this.forget(oldest);
    }
    if (!this.timer.active) this.core.context.timers.start(this.timer, CACHE_TTL_MS);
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
    const until = this.core.now() - CACHE_TTL_MS;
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
