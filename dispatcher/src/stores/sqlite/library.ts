import { createRequire } from 'node:module';
import { TrunklineError } from '@trunkline/proto/errors';

export type Bound = number | bigint | string | Uint8Array | null;

export interface Statement {
  run(...bound: Bound[]): { readonly changes: number | bigint };
  /**
   * Returns the first result row as an object. The writes of every commit use it too, because `run` would build an object
   * with the number of changes.
   */
  get(...bound: Bound[]): unknown;
  all(...bound: Bound[]): unknown[];
  setReadBigInts(enabled: boolean): void;
}

/** The methods common to all versions of `DatabaseSync`. Most SQLite errors carry the result code in `errcode`. */
export interface Database {
  exec(sql: string): void;
  prepare(sql: string): Statement;
  close(): void;
}

interface Library {
  readonly DatabaseSync: new (file: string) => Database;
}

/** Loads `node:sqlite`, which is available from Node.js 22.13. */
function builtIn(): Library | undefined {
  const { emitWarning } = process;
  // Suppress the experimental-feature warning, which is of no use to operators. Loading is synchronous, so no other
  // warning is lost.
  process.emitWarning = () => {};
  try {
    return process.getBuiltinModule('node:sqlite') as Library | undefined;
  } finally {
    process.emitWarning = emitWarning;
  }
}

/**
 * Loads a compatible package for Node.js versions without `node:sqlite`.
 * @throws TrunklineError STORE_FAILED
 */
function packaged(): Library {
  try {
    return createRequire(import.meta.url)('@photostructure/sqlite') as Library;
  } catch (cause) {
    const message = 'queues on disk need Node.js 22.13 or later, or the package @photostructure/sqlite';
    throw new TrunklineError('STORE_FAILED', `${message}: ${(cause as Error).message}`, { cause });
  }
}

/** @throws An SQLite error, or TrunklineError STORE_FAILED if no SQLite library is available. */
export function openFile(file: string): Database {
  const { DatabaseSync } = builtIn() ?? packaged();
  return new DatabaseSync(file);
}

/**
 * Prepares a statement that returns integers as bigints. With numbers, a corrupt file could make reads throw. Newer
 * versions of `node:sqlite` would also throw in `run`, which returns the last inserted row key, because the keys of
 * chunks exceed 2^53.
 */
export function prepare(database: Database, sql: string): Statement {
  const statement = database.prepare(sql);
  statement.setReadBigInts(true);
  return statement;
}

/** Runs a pragma or query and returns its single result value. */
export function readValue(database: Database, sql: string): unknown {
  return Object.values(database.prepare(sql).get() ?? {})[0];
}

/** Runs a query and returns all its rows, with integers as bigints. */
export function readRows<Row>(database: Database, sql: string): Row[] {
  return prepare(database, sql).all() as Row[];
}
