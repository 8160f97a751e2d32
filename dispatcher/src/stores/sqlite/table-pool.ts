import { TrunklineError } from '@trunkline/proto/errors';
import { ChunkTable, SLOTS, TABLE_PREFIX } from './chunk-table.js';
import { isCorrupt } from './faults.js';
import { type Database, readRows } from './library.js';
import type { Transactions } from './transactions.js';

/**
 * Number of tables over which queues are spread. More tables confine a corrupt page to fewer queues, but the cost of
 * CREATE TABLE and of opening the database grows with the number of tables.
 */
const POOL_TABLES = 128;
/**
 * Used to pack a table ID and the number of a key range (slot) in that table into one integer: `slot * SLOT_FACTOR +
 * table ID`. For slot 0 the result is the plain table ID, as in storage formats 1 to 3.
 */
const SLOT_FACTOR = 2 ** 40;

/** The location of a queue's rows: a table and a key range (slot) within it. */
export interface Place {
  readonly table: ChunkTable;
  readonly slot: number;
}

export const placeId = ({ table, slot }: Place): bigint => BigInt(slot * SLOT_FACTOR + table.id);

/** Manages the SQLite tables that store messages, and assigns each queue a key range (slot) in one of them. */
export class TablePool {
  private readonly tables = new Map<number, ChunkTable>();
  private readonly usedSlots = new Map<ChunkTable, Set<number>>();
  /**
   * The shared tables that accept new messages. Old single-queue tables (storage formats 1 to 3) are included only
   * until the pool is full.
   */
  private readonly pool = new Set<ChunkTable>();
  private lastId = 0;

  constructor(
    private readonly database: Database,
    private readonly transactions: Transactions,
  ) {}

  get size(): number {
    return this.tables.size;
  }

  load(): void {
    const sql = `SELECT name FROM sqlite_schema WHERE name GLOB '${TABLE_PREFIX}*'`;
    for (const { name } of readRows<{ name: string }>(this.database, sql)) {
      const table = new ChunkTable(this.database, Number(name.slice(TABLE_PREFIX.length)));
      this.add(table);
      this.lastId = Math.max(this.lastId, table.id);
    }
  }

  /**
   * Marks the key range of an existing queue as in use, while the store is being opened.
   * @throws TrunklineError STORE_DAMAGED
   */
  claim(id: number): Place {
    const table = this.tables.get(id % SLOT_FACTOR);
    const slot = Math.floor(id / SLOT_FACTOR);
    if (table === undefined || slot >= SLOTS) {
      throw new TrunklineError('STORE_DAMAGED', `the list of queues refers to a missing chunk table (entry ${id})`);
    }
    this.slotsOf(table).add(slot);
    return { table, slot };
  }

  /**
   * Completes loading once all existing queues are registered. Returns the old per-queue tables to migrate, and the key
   * ranges that still contain rows of deleted queues.
   */
  finishLoading(): { surplus: ChunkTable[]; abandoned: Place[] } {
    const surplus: ChunkTable[] = [];
    const abandoned: Place[] = [];
    for (const table of this.tables.values()) {
      const slots = this.slotsOf(table);
      const pooled = this.pool.size < POOL_TABLES || slots.size > (slots.has(0) ? 1 : 0);
      // Look for rows that deleted queues left behind. Skip old single-queue tables whose queue still exists: they
      // cannot contain such rows, and checking each would cost a prepared statement.
      if (pooled || slots.size === 0) abandoned.push(...this.claimAbandoned(table));
      if (table.damaged) continue;
      if (pooled) this.pool.add(table);
      else surplus.push(table);
    }
    return { surplus, abandoned };
  }

  private claimAbandoned(table: ChunkTable): Place[] {
    const slots = this.slotsOf(table);
    const found: Place[] = [];
    let from = 0;
    try {
      for (const claimed of [...slots, SLOTS].sort((left, right) => left - right)) {
        while (from < claimed) {
          const slot = table.firstUsedSlot(from, claimed - 1);
          if (slot === undefined || slot < from) break;
          slots.add(slot);
          found.push({ table, slot });
          from = slot + 1;
        }
        from = claimed + 1;
      }
    } catch (error) {
      if (!isCorrupt(error)) throw error;
      table.damaged = true;
    }
    return found;
  }

  /** Whether new chunks may be written to a table. */
  accepts(table: ChunkTable): boolean {
    return !table.damaged && this.pool.has(table);
  }

  /** Whether a table is a per-queue table from storage formats 1 to 3 that should be migrated and dropped. */
  isSurplus(table: ChunkTable): boolean {
    return !table.damaged && !this.pool.has(table);
  }

  isEmpty(table: ChunkTable): boolean {
    return this.slotsOf(table).size === 0;
  }

  /**
   * Assigns a queue an unused key range in the least used table. Each queue gets a new table until the maximum number
   * of tables is reached.
   */
  allocate(): Place {
    const table = this.leastUsed() ?? this.create();
    const slots = this.slotsOf(table);
    let slot = slots.size;
    while (slots.has(slot)) slot = (slot + 1) % SLOTS;
    slots.add(slot);
    this.transactions.onRollback(() => slots.delete(slot));
    return { table, slot };
  }

  /** Makes a key range available to other queues. The range must be empty, unless its table is about to be dropped. */
  release({ table, slot }: Place): void {
    const slots = this.slotsOf(table);
    slots.delete(slot);
    this.transactions.onRollback(() => slots.add(slot));
  }

  drop(table: ChunkTable): void {
    table.drop();
    const slots = this.slotsOf(table);
    this.remove(table);
    this.transactions.onRollback(() => this.add(table, slots));
  }

  /** Returns the least used table, or undefined if a new table should be created instead. */
  private leastUsed(): ChunkTable | undefined {
    let best: ChunkTable | undefined;
    let least = SLOTS;
    for (const table of this.pool) {
      if (table.damaged) this.pool.delete(table);
      else if (this.slotsOf(table).size < least) {
        best = table;
        least = this.slotsOf(table).size;
      }
    }
    // Damaged tables count towards the table limit and are not replaced, because CREATE TABLE could fail by trying to
    // move a corrupt page.
    return least > 0 && this.tables.size < POOL_TABLES ? undefined : best;
  }

  private create(): ChunkTable {
    const table = new ChunkTable(this.database, ++this.lastId);
    table.create();
    this.add(table);
    this.pool.add(table);
    this.transactions.onRollback(() => this.remove(table));
    return table;
  }

  private add(table: ChunkTable, slots = new Set<number>()): void {
    this.tables.set(table.id, table);
    this.usedSlots.set(table, slots);
  }

  private remove(table: ChunkTable): void {
    this.tables.delete(table.id);
    this.usedSlots.delete(table);
    this.pool.delete(table);
  }

  private slotsOf(table: ChunkTable): Set<number> {
    return this.usedSlots.get(table)!;
  }
}
