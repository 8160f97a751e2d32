import { join } from 'node:path';
import { TrunklineError } from '@trunkline/proto/errors';
import { type Chunk, type Commit, type Damage, type StoreContents, StoreDamage } from '../../queues/storage/store.js';
import { checkChunk } from '../check-chunk.js';
import { recordSum } from './checksum.js';
import { CommitMarker } from './commit-marker.js';
import { makeDirectory } from './directory.js';
import { faultOf, isCorrupt, isFlushFailure, isFull, isLocked } from './faults.js';
import { type Database, readValue, type Statement } from './library.js';
import type { Fault, SqliteOptions } from './messages.js';
import { QueueTable, tableName } from './queue-table.js';
import { createTables, FORMAT, openDatabase } from './schema.js';
import { DiskSpace, defaultLogBytes, fileBytes, PAGE_BYTES } from './space.js';

/** Number of rows of a dropped queue deleted per housekeeping step. */
const STEP = 16;
/** Number of free pages kept in the database file for future chunks, and number of pages released per vacuum step. */
const SPARE_PAGES = (16 * 1024 * 1024) / PAGE_BYTES;
const VACUUM_PAGES = 64;

// Record keys are bound as bytes because a consumer group name may contain NUL, at which some versions of the SQLite
// binding truncate strings.
const encoder = new TextEncoder();
const decoder = new TextDecoder('utf-8', { ignoreBOM: true });

/** The synchronous part of the SQLite store, which runs in the worker thread. */
export class StoreDatabase {
  private readonly database: Database;
  private readonly space: DiskSpace;
  private readonly marker: CommitMarker;
  private readonly logBytes: number;
  private readonly queues = new Map<number, QueueTable>();
  /** IDs of the tables of dropped queues that still have rows to delete. */
  private dropped = new Set<number>();
  private lastTable = 0;
  /** Number of the latest commit. */
  private no = 0;
  /** Approximate bytes written to the write-ahead log since the last checkpoint. */
  private logged = 0;
  /** Whether the last checkpoint failed. */
  private stalled = false;
  private broken: Fault | undefined = undefined;
  private format: number;
  private undo: (() => void)[] = [];
  private readonly begin: Statement;
  private readonly end: Statement;
  private readonly writeRecord: Statement;
  private readonly deleteRecord: Statement;
  private readonly writeNumber: Statement;
  private readonly writeBase: Statement;

  constructor(options: SqliteOptions) {
    makeDirectory(options.directory);
    this.marker = new CommitMarker(options.directory);
    this.logBytes = options.logBytes ?? defaultLogBytes(options.directory);
    this.database = openDatabase(join(options.directory, 'queues.db'), this.marker.found, this.logBytes);
    // A killed process may have left a write-ahead log behind.
    this.logged = fileBytes(join(options.directory, 'queues.db-wal'));
    try {
      this.format = createTables(this.database, this.marker.found);
      this.space = new DiskSpace(options.directory, this.database, options.reserveBytes ?? this.logBytes + 1024 * 1024);
      this.begin = this.database.prepare('BEGIN IMMEDIATE');
      this.end = this.database.prepare('COMMIT');
      this.writeRecord = this.database.prepare(
        // Some versions of the SQLite binding convert an empty byte array to NULL.
        `INSERT INTO records (key, value, sum, no) VALUES (CAST(ifnull(?, x'') AS TEXT), ifnull(?, x''), ?, ?)
         ON CONFLICT (key) DO UPDATE SET value = excluded.value, sum = excluded.sum, no = excluded.no`,
      );
      this.deleteRecord = this.database.prepare(`DELETE FROM records WHERE key = CAST(ifnull(?, x'') AS TEXT)`);
      this.writeNumber = this.database.prepare('UPDATE meta SET no = ?');
      this.writeBase = this.database.prepare('UPDATE queues SET base = ? WHERE id = ?');
    } catch (error) {
      this.database.close();
      throw error;
    }
  }

  /** @throws An SQLite error, or TrunklineError STORE_DAMAGED. */
  load(directory: string): StoreContents {
    const damages: Damage[] = [];
    const records = this.loadRecords(damages);
    const queues = this.loadQueues(damages);
    if (this.no < this.marker.commit) {
      const message = `the last ${this.marker.commit - this.no} commits are missing: the write-ahead log was truncated, deleted or replaced`;
      damages.push({ queue: undefined, first: 0, last: 0, message });
    }
    this.marker.start(directory, this.no);
    this.space.hold();
    return { records, queues, damages };
  }

  commit(commit: Commit): void {
    if (this.broken !== undefined) throw new TrunklineError(this.broken.code, this.broken.message);
    const bytes = commit.append.reduce((sum, chunk) => sum + chunk.bytes.byteLength, 0);
    if (bytes > 0 && !this.admit(bytes, commit.append.length)) {
      throw new TrunklineError('STORE_FULL', 'storing: the disk is full');
    }
    try {
      this.transact(() => this.apply(commit, false));
    } catch (error) {
      this.recover(error, commit);
    }
    this.no++;
    this.logged += bytes + (2 * commit.append.length + commit.put.size + commit.trim.length + 4) * PAGE_BYTES;
    this.marker.write(this.no);
  }

  /** Runs a checkpoint if the write-ahead log is large enough. Call this after replying to a commit. */
  afterCommit(): void {
    if (this.logged >= this.logBytes) this.checkpoint();
  }

  read(queue: number, from: number, maxBytes: number): Chunk[] {
    return this.queues.get(queue)?.read(from, maxBytes) ?? [];
  }

  usage(): { bytes: number; free: number } {
    return this.space.usage();
  }

  /**
   * Performs one small housekeeping step, and returns whether more work may remain. `quiet` means that the store is
   * idle.
   */
  housekeep(quiet: boolean): boolean {
    if (this.broken !== undefined) return false;
    try {
      if (this.reclaim() || this.vacuum()) return true;
      if (quiet && this.logged >= this.logBytes / 4) this.checkpoint();
      this.space.hold();
    } catch (error) {
      // Ignore a full disk here. The next commit that needs the space reports the error.
      if (!isFull(error)) this.failed(error);
    }
    return false;
  }

  close(): void {
    if (this.broken === undefined) this.checkpoint();
    try {
      this.database.close();
    } finally {
      this.marker.close();
    }
  }

  private admit(bytes: number, pieces: number): boolean {
    if (this.stalled) this.checkpoint();
    const log = { bytes: () => this.logged, move: () => this.checkpoint() };
    // `admit` may run a checkpoint that fails, so check `stalled` again.
    return !this.stalled && this.space.admit(bytes, pieces, log) && !this.stalled;
  }

  private apply({ append, put, trim, drop, free = [] }: Commit, later: boolean): void {
    const no = this.no + 1;
    let written = append.length > 0 && trim.length === 0 && drop.length === 0;
    for (const chunk of append) this.tableFor(chunk).append(chunk, no);
    for (const [key, value] of put) {
      const name = encoder.encode(key);
      if (value === null) this.deleteRecord.run(name);
      else this.writeRecord.run(name, value, BigInt(recordSum(key, value)), BigInt(no));
      written ||= value !== null;
    }
    for (const { queue, upTo } of trim) this.trim(queue, upTo, later);
    // Skip freeing chunks during recovery: rows on a corrupt page cannot be deleted, and a full disk has space only for
    // essential writes.
    if (!later) for (const { queue, first, last } of free) this.queues.get(queue)?.free(first, last);
    for (const queue of drop) this.drop(queue);
    if (this.format < FORMAT) this.raiseFormat();
    // If no row carries this commit's number, record the number in the meta table.
    if (!written) this.writeNumber.run(BigInt(no));
  }

  private raiseFormat(): void {
    const { format } = this;
    this.database.exec(`PRAGMA user_version = ${FORMAT}`);
    this.format = FORMAT;
    this.undo.push(() => {
      this.format = format;
    });
  }

  private tableFor(chunk: Chunk & { readonly queue: number }): QueueTable {
    const { queue, first } = chunk;
    let table = this.queues.get(queue);
    if (table?.damage !== undefined) throw new StoreDamage(table.damage);
    checkChunk(chunk, table?.end);
    if (table !== undefined && table.end === undefined && first <= table.base) {
      // The queue reuses earlier sequence numbers, so start a new table to keep the old rows out of reads.
      this.drop(queue);
      table = undefined;
    }
    if (table !== undefined) {
      this.undo.push(table.save());
      return table;
    }
    const id = this.lastTable + 1;
    table = QueueTable.create(this.database, id, queue);
    this.database.prepare('INSERT INTO queues (id, queue, base) VALUES (?, ?, 0)').run(BigInt(id), BigInt(queue));
    this.lastTable = id;
    this.queues.set(queue, table);
    this.undo.push(() => this.queues.delete(queue));
    return table;
  }

  private trim(queue: number, upTo: number, later: boolean): void {
    const table = this.queues.get(queue);
    if (table === undefined) return;
    this.undo.push(table.save());
    if (table.trim(upTo, later) && table.leftovers) this.writeBase.run(BigInt(table.base), BigInt(table.id));
  }

  private drop(queue: number): void {
    const table = this.queues.get(queue);
    if (table === undefined) return;
    this.database.prepare('DELETE FROM queues WHERE id = ?').run(BigInt(table.id));
    this.queues.delete(queue);
    this.dropped.add(table.id);
    this.undo.push(() => {
      this.queues.set(queue, table);
      this.dropped.delete(table.id);
    });
  }

  private transact(run: () => void): void {
    this.undo = [];
    try {
      this.begin.run();
      run();
      this.end.run();
    } catch (error) {
      this.rollBack();
      for (const undo of this.undo.reverse()) undo();
      throw error;
    }
  }

  private rollBack(): void {
    try {
      this.database.exec('ROLLBACK');
    } catch {
      // SQLite rolls back automatically after some errors, so there may be no transaction. If one is still open, the
      // next BEGIN fails.
    }
  }

  /**
   * Retries a failed commit with deferred deletions if the disk is full or a page is corrupt. Rethrows other errors.
   */
  private recover(error: unknown, commit: Commit): void {
    if (isFull(error) && commit.append.length === 0) {
      this.checkpoint();
      this.space.release();
      this.checkpoint();
      this.transact(() => this.apply(commit, true));
      return;
    }
    if (isCorrupt(error) && commit.trim.length + (commit.free?.length ?? 0) > 0) {
      // Rows that cannot be deleted stay in the table, hidden below the queue's base sequence.
      this.transact(() => this.apply(commit, true));
      return;
    }
    this.failed(error);
    throw error;
  }

  private failed(error: unknown): void {
    if (isFlushFailure(error))
      this.broken = faultOf(error, 'flushing to disk failed, so writes are disabled until a restart');
  }

  private checkpoint(): void {
    try {
      this.logged = 0;
      this.database.exec('PRAGMA wal_checkpoint(PASSIVE)');
      this.stalled = false;
    } catch (error) {
      // The write-ahead log may keep growing while there is disk space, but new chunks are rejected.
      this.stalled = true;
      this.failed(error);
    }
  }

  private reclaim(): boolean {
    for (const id of this.dropped) {
      this.transactOrSkip(
        () => {
          const some = `SELECT first FROM ${tableName(id)} LIMIT ${STEP}`;
          const { changes } = this.database.prepare(`DELETE FROM ${tableName(id)} WHERE first IN (${some})`).run();
          if (changes === STEP) return;
          this.database.exec(`DROP TABLE ${tableName(id)}`);
          this.dropped.delete(id);
          this.undo.push(() => this.dropped.add(id));
        },
        () => this.dropped.delete(id),
      );
      return true;
    }
    for (const table of this.queues.values()) {
      if (!table.leftovers || table.stuck) continue;
      this.transactOrSkip(
        () => {
          this.undo.push(table.save());
          table.reclaim();
          if (!table.leftovers) this.writeBase.run(0n, BigInt(table.id));
        },
        () => (table.stuck = true),
      );
      return true;
    }
    return false;
  }

  /**
   * Runs a housekeeping transaction, and calls `giveUp` if a page is corrupt. Rows on a corrupt page cannot be deleted
   * and occupy space until the store is recreated.
   */
  private transactOrSkip(run: () => void, onCorrupt: () => void): void {
    try {
      this.transact(run);
    } catch (error) {
      if (!isCorrupt(error)) throw error;
      onCorrupt();
    }
  }

  private vacuum(): boolean {
    const free = readValue(this.database, 'PRAGMA freelist_count') as number;
    const pages = readValue(this.database, 'PRAGMA page_count') as number;
    if (free <= SPARE_PAGES || free <= pages / 4) return false;
    this.database.exec(`PRAGMA incremental_vacuum(${VACUUM_PAGES})`);
    this.logged += 2 * VACUUM_PAGES * PAGE_BYTES;
    this.afterCommit();
    return true;
  }

  private loadRecords(damages: Damage[]): Map<string, Uint8Array> {
    const records = new Map<string, Uint8Array>();
    const rows = this.select('SELECT CAST(key AS BLOB) AS name, value, sum, no FROM records');
    for (const { name, value, sum, no } of rows as { name: Uint8Array; value: Uint8Array; sum: bigint; no: bigint }[]) {
      const key = decoder.decode(name);
      this.no = Math.max(this.no, Number(no));
      if (recordSum(key, value) === Number(sum)) records.set(key, value);
      else
        damages.push({
          queue: undefined,
          first: 0,
          last: 0,
          message: `record ${JSON.stringify(key)} is corrupt (checksum mismatch)`,
        });
    }
    return records;
  }

  private loadQueues(damages: Damage[]): StoreContents['queues'] {
    const stored: StoreContents['queues'][number][] = [];
    for (const { no } of this.select('SELECT no FROM meta') as { no: bigint }[])
      this.no = Math.max(this.no, Number(no));
    const tables = this.select(`SELECT name FROM sqlite_schema WHERE name LIKE 'chunks%'`) as { name: string }[];
    for (const { name } of tables) this.dropped.add(Number(name.slice(tableName(0).length - 1)));
    this.lastTable = Math.max(0, ...this.dropped);
    for (const row of this.select('SELECT id, queue, base FROM queues') as Record<'id' | 'queue' | 'base', bigint>[]) {
      const [id, queue, base] = [Number(row.id), Number(row.queue), Number(row.base)];
      const table = new QueueTable(this.database, id, queue, base);
      const found = table.load();
      this.dropped.delete(id);
      this.queues.set(queue, table);
      this.no = Math.max(this.no, found.no);
      if (found.stored !== undefined) stored.push(found.stored);
      if (table.damage !== undefined) damages.push(table.damage);
    }
    return stored;
  }

  private select(sql: string): unknown[] {
    const statement = this.database.prepare(sql);
    statement.setReadBigInts(true);
    return statement.all();
  }
}

/** Converts an error from opening the store to a `Fault`. */
export function openingFault(error: unknown, directory: string): Fault {
  const doing = `opening the store in ${directory}`;
  const fault = faultOf(error, doing);
  if (isCorrupt(error)) return { ...fault, code: 'STORE_DAMAGED' };
  if (isLocked(error))
    return { ...fault, code: 'STORE_LOCKED', message: `${doing}: the store is locked by another process` };
  return fault;
}
