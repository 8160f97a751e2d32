import type { ChunkTable } from './chunk-table.js';
import { isCorrupt } from './faults.js';
import type { QueueChunks } from './queue-chunks.js';
import type { Segment } from './segment.js';
import { PAGE_BYTES } from './space.js';
import type { TablePool } from './table-pool.js';
import type { Transactions } from './transactions.js';

/**
 * Maximum number of bytes copied per migration step. A larger queue is not migrated until it has shrunk to this size.
 */
const STEP_BYTES = 1024 * 1024;
const STEP_TABLES = 16;
/**
 * Maximum number of schema rows scanned per migration step. Each DROP TABLE scans the whole schema, so a step drops
 * fewer tables when the schema is large.
 */
const STEP_SCHEMA_ROWS = 20_000;
/** Approximate number of pages written to drop one table and record the new location of its queue. */
const TABLE_PAGES = 6;

/** An old per-queue table to drop, and the queue data that must first be moved to a shared table. */
interface Merge {
  readonly table: ChunkTable;
  readonly segment: Segment | undefined;
}

/**
 * Upgrades a store from formats 1 to 3 while it is in use, by moving each queue from its own table into a shared table.
 * Each transaction moves whole queues, so an interrupted migration leaves a valid store.
 */
export class Migration {
  constructor(
    private readonly transactions: Transactions,
    private readonly tables: TablePool,
    private readonly queues: QueueChunks,
  ) {}

  /**
   * Migrates a few tables, provided that the `admit` callback confirms there is disk space. Returns the approximate
   * number of bytes written, or 0 if nothing can be migrated now.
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
      // Do not migrate a corrupt table. Its queue stays there, and reads report the damaged messages.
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
