import { type Database, prepare, type Statement } from './library.js';

/** Runs write transactions, and keeps the in-memory state consistent with the database if a transaction fails. */
export class Transactions {
  private readonly begin: Statement;
  private readonly end: Statement;
  private undo: (() => void)[] = [];
  /** Whether SQLite is currently set to flush each transaction to disk. */
  private flushing = true;

  constructor(private readonly database: Database) {
    this.begin = prepare(database, 'BEGIN IMMEDIATE');
    this.end = prepare(database, 'COMMIT');
  }

  /** Runs a transaction and flushes it to disk. */
  run(write: () => void): void {
    this.transact(write, true);
  }

  /**
   * Runs a cleanup transaction without waiting for the disk, so that it delays the next commit less. A power failure can
   * undo the transaction, but only until a later transaction is flushed.
   */
  runWithoutFlush(write: () => void): void {
    this.transact(write, false);
  }

  private transact(write: () => void, flush: boolean): void {
    try {
      if (flush !== this.flushing) this.database.exec(`PRAGMA synchronous = ${flush ? 'FULL' : 'NORMAL'}`);
      this.flushing = flush;
      this.begin.get();
      write();
      this.end.get();
    } catch (error) {
      this.rollBack();
      for (const undo of this.undo.reverse()) undo();
      throw error;
    } finally {
      this.undo = [];
    }
  }

  /** Registers a function that reverts an in-memory change if the current transaction fails. */
  onRollback(undo: () => void): void {
    this.undo.push(undo);
  }

  private rollBack(): void {
    try {
      this.database.exec('ROLLBACK');
    } catch {
      // Ignore the error, because SQLite may already have rolled back automatically. If the transaction is in fact still
      // open, the next BEGIN reports it.
    }
  }
}
