import { type Database, readRows, readValue, type Statement } from './library.js';
import { CREATE_SEALED } from './schema.js';
import type { Segment } from './segment.js';
import { type Place, placeId } from './table-pool.js';

/** A row of the segment list. `id` identifies the segment's place. */
export interface SegmentRow {
  readonly id: number;
  readonly queue: number;
  readonly base: number;
  readonly sealed: boolean;
}

const tableOf = ({ sealed }: Segment): string => (sealed ? 'sealed' : 'queues');

/**
 * The stored list of segments. The table `queues` has the newest segment of each queue. The table `sealed` has the
 * earlier segments.
 */
export class SegmentList {
  private readonly statements = new Map<string, Statement>();

  constructor(private readonly database: Database) {}

  /** Returns all segments. The segments of one queue are in sequence order. */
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

  /** Stores the sequence number up to which the segment's leftover rows are hidden, or 0 if there are none. */
  writeBase(segment: Segment): void {
    const base = BigInt(segment.leftovers ? segment.base : 0);
    this.run(`UPDATE ${tableOf(segment)} SET base = ? WHERE id = ?`, base, placeId(segment));
  }

  move(segment: Segment, target: Place): void {
    this.run(`UPDATE ${tableOf(segment)} SET id = ? WHERE id = ?`, placeId(target), placeId(segment));
  }

  /** Moves the newest segment of a queue, which ends at sequence number `last`, to the sealed segments. */
  seal(segment: Segment, last: number): void {
    this.database.exec(CREATE_SEALED);
    this.run('INSERT INTO sealed SELECT id, queue, base, ? FROM queues WHERE id = ?', BigInt(last), placeId(segment));
    this.run('DELETE FROM queues WHERE id = ?', placeId(segment));
  }

  private run(sql: string, ...values: bigint[]): void {
    let statement = this.statements.get(sql);
    if (statement === undefined) {
      statement = this.database.prepare(sql);
      this.statements.set(sql, statement);
    }
    statement.run(...values);
  }
}
