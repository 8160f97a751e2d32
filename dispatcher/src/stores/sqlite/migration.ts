import type { ChunkTable } from './chunk-table.js';
import { isCorrupt } from './faults.js';
import type { QueueChunks } from './queue-chunks.js';
import type { Segment } from './segment.js';
import { PAGE_BYTES } from './space.js';
import type { TablePool } from './table-pool.js';
import type { Transactions } from './transactions.js';

/** Maximum number of bytes copied per step. A larger queue stays in its table until it has shrunk to this size. */
const STEP_BYTES = 1024 * 1024;
const STEP_TABLES = 16;
/** DROP TABLE scans the whole schema, so a step drops fewer tables while there are many. Limits the rows scanned. */
const STEP_SCHEMA_ROWS = 20_000;
/** Approximate number of pages written to drop one table and to update its segment. */
const TABLE_PAGES = 6;

/** A surplus table that can be dropped, with the segment that must be moved out of it first. */
interface Merge {
  readonly table: ChunkTable;
  readonly segment: Segment | undefined;
}

/**
 * Merges the per-queue tables of formats 1 to 3 into the table pool while the store is in use. A transaction moves whole
 * queues and drops their tables, so the store is valid after every step and no progress has to be recorded.
 */
export class Migration {
  constructor(
    private readonly transactions: Transactions,
    private readonly tables: TablePool,
    private readonly queues: QueueChunks,
  ) {}

  /**
   * Merges a few tables if `admit` grants the disk space. Returns the approximate number of bytes written, or 0 if
   * nothing can be merged now.
   */
  step(admit: (bytes: number, pieces: number) => boolean): number {
    const merges = this.nextMerges();
    const bytes = merges.reduce((sum, { segment }) => sum + (segment?.bytes ?? 0) + TABLE_PAGES * PAGE_BYTES, 0);
    if (merges.length === 0 || !admit(bytes, merges.length)) return 0;
    let current: ChunkTable | undefined;
    try {
      this.transactions.run(() => {
        for (const { table, segment } of merges) {
          current = table;
          if (segment !== undefined) this.queues.move(segment);
          this.tables.drop(table);
        }
      });
      for (const { table } of merges) this.queues.surplus.delete(table);
    } catch (error) {
      if (!isCorrupt(error) || current === undefined) throw error;
      // The queue stays in its table, where reads report the corrupt range.
      current.damaged = true;
    }
    return bytes;
  }

  private nextMerges(): Merge[] {
    const limit = Math.min(STEP_TABLES, STEP_SCHEMA_ROWS / this.tables.size);
    const merges: Merge[] = [];
    let bytes = 0;
    for (const [table, owner] of this.queues.surplus) {
      const segment = this.tables.isEmpty(table) ? undefined : owner;
      const movable = segment !== undefined && !segment.leftovers && segment.bytes <= STEP_BYTES;
      if (table.damaged || !(movable || this.tables.isEmpty(table))) {
        this.queues.surplus.delete(table);
        continue;
      }
      bytes += segment?.bytes ?? 0;
      if (bytes > STEP_BYTES || merges.push({ table, segment }) >= limit) break;
    }
    return merges;
  }
}
