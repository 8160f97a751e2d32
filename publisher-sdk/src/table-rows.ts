import { TrunklineError } from '@trunkline/proto';

/**
 * The most keys that a dispatcher can retain for a stream.
 * @commonLimit Rows of a provided table, and its changes during a `replace` | {count}, or {count MAX_MEBIBYTES} MiB |
 * The table ends with `LIMIT_EXCEEDED`.
 */
export const MAX_ROWS = 1_000_000;
const MAX_MEBIBYTES = 256;

/**
 * A row's encoded response, with one character per byte. Such a string is smaller than a Uint8Array and compares
 * natively. An absent row is the empty string.
 */
export type EncodedRow = string;
export const ABSENT: EncodedRow = '';

/** Ends a table for good, because another call of the handler would load the same rows. */
export class TableTooLarge extends TrunklineError {
  constructor() {
    const limit = `${MAX_ROWS} rows or ${MAX_MEBIBYTES} MiB`;
    super('LIMIT_EXCEEDED', `the table has more than ${limit}: use params to split it into several tables`);
  }
}

/** Encoded rows by key, within the size limit of a table. */
export class TableRows {
  readonly byKey = new Map<string, EncodedRow>();
  bytes = 0;

  get(key: string): EncodedRow {
    return this.byKey.get(key) ?? ABSENT;
  }

  /** @throws TableTooLarge */
  put(key: string, row: EncodedRow): void {
    this.bytes += row.length - this.get(key).length;
    if (row === ABSENT) this.byKey.delete(key);
    else this.byKey.set(key, row);
    if (this.byKey.size > MAX_ROWS || this.bytes > MAX_MEBIBYTES * 2 ** 20) throw new TableTooLarge();
  }
}

/** Orders the `replace` calls that wait for their rows, and records the changes that must apply after those rows. */
export class PendingReplacements {
  /** Calls are numbered. Those above `closed` and up to `opened` may still take effect. */
  private opened = 0;
  private closed = 0;
  private readonly rows = new TableRows();
  /** For each changed key, the newest call that preceded its last change. */
  private readonly changedAfter = new Map<string, number>();

  open(): number {
    return ++this.opened;
  }

  isOpen(call: number): boolean {
    return call > this.closed;
  }

  /** @throws TableTooLarge */
  record(key: string, row: EncodedRow): void {
    if (!this.isOpen(this.opened)) return;
    this.rows.put(key, row);
    if (this.changedAfter.set(key, this.opened).size > MAX_ROWS) throw new TableTooLarge();
  }

  /** Applies the changes that have followed a call to its rows. */
  replay(call: number, rows: TableRows): void {
    for (const [key, after] of this.changedAfter) if (after >= call) rows.put(key, this.rows.get(key));
  }

  /** Closes a call and all earlier ones. */
  close(call = this.opened): void {
    this.closed = call;
    for (const [key, after] of this.changedAfter) {
      if (after > call) continue;
      this.changedAfter.delete(key);
      this.rows.put(key, ABSENT);
    }
  }
}
