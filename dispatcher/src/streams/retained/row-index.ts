import type { Equality, Field } from '../../filters/index.js';
import { readInput } from '../../filters/message-input.js';
import { type ValueKey, ValueMap, valueKey } from '../../filters/value-map.js';
import { FAILED } from '../../filters/values.js';
import type { History } from './history.js';
import { HistoryReader } from './history-reader.js';
import { MAX_SKIPPED, rowsToParse } from './response-source.js';
import type { RetainedResponse } from './retained-response.js';

/** Heap size of the index for each response and each distinct value, in bytes. */
const LINK_BYTES = 112;
const sizeOf = (value: ValueKey): number => 128 + (typeof value === 'string' ? 2 * value.length : 0);
/** Longer strings are not indexed, because V8 hashes very long ones by their length alone. */
const MAX_TEXT = 4096;
const isTooLong = (value: ValueKey): boolean => typeof value === 'string' && value.length > MAX_TEXT;

/** The responses with one value, in sequence order. */
interface Chain {
  readonly value: ValueKey;
  size: number;
  oldest: Link | undefined;
  newest: Link | undefined;
}

interface Link {
  readonly response: RetainedResponse;
  readonly chain: Chain;
  older: Link | undefined;
  newer: Link | undefined;
}

/**
 * A table's responses by the value of a field, including the replaced ones that snapshots still need. Its readers build it in steps,
 * from the oldest response to the newest.
 */
export class RowIndex {
  bytes = 0;
  isClosed = false;
  /** Number of responses that the table has received since the index was last read. */
  unusedFor = 0;
  private chains = new ValueMap<Chain>();
  /** The responses on which reading the field is an error, or causes a warning. */
  private readonly unreadable = new Set<RetainedResponse>();
  private readonly links = new Map<RetainedResponse, Link>();

  constructor(
    private readonly field: Field,
    /** The oldest response that is not indexed yet. */
    private pending: RetainedResponse | undefined,
    private readonly onGrowth: () => void,
  ) {}

  /** Counts as a use of the index, and returns whether it has the responses up to a sequence number. */
  reaches(sequence: number): boolean {
    this.unusedFor = 0;
    return this.pending === undefined || this.pending.sequence > sequence;
  }

  /** Takes one step of the build. */
  build(): void {
    for (let left = MAX_SKIPPED; left > 0 && this.pending !== undefined;) {
      left -= this.field.variable === 'body' ? rowsToParse(this.pending.message) : 1;
      this.link(this.pending);
      this.pending = this.pending.newer;
    }
    this.onGrowth();
  }

  add(response: RetainedResponse): void {
    this.unusedFor++;
    if (this.pending === undefined) this.link(response);
  }

  private link(response: RetainedResponse): void {
    const input = readInput(response.message, 0);
    // A response with invalid metadata passes no filter.
    if (input === undefined) return;
    const read = this.field.read(input);
    const isOpaque = this.field.variable === 'body' && input.body === undefined && input.bodyLength !== 0;
    if (read === FAILED || isOpaque) {
      this.unreadable.add(response);
      this.bytes += LINK_BYTES;
    }
    const value = valueKey(read);
    if (value === undefined || isTooLong(value)) return;
    let chain = this.chains.get(value);
    if (chain === undefined) {
      chain = this.chains.add(value, { value, size: 0, oldest: undefined, newest: undefined });
      this.bytes += sizeOf(value);
    }
    const link: Link = { response, chain, older: chain.newest, newer: undefined };
    if (chain.newest === undefined) chain.oldest = link;
    else chain.newest.newer = link;
    chain.newest = link;
    chain.size++;
    this.links.set(response, link);
    this.bytes += LINK_BYTES;
  }

  /** Must be called while the response is still in the table's list. */
  remove(response: RetainedResponse): void {
    if (response === this.pending) this.pending = response.newer;
    if (this.unreadable.delete(response)) this.bytes -= LINK_BYTES;
    const link = this.links.get(response);
    if (link === undefined) return;
    const { chain, older, newer } = link;
    if (older === undefined) chain.oldest = newer;
    else older.newer = newer;
    if (newer === undefined) chain.newest = older;
    else newer.older = older;
    this.links.delete(response);
    this.bytes -= LINK_BYTES;
    if (--chain.size > 0) return;
    this.chains.delete(chain.value);
    this.bytes -= sizeOf(chain.value);
  }

  /** Counts the indexed responses with a value. Returns Infinity if only a scan finds them, or the filter's warnings. */
  count(value: ValueKey): number {
    const needsScan = this.isClosed || this.unreadable.size > 0 || isTooLong(value) || this.chains.mistyped(value);
    return needsScan ? Number.POSITIVE_INFINITY : (this.chains.get(value)?.size ?? 0);
  }

  firstAbove(value: ValueKey, sequence: number): RetainedResponse | undefined {
    let link = this.chains.get(value)?.oldest;
    while (link !== undefined && link.response.sequence <= sequence) link = link.newer;
    return link?.response;
  }

  /** Returns the next response with the same value. */
  following(response: RetainedResponse): RetainedResponse | undefined {
    return this.links.get(response)!.newer?.response;
  }

  close(): void {
    this.isClosed = true;
    this.pending = undefined;
    this.chains = new ValueMap();
    this.unreadable.clear();
    this.links.clear();
  }
}

/** A table that keeps indexes. */
export interface IndexedTable extends History {
  /** Returns the index of a field, which is created if necessary, or undefined if the table cannot afford it. */
  indexOf(field: Field): RowIndex | undefined;
}

/**
 * Cursor over the responses that meet the most selective of a filter's equalities. Without a usable index, or if the
 * table gives it up, the cursor continues as a scan.
 */
export class IndexReader extends HistoryReader {
  /** The equalities that have not been compared yet. */
  private readonly untried: Equality[];
  private best: { readonly index: RowIndex; readonly value: ValueKey; readonly rows: number } | undefined = undefined;
  /** The index of the first untried equality. It is kept, so that a snapshot does not rebuild an index that was dropped. */
  private building: RowIndex | undefined = undefined;

  constructor(
    private readonly table: IndexedTable,
    equalities: readonly Equality[],
    { after, until, readsRemovals }: { after: number; until: number; readsRemovals: boolean },
  ) {
    super(table, after, until, readsRemovals);
    this.untried = [...equalities];
    this.choose();
  }

  override get rows(): number {
    return this.building === undefined ? (this.chosen?.rows ?? super.rows) : MAX_SKIPPED;
  }

  override peek(wanted: (message: Uint8Array) => boolean): Uint8Array | undefined {
    this.choose();
    if (this.building === undefined) return super.peek(wanted);
    this.building.build();
    return undefined;
  }

  private get chosen() {
    return this.best?.index.isClosed === false ? this.best : undefined;
  }

  /** Compares the equalities until one leaves few rows, or until an index has to be built first. */
  private choose(): void {
    const { untried } = this;
    while (untried.length > 0) {
      const { field, value } = untried[0]!;
      this.building ??= this.table.indexOf(field);
      const index = this.building;
      if (index?.reaches(this.until) === false) return;
      this.building = undefined;
      untried.shift();
      const rows = index?.count(value) ?? Number.POSITIVE_INFINITY;
      if (rows < (this.chosen?.rows ?? Number.POSITIVE_INFINITY)) this.best = { index: index!, value, rows };
      if (rows <= MAX_SKIPPED) untried.length = 0;
    }
  }

  protected override firstAbove(sequence: number): RetainedResponse | undefined {
    const { chosen } = this;
    return chosen === undefined ? super.firstAbove(sequence) : chosen.index.firstAbove(chosen.value, sequence);
  }

  protected override following(response: RetainedResponse): RetainedResponse | undefined {
    const { chosen } = this;
    return chosen === undefined ? super.following(response) : chosen.index.following(response);
  }
}
