import type { Range } from '../../queues/ranges.js';
import { type Chunk, type Commit, type Damage, StoreDamage, type StoredQueue } from '../../queues/storage/store.js';
import { checkChunk } from '../check-chunk.js';
import { readRanges } from '../read-ranges.js';
import type { ChunkTable } from './chunk-table.js';
import { isCorrupt } from './faults.js';
import type { Database } from './library.js';
import { PendingCuts } from './pending-cuts.js';
import { Segment, type StepBudget } from './segment.js';
import { SegmentList } from './segment-list.js';
import type { TablePool } from './table-pool.js';
import type { Transactions } from './transactions.js';

/**
 * The table space of empty queues is released in batches of this many queues, not immediately, because an empty queue
 * usually refills. Until its space is released, a queue slows down startup and can be affected by corruption in its
 * table.
 */
const EMPTY_BATCH = 256;
const NONE: readonly Segment[] = [];

interface Hole {
  readonly segment: Segment;
  first: number;
  readonly last: number;
}

/**
 * Stores the messages of all queues. A queue normally occupies one segment, which is a key range in one table. If that
 * table is corrupt or in an old format, the queue continues in a new segment. Methods that write must run inside a
 * transaction.
 */
export class QueueChunks {
  /** Old per-queue tables that the migration should examine next, each with the queue data it still holds. */
  readonly surplus = new Map<ChunkTable, Segment | undefined>();
  readonly cuts: PendingCuts;
  private readonly list: SegmentList;
  /** The table ranges (segments) that hold each queue's messages, oldest first. */
  private readonly queues = new Map<number, readonly Segment[]>();
  /** Table ranges that still contain rows of deleted messages, for background cleanup to remove. */
  private readonly reclaimable = new Set<Segment>();
  /** Ranges in the middle of queues whose chunks background cleanup deletes. The queues name them again after a restart. */
  private readonly holes = new Set<Hole>();
  private readonly empty = new Set<Segment>();

  constructor(
    database: Database,
    private readonly transactions: Transactions,
    private readonly tables: TablePool,
  ) {
    this.list = new SegmentList(database);
    this.cuts = new PendingCuts(transactions);
  }

  /** Returns the stored queues, the damaged queues, and the number of the latest commit that wrote a chunk. */
  load(): { queues: StoredQueue[]; damages: Damage[]; no: number } {
    const stored = new Map<number, StoredQueue>();
    const damages = new Map<number, Damage>();
    const owners = new Map<ChunkTable, Segment>();
    let no = 0;
    this.tables.load();
    for (const { id, queue, base, sealed } of this.list.load()) {
      const segment = new Segment(this.tables.claim(id), queue, base);
      segment.sealed = sealed;
      const found = segment.load();
      no = Math.max(no, found.no);
      this.queues.set(queue, [...this.segmentsOf(queue), segment]);
      this.track(segment);
      owners.set(segment.table, segment);
      if (found.stored !== undefined) stored.set(queue, joined(stored.get(queue), found.stored));
      const damage = damages.get(queue) ?? segment.damage;
      const last = segment.damage?.last ?? segment.end;
      if (damage !== undefined) damages.set(queue, { ...damage, last: last ?? damage.last });
      // Release the prepared statements to save memory, because a store in formats 1 to 3 has one table for every
      // queue.
      if (segment.slot === 0) segment.table.releaseStatements();
    }
    for (const [queue, damage] of damages) {
      damages.set(queue, { ...damage, first: Math.min(damage.first, stored.get(queue)?.first ?? damage.first) });
      stored.delete(queue);
    }
    const { surplus, abandoned } = this.tables.finishLoading();
    for (const place of abandoned) this.reclaimable.add(Segment.abandoned(place));
    // Migrate the newest table first. Dropping an older table would make SQLite move the root page of another table.
    for (const table of surplus.reverse()) this.surplus.set(table, owners.get(table));
    return { queues: [...stored.values()], damages: [...damages.values()], no };
  }

  read(queue: number, from: number, maxBytes: number, only?: readonly Range[]): Chunk[] {
    if (only === undefined) return this.readInOrder(queue, from, maxBytes);
    return readRanges(from, maxBytes, only, (first, last) => this.readInOrder(queue, first, 0, last)[0]);
  }

  private readInOrder(queue: number, from: number, maxBytes: number, upTo?: number): Chunk[] {
    for (const segment of this.segmentsOf(queue)) {
      const chunks = segment.read(from, maxBytes, upTo);
      if (chunks.length > 0) return chunks;
    }
    return [];
  }

  append(chunk: Chunk & { readonly queue: number }, no: number): void {
    const segment = this.segmentFor(chunk);
    this.transactions.onRollback(segment.save());
    try {
      segment.append(chunk, no);
    } catch (error) {
      // The corrupt page may belong to another queue in the same table. Mark the table as damaged, so that the retry
      // writes to a different one.
      if (isCorrupt(error)) segment.table.damaged = true;
      throw error;
    }
    this.empty.delete(segment);
  }

  trim(queue: number, upTo: number, later: boolean): void {
    for (const segment of this.segmentsOf(queue)) {
      this.transactions.onRollback(segment.save());
      if (!segment.trim(upTo, later)) continue;
      if (segment.sealed && segment.empty) this.remove(segment);
      else {
        if (segment.leftovers) this.list.writeBase(segment);
        this.track(segment);
        this.shrank(segment);
      }
    }
  }

  /** Deletes the chunks within a range, and leaves to background cleanup what exceeds the work allowance. */
  free(queue: number, first: number, last: number, budget: StepBudget): void {
    for (const segment of this.segmentsOf(queue)) {
      const next = segment.free(first, last, budget);
      if (next === undefined) continue;
      const hole = { segment, first: next, last };
      this.holes.add(hole);
      this.transactions.onRollback(() => this.holes.delete(hole));
    }
  }

  /** Leaves the cuts and splits of a commit to background cleanup. Call it after the transaction, which may be rolled back. */
  cutLater({ cut = [], split = [], free = [] }: Pick<Commit, 'cut' | 'split' | 'free'>): void {
    for (const { queue, first, last } of split)
      for (const segment of this.segmentsOf(queue)) this.cuts.addSplit(segment, first, last);
    for (const { queue, first, last } of cut)
      for (const segment of this.segmentsOf(queue)) this.cuts.add(segment, first, last);
    for (const { queue, first, last } of this.cuts.isEmpty ? [] : free)
      for (const segment of this.segmentsOf(queue)) this.cuts.widen(segment, first, last);
  }

  private deleteHoles(budget: StepBudget): void {
    const progress = new Map<Hole, number | undefined>();
    try {
      this.transactions.runWithoutFlush(() => {
        for (const hole of this.holes) {
          progress.set(hole, undefined);
          if (this.has(hole.segment)) progress.set(hole, hole.segment.free(hole.first, hole.last, budget));
          if (--budget.pages <= 0 || budget.bytes <= 0) break;
        }
      });
    } catch (error) {
      if (!isCorrupt(error)) throw error;
      // Rows on a corrupt page cannot be deleted.
      this.holes.delete([...progress.keys()].at(-1)!);
      return;
    }
    for (const [hole, next] of progress) {
      if (next === undefined) this.holes.delete(hole);
      else hole.first = next;
    }
  }

  drop(queue: number): void {
    for (const segment of this.segmentsOf(queue)) this.remove(segment);
  }

  /**
   * Moves a queue's rows from its old per-queue table to a shared table. The caller must drop the old table in the same
   * transaction.
   */
  move(segment: Segment): void {
    const target = this.tables.allocate();
    this.transactions.onRollback(segment.save());
    this.list.move(segment, target);
    this.tables.release(segment);
    segment.moveTo(target);
  }

  /** Whether a table range (segment) is still in use by its queue. */
  private has(segment: Segment): boolean {
    return this.segmentsOf(segment.queue).includes(segment);
  }

  /**
   * Performs one cleanup step: removes rows of deleted messages or, if the store is idle, releases the table space of
   * empty queues. Returns false if there was nothing to do.
   */
  reclaim(budget: StepBudget, idle: boolean): boolean {
    if (this.reclaimable.size > 0) this.deleteLeftovers(budget);
    else if (this.holes.size > 0) this.deleteHoles(budget);
    else if (idle && this.empty.size >= EMPTY_BATCH) this.removeEmpty();
    else return false;
    return true;
  }

  private deleteLeftovers(budget: StepBudget): void {
    const visited: Segment[] = [];
    try {
      this.transactions.runWithoutFlush(() => {
        for (const segment of this.reclaimable) {
          visited.push(segment);
          if (segment.leftovers) this.reclaimSegment(segment, budget);
          if (budget.pages <= 0 || budget.bytes <= 0) break;
        }
      });
    } catch (error) {
      const segment = visited.at(-1);
      if (!isCorrupt(error) || segment === undefined) throw error;
      // Give up on these rows, because rows on a corrupt page cannot be deleted. Their key range stays unusable until
      // the store is recreated.
      segment.table.damaged = true;
      this.reclaimable.delete(segment);
      return;
    }
    for (const segment of visited) if (!segment.leftovers) this.reclaimable.delete(segment);
  }

  private reclaimSegment(segment: Segment, budget: StepBudget): void {
    this.transactions.onRollback(segment.save());
    segment.reclaim(budget);
    if (segment.leftovers) return;
    if (this.has(segment)) this.list.writeBase(segment);
    else this.tables.release(segment);
    this.shrank(segment);
  }

  private removeEmpty(): void {
    const batch: Segment[] = [];
    for (const segment of this.empty) {
      this.empty.delete(segment);
      if (batch.push(segment) === EMPTY_BATCH) break;
    }
    this.transactions.runWithoutFlush(() => {
      for (const segment of batch) if (segment.empty && this.has(segment)) this.remove(segment);
    });
  }

  /** Validates a new chunk of messages, and returns the table range (segment) to append it to. */
  private segmentFor(chunk: Chunk & { readonly queue: number }): Segment {
    const { queue, first } = chunk;
    const segments = this.segmentsOf(queue);
    for (const { damage } of segments) if (damage !== undefined) throw new StoreDamage(damage);
    const newest = segments.at(-1);
    checkChunk(chunk, newest?.end);
    if (newest !== undefined) {
      // Append to the queue's current range of row keys if possible. If the queue has restarted at a lower sequence
      // number, use a new range. Otherwise reads could return old rows that have not been deleted yet.
      if (this.tables.accepts(newest.table) && first > newest.base) return newest;
      if (newest.end === undefined) this.remove(newest);
      else this.seal(newest, newest.end);
    }
    const segment = new Segment(this.tables.allocate(), queue, 0);
    this.list.add(segment);
    this.setSegments(queue, [...this.segmentsOf(queue), segment]);
    return segment;
  }

  private seal(segment: Segment, last: number): void {
    this.list.seal(segment, last);
    this.transactions.onRollback(segment.save());
    segment.sealed = true;
  }

  /** Detaches a table range (segment) from its queue. Background cleanup deletes the rows later. */
  private remove(segment: Segment): void {
    this.list.remove(segment);
    const others = this.segmentsOf(segment.queue).filter((other) => other !== segment);
    this.setSegments(segment.queue, others);
    this.transactions.onRollback(segment.save());
    segment.clear();
    this.empty.delete(segment);
    if (segment.leftovers) this.reclaimable.add(segment);
    else this.tables.release(segment);
    this.shrank(segment);
  }

  /**
   * Registers part of a queue's storage (a segment) for background cleanup. The registration survives a rollback, so
   * the cleanup must first check that it still has work to do.
   */
  private track(segment: Segment): void {
    if (segment.leftovers) this.reclaimable.add(segment);
    if (segment.empty) this.empty.add(segment);
  }

  private shrank(segment: Segment): void {
    if (this.tables.isSurplus(segment.table)) this.surplus.set(segment.table, segment);
  }

  private segmentsOf(queue: number): readonly Segment[] {
    return this.queues.get(queue) ?? NONE;
  }

  private setSegments(queue: number, segments: readonly Segment[]): void {
    const set = (list: readonly Segment[]) =>
      list.length > 0 ? this.queues.set(queue, list) : this.queues.delete(queue);
    const before = this.segmentsOf(queue);
    set(segments);
    this.transactions.onRollback(() => set(before));
  }
}

function joined(older: StoredQueue | undefined, newer: StoredQueue): StoredQueue {
  return older === undefined ? newer : { ...newer, first: older.first, bytes: older.bytes + newer.bytes };
}
