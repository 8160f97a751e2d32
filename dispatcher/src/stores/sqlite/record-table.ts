import { TrunklineError } from '@trunkline/proto/errors';
import { recordSum } from './checksum.js';
import { type Database, prepare, readValue, type Statement } from './library.js';
import { PACK_RECORDS } from './record-batches.js';

const BATCH_RECORDS = 512;
const encoder = new TextEncoder();

interface BatchRow {
  readonly batch: Uint8Array;
  readonly count: bigint;
  readonly id: bigint;
  readonly no: bigint;
}

/** The table of key-value records. */
export class RecordTable {
  private readonly upsert: Statement;
  private readonly delete: Statement;

  constructor(private readonly database: Database) {
    this.upsert = prepare(
      database,
      // The `ifnull` calls are needed because some versions of the SQLite binding convert an empty byte array to NULL.
      `INSERT INTO records (key, value, sum, no) VALUES (CAST(ifnull(?, x'') AS TEXT), ifnull(?, x''), ?, ?)
       ON CONFLICT (key) DO UPDATE SET value = excluded.value, sum = excluded.sum, no = excluded.no`,
    );
    this.delete = prepare(database, `DELETE FROM records WHERE key = CAST(ifnull(?, x'') AS TEXT)`);
  }

  /** Writes a record as part of commit number `no`. A `null` value deletes the record. */
  write(key: string | Uint8Array, value: Uint8Array | null, no: number): void {
    // Bind the key as bytes. A key may contain NUL characters, and some versions of the SQLite binding truncate strings
    // at NUL.
    const name = typeof key === 'string' ? encoder.encode(key) : key;
    if (value === null) this.delete.get(name);
    else this.upsert.get(name, value, BigInt(recordSum(name, value)), BigInt(no));
  }

  /**
   * Returns all records in batches, and the number of the latest commit that wrote one of them.
   * @throws An SQLite error, or TrunklineError STORE_DAMAGED.
   */
  load(): { batches: Uint8Array[]; no: number } {
    const select = prepare(
      this.database,
      `SELECT ${PACK_RECORDS} AS batch, count(*) AS count, max(id) AS id, max(no) AS no
       FROM (SELECT * FROM records WHERE id > ? ORDER BY id LIMIT ${BATCH_RECORDS})`,
    );
    const batches: Uint8Array[] = [];
    let no = 0;
    let missing = readValue(this.database, 'SELECT count(*) FROM records NOT INDEXED') as number;
    for (let after = 0n; missing > 0;) {
      const row = select.get(after) as BatchRow;
      // Fewer records were found than the table contains, which indicates a corrupt row ID.
      if (row.count === 0n) throw new TrunklineError('STORE_DAMAGED', `${missing} metadata records cannot be read`);
      batches.push(row.batch);
      no = Math.max(no, Number(row.no));
      missing -= Number(row.count);
      after = row.id;
    }
    return { batches, no };
  }
}
