import { join } from 'node:path';
import { TrunklineError } from '@trunkline/proto/errors';
import type { Chunk, Commit } from '../../queues/storage/store.js';
import { CommitMarker } from './commit-marker.js';
import { makeDirectory } from './directory.js';
import { faultOf, isCorrupt, isFlushFailure, isFull, isLocked } from './faults.js';
import { type Database, prepare, readRows, readValue, type Statement } from './library.js';
import type { Fault, PackedContents, SqliteOptions } from './messages.js';
import { Migration } from './migration.js';
import { QueueChunks } from './queue-chunks.js';
import { RecordTable } from './record-table.js';
import { createTables, FORMAT, openDatabase } from './schema.js';
import { DiskSpace, defaultLogBytes, fileBytes, PAGE_BYTES } from './space.js';
import { TablePool } from './table-pool.js';
import { Transactions } from './transactions.js';

/** Maximum number of pages written, and of message bytes deleted, in one step of background cleanup. */
const STEP_PAGES = 32;
const STEP_BYTES = 8 * 1024 * 1024;
/** Number of times a commit is retried after it has hit a corrupt page. */
const CORRUPT_RETRIES = 4;
/** Number of free pages that vacuuming leaves in the database file for future messages. */
const SPARE_PAGES = (16 * 1024 * 1024) / PAGE_BYTES;
/** Number of pages that one vacuum step returns to the file system. */
const VACUUM_PAGES = 64;

/** The synchronous part of the SQLite store, which runs in the worker thread. */
export class StoreDatabase {
  private readonly database: Database;
  private readonly space: DiskSpace;
  private readonly marker: CommitMarker;
  private readonly logBytes: number;
  private readonly transactions: Transactions;
  private readonly records: RecordTable;
  private readonly queues: QueueChunks;
  private readonly migration: Migration;
  /** Number of the latest commit. */
  private no = 0;
  /** Approximate bytes written to the write-ahead log since the last checkpoint. */
  private logged = 0;
  /** Whether the last checkpoint failed. */
  private stalled = false;
  /** Number of free pages in the database file after the last vacuum step. */
  private freePages = 0;
  private broken: Fault | undefined = undefined;
  private format: number;
  private readonly writeNumber: Statement;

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
      this.transactions = new Transactions(this.database);
      this.records = new RecordTable(this.database);
      const tables = new TablePool(this.database, this.transactions);
      this.queues = new QueueChunks(this.database, this.transactions, tables);
      this.migration = new Migration(this.transactions, tables, this.queues);
      this.writeNumber = prepare(this.database, 'UPDATE meta SET no = ?');
    } catch (error) {
      this.database.close();
      throw error;
    }
  }

  /** @throws An SQLite error, or TrunklineError STORE_DAMAGED. */
  load(directory: string): PackedContents {
    const records = this.records.load();
    const { queues, damages, no } = this.queues.load();
    const [meta] = readRows<{ no: bigint }>(this.database, 'SELECT no FROM meta');
    this.no = Math.max(records.no, no, Number(meta?.no ?? 0));
    if (this.no < this.marker.commit) {
      const message = `the last ${this.marker.commit - this.no} commits are missing: the write-ahead log was truncated, deleted or replaced`;
      damages.push({ queue: undefined, first: 0, last: 0, message });
    }
    this.marker.start(directory, this.no);
    this.space.hold();
    return { records: records.batches, queues, damages };
  }

  commit(commit: Commit): void {
    if (this.broken !== undefined) throw new TrunklineError(this.broken.code, this.broken.message);
    const bytes = commit.append.reduce((sum, chunk) => sum + chunk.bytes.byteLength, 0);
    if (bytes > 0 && !this.admit(bytes, commit.append.length)) {
      throw new TrunklineError('STORE_FULL', 'storing: the disk is full');
    }
    try {
      this.transactions.run(() => this.apply(commit, false));
    } catch (error) {
      this.recover(error, commit);
    }
    this.no++;
    this.logged += bytes + (2 * commit.append.length + commit.put.size + commit.trim.length + 4) * PAGE_BYTES;
    this.marker.write(this.no);
  }

  /**
   * Runs a checkpoint if the write-ahead log is large enough. Called after a commit has been answered, so that the
   * checkpoint does not delay the reply.
   */
  afterCommit(): void {
    if (this.logged >= this.logBytes) this.checkpoint();
  }

  read(queue: number, from: number, maxBytes: number): Chunk[] {
    return this.queues.read(queue, from, maxBytes);
  }

  usage(): { bytes: number; free: number } {
    return this.space.usage();
  }

  /**
   * Performs one small step of background maintenance, and returns whether more work may remain.
   * @param quiet Whether the store is idle.
   */
  housekeep(quiet: boolean): boolean {
    if (this.broken !== undefined) return false;
    try {
      if (this.reclaim(quiet) || this.migrate() || this.vacuum(quiet)) return true;
      if (quiet && this.logged >= this.logBytes / 4) this.checkpoint();
      this.space.hold();
    } catch (error) {
      // If the disk is full, run a checkpoint so that the space of the write-ahead log can be reused. The error is left
      // for the next commit to report.
      if (isFull(error)) this.checkpoint();
      else this.failed(error);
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
    // The disk space check may itself run a checkpoint. If that checkpoint fails, the write is rejected too.
    return !this.stalled && this.space.admit(bytes, pieces, log) && !this.stalled;
  }

  private apply({ append, put, trim, drop, free = [] }: Commit, later: boolean): void {
    const no = this.no + 1;
    let written = append.length > 0 && trim.length === 0 && drop.length === 0;
    for (const chunk of append) this.queues.append(chunk, no);
    for (const [key, value] of put) {
      this.records.write(key, value, no);
      written ||= value !== null;
    }
    for (const { queue, upTo } of trim) this.queues.trim(queue, upTo, later);
    // Skip these optional deletions when retrying a commit that failed on a full disk or a corrupt page, because they
    // could make it fail again.
    if (!later) for (const { queue, first, last } of free) this.queues.free(queue, first, last);
    for (const queue of drop) this.queues.drop(queue);
    if (this.format < FORMAT) this.raiseFormat();
    // At startup, the latest commit number is normally read from the rows that the commit wrote. This commit may have
    // left no such row, so store its number in the meta table.
    if (!written) this.writeNumber.run(BigInt(no));
  }

  private raiseFormat(): void {
    const { format } = this;
    this.database.exec(`PRAGMA user_version = ${FORMAT}`);
    this.format = FORMAT;
    this.transactions.onRollback(() => {
      this.format = format;
    });
  }

  /**
   * Retries a commit that failed on a full disk or a corrupt page, this time leaving row deletions to background
   * cleanup. Rethrows other errors.
   */
  private recover(error: unknown, commit: Commit): void {
    if (isFull(error) && commit.append.length === 0) {
      this.checkpoint();
      this.space.release();
      this.checkpoint();
      this.transactions.run(() => this.apply(commit, true));
      return;
    }
    let failure = error;
    // Retry the commit in a way that avoids the corrupt page: write new messages to another table, and mark rows as
    // deleted instead of removing them.
    for (let retry = 0; retry < CORRUPT_RETRIES && isCorrupt(failure); retry++) {
      try {
        this.transactions.run(() => this.apply(commit, true));
        return;
      } catch (next) {
        failure = next;
      }
    }
    this.failed(failure);
    throw failure;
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
      // After a failed checkpoint, reject new messages until a checkpoint succeeds. Other writes are still allowed.
      this.stalled = true;
      this.failed(error);
    }
  }

  private reclaim(quiet: boolean): boolean {
    if (!this.queues.reclaim({ pages: STEP_PAGES, bytes: STEP_BYTES }, quiet)) return false;
    this.wrote(STEP_PAGES * PAGE_BYTES);
    return true;
  }

  private migrate(): boolean {
    // Do not migrate tables before the first commit, so that merely opening a store does not prevent a downgrade.
    if (this.format < FORMAT) return false;
    const bytes = this.migration.step((size, pieces) => this.admit(size, pieces));
    if (bytes === 0) return false;
    this.wrote(bytes);
    return true;
  }

  /** Accounts for the bytes that a housekeeping step wrote to the write-ahead log. */
  private wrote(bytes: number): void {
    this.logged += bytes;
    this.afterCommit();
  }

  private vacuum(quiet: boolean): boolean {
    const free = readValue(this.database, 'PRAGMA freelist_count') as number;
    // While new messages are filling the free pages, shrinking the file would only make it grow again.
    const refilling = !quiet && free < this.freePages;
    this.freePages = free;
    if (refilling) return false;
    const pages = readValue(this.database, 'PRAGMA page_count') as number;
    if (free <= SPARE_PAGES || free <= pages / 4) return false;
    this.transactions.runWithoutFlush(() => this.database.exec(`PRAGMA incremental_vacuum(${VACUUM_PAGES})`));
    this.freePages -= VACUUM_PAGES;
    this.wrote(2 * VACUUM_PAGES * PAGE_BYTES);
    return true;
  }
}

/** Converts an error from opening the store to a form that can be sent to the main thread. */
export function openingFault(error: unknown, directory: string): Fault {
  const doing = `opening the store in ${directory}`;
  const fault = faultOf(error, doing);
  if (isCorrupt(error)) return { ...fault, code: 'STORE_DAMAGED' };
  if (isLocked(error))
    return { ...fault, code: 'STORE_LOCKED', message: `${doing}: the store is locked by another process` };
  return fault;
}
