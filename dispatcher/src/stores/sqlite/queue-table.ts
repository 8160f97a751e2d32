import { type Chunk, type Damage, StoreDamage, type StoredQueue } from '../../queues/storage/store.js';
import { chunkSum } from './checksum.js';
import { isCorrupt } from './faults.js';
import type { Database, Statement } from './library.js';

/** A row of a chunk table, without the chunk's bytes. */
interface Row {
  readonly first: number;
  readonly last: number;
  readonly sum: number;
  /** Number of the commit that wrote the row. */
  readonly no: number;
  /**
   * Total bytes appended to the queue up to the end of this chunk. Gives the size of any range without reading its
   * chunks.
   */
  readonly done: number;
  readonly size: number;
}

const COLUMNS = 'first, last, sum, no, done, size';
/** Number of chunks deleted per step of an incremental deletion. */
const STEP = 16;
/** Largest trim that deletes its rows immediately. Larger trims are deleted incrementally later. */
const AT_ONCE_BYTES = 8 * 1024 * 1024;
const AT_ONCE_SEQUENCES = 4096;

export const tableName = (id: number): string => `chunks_${id}`;

// Bind sequence numbers as integers. Bound as doubles, values above 2^51 would be stored as floating point.
const integer = (value: number): bigint => BigInt(value);

/**
 * The chunks of one queue. Each queue has its own table, so a corrupt page affects no other queue, and dropping a queue
 * only deletes one row from the list of tables.
 */
export class QueueTable {
  /** Sequence number up to which chunks are logically deleted, even if their rows still exist. */
  base: number;
  /** Last stored sequence number, or undefined if the queue has no chunks. */
  end: number | undefined = undefined;
  /** Cumulative byte offsets of the start of the first remaining chunk and the end of the last chunk. */
  start = 0;
  done = 0;
  /** Whether the table still has rows of logically deleted chunks. */
  leftovers: boolean;
  /** Whether the leftover rows cannot be deleted because a page is corrupt. */
  stuck = false;
  /** Corruption found when the table was loaded. */
  damage: Damage | undefined = undefined;
  private readonly statements = new Map<string, Statement>();

  constructor(
    private readonly database: Database,
    readonly id: number,
    readonly queue: number,
    base: number,
  ) {
    this.base = base;
    this.leftovers = base > 0;
  }

  static create(database: Database, id: number, queue: number): QueueTable {
    database.exec(
      `CREATE TABLE ${tableName(id)} (first INTEGER PRIMARY KEY, last INTEGER NOT NULL, sum INTEGER NOT NULL,
        no INTEGER NOT NULL, done INTEGER NOT NULL, size INTEGER NOT NULL, bytes BLOB NOT NULL)`,
    );
    return new QueueTable(database, id, queue, 0);
  }

  /** Captures the in-memory state, and returns a function that restores it on rollback. */
  save(): () => void {
    const { base, end, start, done, leftovers } = this;
    return () => Object.assign(this, { base, end, start, done, leftovers });
  }

  /** Reads the first and last chunk. `stored` is undefined if the queue is empty or either chunk is unreadable. */
  load(): { stored: StoredQueue | undefined; no: number } {
    let first: Row | undefined;
    try {
      first = this.seek(this.base + 1);
      const last = this.floor(Number.MAX_SAFE_INTEGER);
      if (first === undefined || last === undefined) return { stored: undefined, no: 0 };
      this.start = first.done - first.size;
      this.done = last.done;
      this.end = last.last;
      const stored = { queue: this.queue, first: first.first, last: last.last, bytes: this.done - this.start };
      return { stored, no: last.no };
    } catch (error) {
      if (!isCorrupt(error)) throw error;
      const from = first?.first ?? this.base + 1;
      const last = this.newest();
      this.damage = {
        queue: this.queue,
        first: from,
        last: last?.last ?? Number.MAX_SAFE_INTEGER,
        message: `queue ${this.queue}: chunks from sequence ${from} onward cannot be read (${(error as Error).message})`,
      };
      return { stored: undefined, no: last?.no ?? 0 };
    }
  }

  /** Returns the last chunk of a corrupt queue, or undefined if that chunk is also unreadable. */
  private newest(): Row | undefined {
    try {
      return this.floor(Number.MAX_SAFE_INTEGER);
    } catch (error) {
      if (!isCorrupt(error)) throw error;
      return undefined;
    }
  }

  append({ first, last, bytes }: Chunk, no: number): void {
    const done = this.done + bytes.byteLength;
    this.statement(`INSERT INTO ${this.name} (${COLUMNS}, bytes) VALUES (?, ?, ?, ?, ?, ?, ?)`).run(
      integer(first),
      integer(last),
      integer(chunkSum(this.queue, first, last, bytes)),
      integer(no),
      integer(done),
      integer(bytes.byteLength),
      bytes,
    );
    this.done = done;
    this.end = last;
  }

  /**
   * Logically deletes the chunks that end at or before `upTo`, and returns whether there were any. If `later` is set,
   * the rows are left for housekeeping.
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
    else this.statement(`DELETE FROM ${this.name} WHERE first <= ?`).run(integer(this.base));
    return true;
  }

  /** Deletes the chunks that lie entirely within a sequence range, except the newest chunk of the queue. */
  free(first: number, last: number): void {
    if (this.end === undefined || this.damage !== undefined) return;
    const sql = `DELETE FROM ${this.name} WHERE first >= ? AND first <= ? AND last <= ?`;
    const end = Math.min(last, this.end - 1);
    this.statement(sql).run(integer(Math.max(first, this.base + 1)), integer(end), integer(end));
  }

  private moveBase(upTo: number, later: boolean): void {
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

  /** Deletes one batch of leftover rows, and clears `leftovers` when none remain. */
  reclaim(): void {
    const gone = `SELECT first FROM ${this.name} WHERE first <= ? AND last <= ? ORDER BY first LIMIT ${STEP}`;
    const remove = this.statement(`DELETE FROM ${this.name} WHERE first IN (${gone})`);
    if (Number(remove.run(integer(this.base), integer(this.base)).changes) < STEP) this.leftovers = false;
  }

  /** Implements `Store.read` for this queue. */
  read(from: number, maxBytes: number): Chunk[] {
    const chunks: Chunk[] = [];
    let size = 0;
    let next = Math.max(from, this.base + 1);
    try {
      for (;;) {
        const row = this.guard(next, () => this.seek(next));
        if (row === undefined) return chunks;
        size += row.size;
        if (chunks.length > 0 && size > maxBytes) return chunks;
        const { first, last } = row;
        const bytes = this.bytesOf(row);
        chunks.push({ first, last, bytes });
        if (size >= maxBytes || last === Number.MAX_SAFE_INTEGER) return chunks;
        next = last + 1;
      }
    } catch (error) {
      // Return the intact chunks read so far. The next read starts at the corrupt chunk and reports the error.
      if (chunks.length > 0 && error instanceof StoreDamage) return chunks;
      throw error;
    }
  }

  private get name(): string {
    return tableName(this.id);
  }

  private statement(sql: string): Statement {
    let statement = this.statements.get(sql);
    if (statement === undefined) {
      statement = this.database.prepare(sql);
      statement.setReadBigInts(true);
      this.statements.set(sql, statement);
    }
    return statement;
  }

  private row(sql: string, sequence: number): Row | undefined {
    const row = this.statement(sql).get(integer(sequence)) as Record<keyof Row, bigint> | undefined;
    if (row === undefined) return undefined;
    return {
      first: Number(row.first),
      last: Number(row.last),
      sum: Number(row.sum),
      no: Number(row.no),
      done: Number(row.done),
      size: Number(row.size),
    };
  }

  /** Returns the last chunk that starts at or before a sequence number. */
  private floor(sequence: number): Row | undefined {
    const row = this.row(`SELECT ${COLUMNS} FROM ${this.name} WHERE first <= ? ORDER BY first DESC LIMIT 1`, sequence);
    return row !== undefined && row.last > this.base ? row : undefined;
  }

  /** Returns the chunk that contains a sequence number, or else the next chunk. */
  private seek(sequence: number): Row | undefined {
    const row = this.floor(sequence);
    if (row !== undefined && row.last >= sequence) return row;
    return this.row(`SELECT ${COLUMNS} FROM ${this.name} WHERE first > ? ORDER BY first LIMIT 1`, sequence);
  }

  private bytesOf({ first, last, sum, size }: Row): Uint8Array {
    const range = { queue: this.queue, first, last };
    let bytes: Uint8Array;
    try {
      const select = this.statement(`SELECT bytes FROM ${this.name} WHERE first = ?`);
      ({ bytes } = select.get(integer(first)) as { bytes: Uint8Array });
    } catch (error) {
      if (!isCorrupt(error)) throw error;
      const message = `queue ${this.queue}: messages ${first} to ${last} cannot be read (${(error as Error).message})`;
      throw new StoreDamage({ ...range, message });
    }
    if (bytes.byteLength === size && chunkSum(this.queue, first, last, bytes) === sum) return bytes;
    throw new StoreDamage({
      ...range,
      message: `queue ${this.queue}: messages ${first} to ${last} are corrupt (checksum mismatch)`,
    });
  }

  /** Calls `read`. If a page is corrupt, throws a `StoreDamage` with the affected sequence range. */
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
    const max = this.end ?? Number.MAX_SAFE_INTEGER;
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
