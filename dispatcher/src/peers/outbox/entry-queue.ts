import type { Flushable } from '@trunkline/proto';
import type { Core } from '../../core/core.js';
import type { Slabs } from '../../core/slabs.js';
import { compactEntries, type OutboxEntry } from './outbox-entry.js';

/** Discarded entries are removed from the queue when there are at least so many. */
const SWEEP_FROM = 256;

/**
 * What waits in an outbox, in order. The queue stays in proportion to what waits, however much is dropped, and an entry that outlives
 * its step keeps no large buffer in memory.
 */
export abstract class EntryQueue implements Flushable {
  private entries: OutboxEntry[] = [];
  private head = 0;
  /** Index of the next entry to send. Those before it are discarded, or wait behind a snapshot of their subscriber. */
  private next = 0;
  /** Number of discarded entries from `head` on. */
  private discardedCount = 0;
  /** Index of the first entry that may be droppable. Entries before it are not. */
  private firstDroppable = 0;
  /** Index of the first entry since the last flush: it may keep a large buffer in memory. -1 if there is none. */
  private firstRecent = -1;
  /**
   * Set while the subscriber is stalled. Slabs are given up with the first response that is sent, as the transport may
   * still have to read it from there.
   */
  protected slabs: Slabs | undefined = undefined;

  constructor(protected readonly core: Core) {}

  /** Length of the queue, discarded entries included. */
  get length(): number {
    return this.entries.length - this.head;
  }

  /** Whether anything waits, for credit or behind a snapshot, or a snapshot itself. */
  get waiting(): boolean {
    return this.length > this.discardedCount;
  }

  /** Whether responses wait for credit, and all others have to wait, too. */
  get congested(): boolean {
    return this.next < this.entries.length;
  }

  /** @param isServed it waits for a snapshot of its subscriber, and holds up nobody else */
  protected append(entry: OutboxEntry, isServed: boolean): void {
    if (this.discardedCount >= SWEEP_FROM && this.discardedCount * 2 > this.length) this.sweep();
    if (isServed && !this.congested) this.next++;
    this.entries.push(entry);
  }

  /** The next entry to send. Ask `congested` before. */
  protected peek(): OutboxEntry {
    return this.entries[this.next]!;
  }

  /** The next entry was sent, or something else sends it. */
  protected pass(): void {
    this.next++;
  }

  /** All that waits is served behind snapshots. */
  protected passAll(): void {
    this.next = this.entries.length;
  }

  /** Frees an entry's memory. Its place is freed when the queue comes to it, or with the next sweep. */
  protected remove(entry: OutboxEntry): void {
    entry.discard();
    this.discardedCount++;
  }

  /** Index of the oldest response that may be dropped, or -1. None is found twice. */
  protected findDroppable(): number {
    const { entries } = this;
    for (let index = Math.max(this.firstDroppable, this.head); index < entries.length; index++) {
      const { discarded, count, member } = entries[index]!;
      if (discarded || count === 0 || (member.overflow !== 'dropOldest' && member.overflow !== 'latest')) continue;
      this.firstDroppable = index + 1;
      return index;
    }
    this.firstDroppable = entries.length;
    return -1;
  }

  protected at(index: number): OutboxEntry {
    return this.entries[index]!;
  }

  /** Puts an entry in the place of another one, which is about to be removed. */
  protected replace(index: number, entry: OutboxEntry): void {
    this.entries[index] = entry;
    this.discardedCount--;
  }

  /** The newest entry may keep a large buffer in memory. */
  protected reviewNewest(): void {
    this.reviewFrom(this.entries.length - 1);
  }

  /** Other entries may share buffers with discarded ones, and keep them in memory. */
  protected reviewAll(): void {
    this.reviewFrom(this.head);
  }

  /** Reviews the memory of the entries from an index on, at the end of the step. */
  private reviewFrom(from: number): void {
    if (this.firstRecent < 0) this.core.context.flusher.add(this);
    this.firstRecent = this.firstRecent < 0 ? from : Math.min(this.firstRecent, from);
  }

  flush(): void {
    if (this.firstRecent >= 0) this.copyRecent();
    this.firstRecent = -1;
  }

  private copyRecent(): void {
    compactEntries(this.entries, Math.max(this.firstRecent, this.head), this.core, this.slabs);
  }

  /** Removes discarded entries, which would make the queue of a stalled subscriber grow without bound. */
  private sweep(): void {
    if (this.firstRecent >= 0) this.copyRecent();
    const entries: OutboxEntry[] = [];
    let next = 0;
    for (let index = this.head; index < this.entries.length; index++) {
      if (index === this.next) next = entries.length;
      const entry = this.entries[index]!;
      if (!entry.discarded) entries.push(entry);
    }
    this.next = this.congested ? next : entries.length;
    this.entries = entries;
    if (this.firstRecent >= 0) this.firstRecent = this.entries.length;
    this.head = 0;
    this.discardedCount = 0;
    this.firstDroppable = 0;
  }

  /** Frees the places of discarded entries before the next one. */
  protected compact(): void {
    while (this.head < this.next && this.entries[this.head]!.discarded) {
      this.head++;
      this.discardedCount--;
    }
    if (this.head < 1024 && this.length > 0) return;
    this.entries.splice(0, this.head);
    this.next -= this.head;
    this.firstDroppable = Math.max(0, this.firstDroppable - this.head);
    if (this.firstRecent >= 0) this.firstRecent = Math.max(0, this.firstRecent - this.head);
    this.head = 0;
  }

  /** Frees everything that waits. */
  protected empty(): void {
    for (let index = this.head; index < this.entries.length; index++) {
      const entry = this.entries[index]!;
      if (!entry.discarded) this.discard(entry);
    }
    this.entries = [];
    this.head = 0;
    this.next = 0;
    this.discardedCount = 0;
    this.firstDroppable = 0;
    this.firstRecent = -1;
    this.slabs = undefined;
  }

  abstract discard(entry: OutboxEntry): void;
}
