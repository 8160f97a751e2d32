import type { Range } from '../../queues/ranges.js';
import { type Chunk, type Damage, StoreDamage, type StoredQueue } from '../../queues/storage/store.js';
import { type ChunkPart, cutChunk } from '../cut-chunk.js';
import { chunkSum } from './checksum.js';
import { type ChunkTable, type Row, WITHIN_ROWS } from './chunk-table.js';
import { isCorrupt } from './faults.js';
import { PAGE_BYTES } from './space.js';
import type { Place } from './table-pool.js';

/**
 * Maximum number of bytes that trimming a queue deletes immediately. Larger deletions are left to background cleanup.
 */
const AT_ONCE_BYTES = 8 * 1024 * 1024;
const AT_ONCE_SEQUENCES = 4096;
/** Maximum number of rows that one cleanup step deletes from one queue. */
const RECLAIM_ROWS = 128;
/** Number of newest chunks whose ends are remembered. */
const RECENT_CHUNKS = 4;
const MAX = Number.MAX_SAFE_INTEGER;

/** The remaining work allowance of one background cleanup step. */
export interface StepBudget {
  /** Number of pages that the cleanup step may still write to the write-ahead log. */
  pages: number;
  /** Number of message bytes that the cleanup step may still delete. */
  bytes: number;
}

/**
 * A contiguous part of one queue, stored in one key range (slot) of an SQLite table. Each row is a chunk of consecutive
 * messages.
 */
export class Segment implements Place {
  table: ChunkTable;
  slot: number;
  /** Last stored sequence number, or undefined if the segment has no chunks. */
  end: number | undefined = undefined;
  /** Whether rows of deleted messages remain in the table, waiting for background cleanup. */
  leftovers: boolean;
  /** Whether this part of the queue is closed, because newer messages are stored in another table range. */
  sealed = false;
  /** Corruption found when the segment was loaded. */
  damage: Damage | undefined = undefined;
  /**
   * Total bytes ever appended to the queue, measured before the first remaining message (`start`) and after the last
   * message (`done`). The difference is the stored size.
   */
  private start = 0;
  private done = 0;
  /** The ends of the newest chunks, oldest first. They save a query per commit while the consumers keep up. */
  private recent: Pick<Row, 'last' | 'done'>[] | undefined = undefined;

  constructor(
    { table, slot }: Place,
    readonly queue: number,
    /** Sequence number up to which messages count as deleted, even if their rows still exist. */
    public base: number,
  ) {
    this.table = table;
    this.slot = slot;
    this.leftovers = base > 0;
  }

  /** Creates a segment for rows that a deleted queue left behind, so that background cleanup can remove them. */
  static abandoned(place: Place): Segment {
    return new Segment(place, 0, MAX);
  }

  /** Size in bytes from the first stored message to the last, including any messages deleted in between. */
  get bytes(): number {
    return this.done - this.start;
  }

  /** Whether no messages are stored. False if corruption makes the contents unknown. */
  get empty(): boolean {
    return this.end === undefined && this.damage === undefined;
  }

  /** Captures the in-memory state, and returns a function that restores it on rollback. */
  save(): () => void {
    const { table, slot, base, end, start, done, leftovers, sealed } = this;
    return () => Object.assign(this, { table, slot, base, end, start, done, leftovers, sealed, recent: undefined });
  }

  /**
   * Reads the first and last row to find the range of stored messages. `stored` is undefined if there are no rows or
   * either row is unreadable.
   */
  load(): { stored: StoredQueue | undefined; no: number } {
    let first: Row | undefined;
    try {
      // Search forward if possible. A backward search may read a page of another queue, which could be corrupt.
      first = this.base === 0 ? this.table.ceiling(this.slot, 1) : this.seek(this.base + 1);
      const last = first && this.floor(MAX);
      if (first === undefined || last === undefined) return { stored: undefined, no: 0 };
      this.base = Math.max(this.base, first.first - 1);
      this.start = first.done - first.size;
      this.done = last.done;
      this.end = last.last;
      return { stored: { queue: this.queue, first: first.first, last: last.last, bytes: this.bytes }, no: last.no };
    } catch (error) {
      if (!isCorrupt(error)) throw error;
      const from = first?.first ?? this.base + 1;
      const last = this.newest();
      this.table.damaged = true;
      this.damage = {
        queue: this.queue,
        first: from,
        last: last?.last ?? MAX,
        message: `queue ${this.queue}: chunks from sequence ${from} onward cannot be read (${(error as Error).message})`,
      };
      return { stored: undefined, no: last?.no ?? 0 };
    }
  }

  /** Returns the last row, or undefined if that row is on a corrupt page. */
  private newest(): Row | undefined {
    try {
      return this.floor(MAX);
    } catch (error) {
      if (!isCorrupt(error)) throw error;
      return undefined;
    }
  }

  append(chunk: Chunk, no: number): void {
    const { first, last, bytes } = chunk;
    const done = this.done + bytes.byteLength;
    this.table.insert(this.slot, chunk, { sum: chunkSum(this.queue, first, last, bytes), no, done });
    if (this.end === undefined) this.base = first - 1;
    this.done = done;
    this.end = last;
    if (this.recent !== undefined && this.recent.push({ last, done }) > RECENT_CHUNKS) this.recent.shift();
  }

  /**
   * Deletes the chunks of messages that end at or before sequence number `upTo`, and returns whether there were any.
   * @param later Only marks the rows as deleted, and leaves their removal to background cleanup.
   */
  trim(upTo: number, later: boolean): boolean {
    if (this.end === undefined || upTo <= this.base) return false;
    const before = this.base;
    const startBefore = this.start;
    if (upTo >= this.end) {
      this.base = this.end;
      this.start = this.done;
      this.end = undefined;
    } else {
      this.moveBase(upTo, later);
      if (this.base <= before) return false;
    }
    const small = this.start - startBefore <= AT_ONCE_BYTES && this.base - before <= AT_ONCE_SEQUENCES;
    if (later || !small || this.leftovers) this.leftovers = true;
    else this.table.deleteThrough(this.slot, this.base);
    return true;
  }

  /** Marks all messages as deleted. Background cleanup removes the rows later. */
  clear(): void {
    this.leftovers ||= !this.empty;
    this.base = MAX;
    this.start = this.done;
    this.end = undefined;
  }

  /**
   * Deletes the chunks that lie entirely within a sequence range, except the newest chunk of the segment. Returns the
   * sequence number at which to continue if the work allowance is used up.
   */
  free(first: number, last: number, budget: StepBudget): number | undefined {
    const from = Math.max(first, this.base + 1);
    const to = Math.min(last, (this.end ?? 0) - 1);
    let next = from;
    let isDone = false;
    while (!isDone && budget.pages > 0 && budget.bytes > 0) {
      const rows = next <= to ? this.table.within(this.slot, next, to) : [];
      let count = 0;
      for (; count < rows.length && budget.pages > 0 && budget.bytes > 0; count++) {
        const row = rows[count]!;
        budget.pages -= Math.min(1, row.size / PAGE_BYTES + 1 / RECLAIM_ROWS);
        budget.bytes -= row.size;
        next = row.last + 1;
      }
      isDone = count === rows.length && count < WITHIN_ROWS;
    }
    this.table.deleteWithin(this.slot, from, next - 1);
    return isDone ? undefined : next;
  }

  /** @throws StoreDamage if the chunk is corrupt. */
  partsOf(row: Row, kept: readonly Range[], maxBytes?: number): ChunkPart[] | undefined {
    return kept.length === 0 ? [] : cutChunk({ ...row, bytes: this.bytesOf(row) }, kept, maxBytes);
  }

  /** Replaces a chunk with parts of it, which keep its commit number and their place in the running total of bytes. */
  replace({ first, last, no, done }: Row, parts: readonly ChunkPart[]): void {
    this.table.deleteWithin(this.slot, first, last);
    for (const part of parts) {
      const sum = chunkSum(this.queue, part.first, part.last, part.bytes);
      this.table.insert(this.slot, part, { sum, no, done: done - part.bytesAfter });
    }
  }

  private moveBase(upTo: number, later: boolean): void {
    this.recent ??= [];
    const known = this.recent.find(({ last }) => last === upTo);
    if (known !== undefined) {
      this.base = upTo;
      this.start = known.done;
      return;
    }
    try {
      const row = this.floor(upTo);
      if (row === undefined) return;
      this.base = row.last <= upTo ? row.last : row.first - 1;
      this.start = row.last <= upTo ? row.done : row.done - row.size;
    } catch (error) {
      if (!later || !isCorrupt(error)) throw error;
      this.base = upTo;
    }
  }

  /** Removes rows of deleted messages, until none remain or the work allowance is used up. */
  reclaim(budget: StepBudget): void {
    const rows = this.table.oldest(this.slot, this.base, RECLAIM_ROWS);
    // Keep the last row if it also holds undeleted messages. That can happen when a corrupt page prevented a trim from
    // finding the row boundary.
    if (this.base < MAX && (rows.at(-1)?.last ?? 0) > this.base) rows.pop();
    let count = 0;
    budget.pages--;
    for (const { size } of rows) {
      count++;
      // Deleting a row rewrites its leaf page, but not its overflow pages.
      budget.pages -= Math.min(1, size / PAGE_BYTES);
      budget.bytes -= size;
      if (budget.pages <= 0 || budget.bytes <= 0) break;
    }
    if (count > 0) this.table.deleteThrough(this.slot, rows[count - 1]!.first);
    if (count === rows.length && count < RECLAIM_ROWS) this.leftovers = false;
  }

  /**
   * Copies the rows to a key range in another table, and uses that range from now on. The caller drops the previous
   * table.
   */
  moveTo({ table, slot }: Place): void {
    this.table.copy(this.slot, table, slot);
    this.table = table;
    this.slot = slot;
  }

  /**
   * Reads the chunks with messages from `from` to `upTo`. Stops at `maxBytes`, but returns at least one chunk if
   * any exists.
   */
  read(from: number, maxBytes: number, upTo = MAX): Chunk[] {
    const chunks: Chunk[] = [];
    // Do not search past this queue's last message. The search could hit a corrupt page of another queue, and this
    // queue would be reported as damaged.
    const end = this.end ?? this.damage?.last ?? 0;
    let size = 0;
    try {
      for (let next = Math.max(from, this.base + 1); next <= end;) {
        const room = chunks.length === 0 ? MAX : maxBytes - size;
        const chunk = this.intactChunk(next, room) ?? this.nextChunk(next, upTo, room);
        if (chunk === undefined) break;
        chunks.push(chunk);
        size += chunk.bytes.byteLength;
        if (size >= maxBytes) break;
        next = chunk.last + 1;
      }
    } catch (error) {
      // Return the intact chunks read so far. The next read starts at the corrupt chunk and reports the error.
      if (chunks.length === 0 || !(error instanceof StoreDamage)) throw error;
    }
    return chunks;
  }

  /** Reads the chunk of a message with one query instead of two. Leaves gaps and damage to `nextChunk`. */
  private intactChunk(sequence: number, maxBytes: number): Chunk | undefined {
    try {
      const row = this.table.chunkOf(this.slot, sequence, maxBytes);
      if (row === undefined) return undefined;
      const { first, last, sum, bytes } = row;
      return chunkSum(this.queue, first, last, bytes) === sum ? { first, last, bytes } : undefined;
    } catch (error) {
      if (!isCorrupt(error)) throw error;
      return undefined;
    }
  }

  /** Reads the first chunk with a message from `from` to `upTo`, unless it exceeds `maxBytes`. */
  private nextChunk(from: number, upTo: number, maxBytes: number): Chunk | undefined {
    const row = this.guard(from, () => this.seek(from));
    if (row === undefined || row.first > upTo || row.size > maxBytes) return undefined;
    return { first: row.first, last: row.last, bytes: this.bytesOf(row) };
  }

  /** Returns the last chunk that starts at or before a sequence number and has not been logically deleted. */
  private floor(sequence: number): Row | undefined {
    const row = this.table.floor(this.slot, sequence);
    return row !== undefined && row.last > this.base ? row : undefined;
  }

  /** Returns the chunk that contains a sequence number, or else the next chunk. */
  seek(sequence: number): Row | undefined {
    const row = this.floor(sequence);
    return row !== undefined && row.last >= sequence ? row : this.table.ceiling(this.slot, sequence);
  }

  private bytesOf({ first, last, sum, size }: Row): Uint8Array {
    const range = { queue: this.queue, first, last };
    let bytes: Uint8Array | undefined;
    try {
      bytes = this.table.bytes(this.slot, first);
    } catch (error) {
      if (!isCorrupt(error)) throw error;
      const message = `queue ${this.queue}: messages ${first} to ${last} cannot be read (${(error as Error).message})`;
      throw new StoreDamage({ ...range, message });
    }
    if (bytes?.byteLength === size && chunkSum(this.queue, first, last, bytes) === sum) return bytes;
    throw new StoreDamage({
      ...range,
      message: `queue ${this.queue}: messages ${first} to ${last} are corrupt (checksum mismatch)`,
    });
  }

  /**
   * Runs a read operation, and converts SQLite's corruption error to a `StoreDamage` that names the unreadable
   * messages.
   */
  private guard<T>(from: number, read: () => T): T {
    try {
      return read();
    } catch (error) {
      if (!isCorrupt(error)) throw error;
      const last = this.findCorruptEnd(from);
      const message = `queue ${this.queue}: messages ${from} to ${last} cannot be read (${(error as Error).message})`;
      throw new StoreDamage({ queue: this.queue, first: from, last, message });
    }
  }

  /** Finds the end of the unreadable sequence range that starts at `from`, using an exponential search. */
  private findCorruptEnd(from: number): number {
    const max = this.end ?? this.damage?.last ?? MAX;
    let low = from;
    let high = from;
    for (let distance = 1; !this.readable(high); distance *= 2) {
      if (high >= max) return max;
      low = high;
      high = Math.min(max, from + distance);
    }
    while (high - low > 1) {
      const middle = low + Math.floor((high - low) / 2);
      if (this.readable(middle)) high = middle;
      else low = middle;
    }
    return low;
  }

  private readable(sequence: number): boolean {
    try {
      this.seek(sequence);
      return true;
    } catch (error) {
      if (isCorrupt(error)) return false;
      throw error;
    }
  }
}
