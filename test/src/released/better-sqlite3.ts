// A stand-in for better-sqlite3, which the released dispatcher uses, built on the current SQLite library. Implements
// only the calls that a store makes when no error occurs.
import { type Bound, openFile, type Statement } from '../../../dispatcher/dist/stores/sqlite/library.js';

type Row = Record<string, unknown>;

const values = (row: unknown) =>
  Object.values(row as Row).map((value) => (value instanceof Uint8Array ? Buffer.from(value) : value));

class Query {
  private shape = (row: unknown): unknown => row;

  constructor(private readonly statement: Statement) {}

  run(...bound: Bound[]) {
    return this.statement.run(...bound);
  }

  get(...bound: Bound[]): unknown {
    const row = this.statement.get(...bound);
    return row === undefined ? undefined : this.shape(row);
  }

  all(...bound: Bound[]): unknown[] {
    return this.statement.all(...bound).map(this.shape);
  }

  pluck(): this {
    this.shape = (row) => values(row)[0];
    return this;
  }

  raw(): this {
    this.shape = values;
    return this;
  }
}

export class SqliteError extends Error {}

export default class Database {
  private readonly database;

  constructor(file: string) {
    this.database = openFile(file);
  }

  prepare(sql: string): Query {
    return new Query(this.database.prepare(sql));
  }

  exec(sql: string): void {
    this.database.exec(sql);
  }

  pragma(text: string, { simple = false } = {}): unknown {
    const query = this.prepare(`PRAGMA ${text}`);
    return simple ? query.pluck().get() : query.all();
  }

  close(): void {
    this.database.close();
  }
}
