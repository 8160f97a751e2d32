import type { Clock } from '@trunkline/proto/internal';
import { MIB } from '../options/units.js';
import type { MemoryBudget } from './budget.js';

/** Fraction of the memory limit above which a garbage collection is forced. */
const COLLECT_AT = 0.85;
/** Forced garbage collections are separated by this multiple of their duration, and by at least `MIN_PAUSE` ms. */
const PAUSE_FACTOR = 9;
const MIN_PAUSE = 100;
/**
 * When resident size exceeds this fraction of the memory limit, the pause is only as long as the last collection. On a
 * busy machine, the normal pause lasts long enough for hundreds of megabytes of garbage to accumulate.
 */
const URGENT_AT = 0.95;
/** Minimum number of released bytes for which an idle process forces a garbage collection. */
const MIN_RELEASE = 32 * MIB;
/** Estimated garbage, as a fraction of the memory limit, that is worth collecting when resident size is high. */
const MIN_GARBAGE = 1 / 16;
/**
 * Fraction of the memory limit that rings may give up before garbage that passes the limit is collected without a pause.
 * A burst into full rings is all garbage, and the allocator would keep its peak size for good.
 */
const MAX_RING_GARBAGE = 1 / 32;
/** Fraction of the memory limit above which resident size leaves so little room that `SMALL_GARBAGE` is worth collecting. */
const CRITICAL_AT = 1.1;
const SMALL_GARBAGE = 1 / 64;
/** Trims of the allocator are separated by this multiple of their duration, which grows with the number of free blocks. */
const TRIM_PAUSE_FACTOR = 49;

/** Measures the actual memory use of the process. */
export interface MemoryProbe {
  /** The limit in bytes that applies if the configuration has none. */
  readonly defaultLimit: number;
  /** Returns the bytes in use, including garbage that has not been collected. */
  used(limit: number, pages: { readonly releasable: number }): number;
  /** Returns the resident size of the process in bytes, which includes freed memory that the allocator keeps. */
  resident(): number;
  collectGarbage(): void;
  /** Returns the freed memory that the allocator keeps to the operating system, if the platform allows that. */
  trimAllocator(): void;
}

/** Measures the memory that the budget's accounts do not explain, and forces garbage collections near the limit. */
export class MemoryMeter {
  /** Resident size of the process of the sources, in bytes. */
  sourcesResident = 0;
  /** The result of `measureStates` at the last garbage collection. */
  private stateBytes = 0;
  /** Memory used by everything except queued and cached messages, in bytes. Excludes garbage below the limit. */
  other = 0;
  /** The lowest value of `other` since the last garbage collection. Anything above it may be garbage. */
  private lowestOther = Number.POSITIVE_INFINITY;
  /** The part of `other` that is not retained, incoming or about queued messages. It rises only after a garbage collection. */
  overhead = 0;
  /** Peak size of all tracked buffers since the last garbage collection, in bytes. */
  private peak = 0;
  /** The value of `Rings.evictedBytes` at the last garbage collection. */
  private evictedBefore = 0;
  private nextCollection = 0;
  private nextUrgentCollection = 0;
  private nextTrim = 0;

  constructor(
    private readonly budget: Readonly<MemoryBudget>,
    private readonly clock: Clock,
  ) {}

  used(probe: MemoryProbe): number {
    const { limit, pages, sources, retained } = this.budget;
    return probe.used(limit, pages) + sources.bytes + retained.rings.nativeBytes;
  }

  resident(probe: MemoryProbe): number {
    return probe.resident() + this.sourcesResident;
  }

  /**
   * Updates the estimates, and returns true if that took a garbage collection. A measurement includes garbage, so they
   * normally rise only after one.
   */
  measure(probe: MemoryProbe | undefined): boolean {
    const { limit, exact, estimated } = this.budget;
    if (probe === undefined) {
      this.other = estimated;
      return false;
    }
    this.peak = Math.max(this.peak, exact + estimated);
    const used = this.used(probe);
    const unaccounted = Math.max(0, used - exact);
    this.overhead = Math.min(this.overhead, this.overheadOf(unaccounted));
    this.lowestOther = Math.min(this.lowestOther, unaccounted);
    // Each thread's allocator keeps its own freed memory, so resident size can near the limit long before `used` does.
    const hasGarbage = unaccounted - this.lowestOther > limit * MIN_GARBAGE;
    const resident = hasGarbage ? this.resident(probe) : 0;
    const isHigh = Math.max(used, resident) > limit * COLLECT_AT;
    const due = resident > limit * URGENT_AT ? this.nextUrgentCollection : this.nextCollection;
    const collects = (isHigh && this.clock.now() >= due) || (used > limit && this.hasRingGarbage);
    if (collects) this.collect(probe);
    // Above the limit, trust the measurement without waiting for a garbage collection.
    else if (this.other === 0 || unaccounted < this.other || used > limit) this.other = unaccounted;
    return collects;
  }

  /** Whether the rings have left much garbage, and a collection can bring memory use back below the limit. */
  private get hasRingGarbage(): boolean {
    const { limit, exact, retained } = this.budget;
    const evicted = retained.rings.evictedBytes - this.evictedBefore;
    return evicted > limit * MAX_RING_GARBAGE && exact + this.lowestOther <= limit;
  }

  /** Whether resident size is so high that garbage must be watched, even while no account changes. */
  isCritical(probe: MemoryProbe): boolean {
    return this.resident(probe) > this.budget.limit * CRITICAL_AT;
  }

  /** Whether a process with a critical resident size is due to collect the garbage that it has built up. */
  hasSmallGarbage(probe: MemoryProbe): boolean {
    const { limit, exact } = this.budget;
    const garbage = this.used(probe) - exact - this.lowestOther;
    return garbage > limit * SMALL_GARBAGE && this.clock.now() >= this.nextCollection;
  }

  /** Discounts retained responses that have become garbage, without waiting for a collection. */
  release(bytes: number): void {
    this.other = Math.max(0, this.other - bytes);
    this.lowestOther = Math.min(this.lowestOther, this.other);
  }

  /** Whether an idle process has released enough for a garbage collection. During an alarm, any amount is enough. */
  isWorthCollecting(alarm: boolean): boolean {
    const released = this.peak - this.budget.exact - this.budget.estimated;
    return released >= MIN_RELEASE || (alarm && released > 0);
  }

  collect(probe: MemoryProbe): void {
    const { clock, budget } = this;
    const start = clock.now();
    probe.collectGarbage();
    const end = clock.now();
    this.nextCollection = end + Math.max(MIN_PAUSE, (end - start) * PAUSE_FACTOR);
    this.nextUrgentCollection = end + (end - start);
    this.other = Math.max(0, this.used(probe) - budget.exact);
    this.lowestOther = this.other;
    this.peak = budget.exact + budget.estimated;
    this.evictedBefore = budget.retained.rings.evictedBytes;
    this.stateBytes = budget.measureStates?.() ?? 0;
    this.overhead = this.overheadOf(this.other);
  }

  /** Trims the allocator, unless that would take too large a share of the time. */
  trim(probe: MemoryProbe): void {
    const start = this.clock.now();
    if (start < this.nextTrim) return;
    probe.trimAllocator();
    const end = this.clock.now();
    this.nextTrim = end + (end - start) * TRIM_PAUSE_FACTOR;
  }

  private overheadOf(other: number): number {
    const { retained, incoming, ids, held } = this.budget;
    return other - retained.bytes - incoming.bytes - ids.bytes - held.bytes - this.stateBytes;
  }
}
