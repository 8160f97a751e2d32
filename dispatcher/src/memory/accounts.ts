import type { MemoryBudget } from './budget.js';
import type { Rings } from './rings.js';

/** Fraction of the memory limit that subscriber buffers, message IDs and streams may each use when memory is low. */
export const FAIR_SHARE = 1 / 16;
/** Fractions of the memory limit at which retained responses stop growing, and grow again. */
const FREEZE_RETAINED_AT = 0.95;
export const THAW_RETAINED_AT = 0.9;
/** Fraction of the memory limit below which the room for retained responses is reported as exhausted. */
const MIN_ROOM = 1 / 64;

/** The number of bytes used for one purpose. */
export class MemoryAccount {
  bytes = 0;

  constructor(protected readonly budget: MemoryBudget) {}

  /** Adds bytes, or releases them if the number is negative. */
  add(bytes: number): void {
    this.bytes += bytes;
    this.budget.changed(bytes);
  }

  /** Whether buffers of this kind must stop growing, because memory is low and they use a large share of it. */
  get isFrozen(): boolean {
    const { budget } = this;
    return budget.underPressure && this.bytes > budget.limit * FAIR_SHARE;
  }
}

/** Retained responses. Once their total has stopped growing, a stream can grow only at the expense of the largest rings. */
export class RetainedAccount extends MemoryAccount {
  /** The size at which the total has stopped growing, in bytes. */
  private ceiling: number | undefined = undefined;
  /** The tables that have an index. */
  readonly indexed = new Set<{ dropIndexes(): void }>();

  constructor(
    budget: MemoryBudget,
    readonly rings: Rings,
  ) {
    super(budget);
  }

  /** Bytes by which a stream may grow. Beyond that, it must evict its own responses. */
  get room(): number {
    if (!this.isFrozen) return Number.POSITIVE_INFINITY;
    return Math.max(0, this.ceiling! - this.bytes + this.rings.oldBytes);
  }

  override get isFrozen(): boolean {
    return this.ceiling !== undefined && this.bytes > this.floor;
  }

  /** Whether tables may have to evict keys, because the rings have next to nothing left to give up. */
  get isExhausted(): boolean {
    return this.room < this.budget.limit * MIN_ROOM;
  }

  /** Whether tables may keep indexes, which must not take the place of keys. */
  get allowsIndexes(): boolean {
    return !this.budget.underPressure;
  }

  dropIndexes(): void {
    for (const table of this.indexed) table.dropIndexes();
  }

  private get floor(): number {
    return this.budget.limit * FAIR_SHARE;
  }

  /** Sets or lifts the ceiling for a process that uses `load` bytes. */
  review(load: number): void {
    const threshold = this.ceiling === undefined ? FREEZE_RETAINED_AT : THAW_RETAINED_AT;
    this.ceiling = load > this.budget.limit * threshold ? Math.max(this.floor, this.ceiling ?? this.bytes) : undefined;
    if (!this.allowsIndexes) this.dropIndexes();
    this.offsetGrowth();
  }

  /** Shortens the rings by as much as the total exceeds its ceiling. */
  offsetGrowth(): void {
    if (this.ceiling !== undefined) this.rings.shorten(this.bytes - this.ceiling);
  }

  /** Keeps the running streams from taking back the memory that has just been released. */
  lowerCeiling(): void {
    if (this.ceiling !== undefined) this.ceiling = Math.max(this.floor, Math.min(this.ceiling, this.bytes));
  }
}
