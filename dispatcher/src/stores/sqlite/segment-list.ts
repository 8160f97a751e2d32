import { type Database, prepare, readRows, readValue, type Statement } from './library.js';
import { CREATE_SEALED } from './schema.js';
import type { Segment } from './segment.js';
import { type Place, placeId } from './table-pool.js';

/** The stored location of a queue's messages. `id` encodes the table and the key range within it. */
export interface SegmentRow {
  readonly id: number;
  readonly queue: number;
  readonly base: number;
  readonly sealed: boolean;
}

const tableOf = ({ sealed }: Segment): string => (sealed ? 'sealed' : 'queues');

/**
 * Records which table ranges (segments) hold the messages of each queue. The `queues` table lists the segment that each
 * queue appends to, and the `sealed` table lists any earlier segments.
 */
export class SegmentList {
  private readonly statements = new Map<string, Statement>();

  constructor(private readonly database: Database) {}

  /** Returns the table ranges (segments) of all queues, oldest first within each queue. */
  load(): SegmentRow[] {
    const rows = (sql: string, sealed: boolean) =>
      readRows<Record<'id' | 'queue' | 'base', bigint>>(this.database, sql).map((row) => ({
        id: Number(row.id),
        queue: Number(row.queue),
        base: Number(row.base),
        sealed,
      }));
    const hasSealed = readValue(this.database, `SELECT count(*) FROM sqlite_schema WHERE name = 'sealed'`) === 1;
    const sealed = hasSealed ? rows('SELECT id, queue, base FROM sealed ORDER BY last', true) : [];
    return sealed.concat(rows('SELECT id, queue, base FROM queues', false));
  }

  add(segment: Segment): void {
    this.run('INSERT INTO queues (id, queue, base) VALUES (?, ?, 0)', placeId(segment), BigInt(segment.queue));
  }

  remove(segment: Segment): void {
    this.run(`DELETE FROM ${tableOf(segment)} WHERE id = ?`, placeId(segment));
  }

  /**
   * Persists the sequence number up to which messages count as deleted although their rows still exist. Writes 0 if
   * there are no such rows.
   */
  writeBase(segment: Segment): void {
    const base = BigInt(segment.leftovers ? segment.base : 0);
    this.run(`UPDATE ${tableOf(segment)} SET base = ? WHERE id = ?`, base, placeId(segment));
  }

  move(segment: Segment, target: Place): void {
    this.run(`UPDATE ${tableOf(segment)} SET id = ? WHERE id = ?`, placeId(target), placeId(segment));
  }

  /**
   * Records that a queue's current table range (segment) ends at sequence number `last` and accepts no more messages.
   */
  seal(segment: Segment, last: number): void {
    this.database.exec(CREATE_SEALED);
    this.run('INSERT INTO sealed SELECT id, queue, base, ? FROM queues WHERE id = ?', BigInt(last), placeId(segment));
    this.run('DELETE FROM queues WHERE id = ?', placeId(segment));
  }

  private run(sql: string, ...values: bigint[]): void {
    let statement = this.statements.get(sql);
    if (statement === undefined) {
      statement = prepare(this.database, sql);
      this.statements.set(sql, statement);
    }
    statement.run(...values);
  }
}
