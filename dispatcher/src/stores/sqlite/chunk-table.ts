import type { Chunk } from '../../queues/storage/store.js';
import { type Database, prepare, type Statement } from './library.js';

/** The metadata of one stored chunk (a block of consecutive messages). */
export interface Row {
  readonly first: number;
  readonly last: number;
  readonly sum: number;
  /** Number of the commit that wrote the row. */
  readonly no: number;
  /**
   * Running total of the queue's bytes, up to the end of this chunk. Subtracting two totals gives the size of a range
   * without reading it.
   */
  readonly done: number;
  readonly size: number;
}

/**
 * Number of key ranges (slots) per table, each of which can hold one queue. A row key has 10 bits for the slot and 53
 * for the sequence number.
 */
export const SLOTS = 1024;
export const TABLE_PREFIX = 'chunks_';
export const WITHIN_ROWS = 64;
const MAX = Number.MAX_SAFE_INTEGER;
const SLOT_KEYS = Array.from({ length: SLOTS }, (_, slot) => BigInt(slot) << 53n);

/**
 * Returns the primary key of a chunk. The sequence number is clamped, so that a corrupt value cannot address the rows
 * of another queue.
 */
function keyOf(slot: number, sequence: number): bigint {
  return SLOT_KEYS[slot]! + BigInt(Math.max(0, Math.min(MAX, sequence)));
}

const VALUES = 'last, sum, no, done, size';
const ROW = `first & ${MAX} AS sequence, ${VALUES}`;
const SQL = {
  insert: (table: string) => `INSERT INTO ${table} (first, ${VALUES}, bytes) VALUES (?, ?, ?, ?, ?, ?, ?)`,
  floor: (table: string) => `SELECT ${ROW} FROM ${table} WHERE first BETWEEN ? AND ? ORDER BY first DESC LIMIT 1`,
  ceiling: (table: string) => `SELECT ${ROW} FROM ${table} WHERE first BETWEEN ? AND ? ORDER BY first LIMIT 1`,
  oldest: (table: string) => `SELECT ${ROW} FROM ${table} WHERE first BETWEEN ? AND ? ORDER BY first LIMIT ?`,
  slot: (table: string) =>
    `SELECT first >> 53 AS slot FROM ${table} WHERE first BETWEEN ? AND ? ORDER BY first LIMIT 1`,
  bytes: (table: string) => `SELECT bytes FROM ${table} WHERE first = ?`,
  chunk: (table: string) =>
    `SELECT first & ${MAX} AS sequence, last, sum, iif(last >= ? AND size <= ?, bytes, NULL) AS bytes FROM ${table}
     WHERE first BETWEEN ? AND ? ORDER BY first DESC LIMIT 1`,
  within: (table: string) =>
    `SELECT last, size FROM ${table} WHERE first BETWEEN ? AND ? AND last <= ? ORDER BY first LIMIT ${WITHIN_ROWS}`,
  deleteThrough: (table: string) => `DELETE FROM ${table} WHERE first BETWEEN ? AND ?`,
  deleteWithin: (table: string) => `DELETE FROM ${table} WHERE first BETWEEN ? AND ? AND last <= ?`,
};

/**
 * An SQLite table that stores chunks of messages for several queues. Each queue has its own range of primary keys,
 * called a slot, so no secondary index is needed. Tables from storage formats 1 to 3 use only slot 0.
 */
export class ChunkTable {
  /** Whether a corrupt page was found in the table. */
  damaged = false;
  private statements: { [name in keyof typeof SQL]?: Statement } = {};

  constructor(
    private readonly database: Database,
    readonly id: number,
  ) {}

  private get name(): string {
    return `${TABLE_PREFIX}${this.id}`;
  }

  create(): void {
    this.database.exec(
      `CREATE TABLE ${this.name} (first INTEGER PRIMARY KEY, last INTEGER NOT NULL, sum INTEGER NOT NULL,
        no INTEGER NOT NULL, done INTEGER NOT NULL, size INTEGER NOT NULL, bytes BLOB NOT NULL)`,
    );
  }

  drop(): void {
    this.database.exec(`DROP TABLE ${this.name}`);
  }

  /** Releases the prepared statements, which take several kilobytes each. */
  releaseStatements(): void {
    this.statements = {};
  }

  insert(slot: number, { first, last, bytes }: Chunk, { sum, no, done }: Pick<Row, 'sum' | 'no' | 'done'>): void {
    // Bind integers as bigints. Bound as doubles, values above 2^51 would be stored as floating point.
    this.statement('insert').get(
      keyOf(slot, first),
      BigInt(last),
      BigInt(sum),
      BigInt(no),
      BigInt(done),
      BigInt(bytes.byteLength),
      bytes,
    );
  }

  /** Copies the rows of one queue, with their checksums, to an unused key range of another table. */
  copy(slot: number, target: ChunkTable, targetSlot: number): void {
    this.database.exec(
      `INSERT INTO ${target.name} (first, ${VALUES}, bytes)
       SELECT (first & ${MAX}) + ${keyOf(targetSlot, 0)}, ${VALUES}, bytes FROM ${this.name}
       WHERE first BETWEEN ${keyOf(slot, 0)} AND ${keyOf(slot, MAX)}`,
    );
  }

  /** Deletes the chunks that start at or before a sequence number. */
  deleteThrough(slot: number, sequence: number): void {
    this.statement('deleteThrough').get(keyOf(slot, 0), keyOf(slot, sequence));
  }

  /** Deletes the chunks that lie entirely within a sequence range. */
  deleteWithin(slot: number, first: number, last: number): void {
    if (first <= last) this.statement('deleteWithin').run(keyOf(slot, first), keyOf(slot, last), BigInt(last));
  }

  /** Returns the last chunk that starts at or before a sequence number. */
  floor(slot: number, sequence: number): Row | undefined {
    return rowOf(this.statement('floor').get(keyOf(slot, 0), keyOf(slot, sequence)));
  }

  /** Returns the first chunk that starts at or after a sequence number. */
  ceiling(slot: number, sequence: number): Row | undefined {
    return rowOf(this.statement('ceiling').get(keyOf(slot, sequence), keyOf(slot, MAX)));
  }

  /** Returns the first `limit` chunks that start at or before a sequence number. */
  oldest(slot: number, sequence: number, limit: number): Row[] {
    const rows = this.statement('oldest').all(keyOf(slot, 0), keyOf(slot, sequence), BigInt(limit));
    return rows.map((row) => rowOf(row)!);
  }

  /** Returns the first slot (the key range of one queue) between `from` and `to` that contains a row. */
  firstUsedSlot(from: number, to: number): number | undefined {
    const row = this.statement('slot').get(keyOf(from, 0), keyOf(to, MAX)) as { slot: bigint } | undefined;
    return row && Number(row.slot);
  }

  bytes(slot: number, first: number): Uint8Array | undefined {
    return (this.statement('bytes').get(keyOf(slot, first)) as { bytes: Uint8Array } | undefined)?.bytes;
  }

  /** Returns the chunk that holds a message, unless it exceeds `maxBytes`. The checksum is not verified. */
  chunkOf(slot: number, sequence: number, maxBytes: number): (Chunk & { sum: number }) | undefined {
    const row = this.statement('chunk').get(sequence, maxBytes, keyOf(slot, 0), keyOf(slot, sequence)) as
      | { sequence: bigint; last: bigint; sum: bigint; bytes: unknown }
      | undefined;
    if (!(row?.bytes instanceof Uint8Array)) return undefined;
    return { first: Number(row.sequence), last: Number(row.last), sum: Number(row.sum), bytes: row.bytes };
  }

  /** Returns the first chunks that lie entirely within a sequence range, up to `WITHIN_ROWS`. */
  within(slot: number, first: number, last: number): Pick<Row, 'last' | 'size'>[] {
    const rows = this.statement('within').all(keyOf(slot, first), keyOf(slot, last), BigInt(last));
    return (rows as { last: bigint; size: bigint }[]).map((row) => ({
      last: Number(row.last),
      size: Number(row.size),
    }));
  }

  private statement(name: keyof typeof SQL): Statement {
    let statement = this.statements[name];
    if (statement === undefined) {
      statement = prepare(this.database, SQL[name](this.name));
      this.statements[name] = statement;
    }
    return statement;
  }
}

function rowOf(result: unknown): Row | undefined {
  if (result === undefined) return undefined;
  const row = result as Record<Exclude<keyof Row, 'first'> | 'sequence', bigint>;
  return {
    first: Number(row.sequence),
    last: Number(row.last),
    sum: Number(row.sum),
    no: Number(row.no),
    done: Number(row.done),
    size: Number(row.size),
  };
}
