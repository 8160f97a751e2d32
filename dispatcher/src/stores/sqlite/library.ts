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

/** The methods of `DatabaseSync` that the store uses. Most SQLite errors carry the result code in `errcode`. */
export interface Database {
  exec(sql: string): void;
  prepare(sql: string): Statement;
  close(): void;
}

export function openFile(file: string): Database {
  const { DatabaseSync } = process.getBuiltinModule('node:sqlite');
  return new DatabaseSync(file);
}

/**
 * Prepares a statement that returns integers as bigints. With numbers, a corrupt file could make reads throw. So
 * could `run`, which returns the last inserted row key, because the keys of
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
