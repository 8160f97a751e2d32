import type { Flushable } from '@trunkline/proto/internal';
import type { Core } from '../../core/core.js';
import type { Slabs } from '../../core/slabs.js';
import { compactEntries, type OutboxEntry } from './outbox-entry.js';
import type { Recipient } from './recipient.js';

/** Minimum number of discarded entries that triggers a sweep of the queue. */
const SWEEP_FROM = 256;

/**
 * The FIFO behind a session's send buffer (outbox). Removes discarded entries and copies waiting entries out of large
 * buffers, so that memory use stays proportional to the backlog.
 */
export abstract class EntryQueue implements Flushable {
  private entries: OutboxEntry[] = [];
  private head = 0;
  /** Index of the next entry to send. Earlier entries are discarded or are waiting for their subscriber's snapshot. */
  private next = 0;
  /** Number of discarded entries at or after `head`. */
  private discardedCount = 0;
  /** Index at which the search for a droppable entry starts. */
  private firstDroppable = 0;
  /** Index of the first entry that may still pin a large receive buffer in memory, or -1 if there is none. */
  private firstRecent = -1;
  /**
   * Buffer pool, used only while the subscriber is stalled. The pool is abandoned as soon as a response is sent,
   * because the transport may still be reading from a pooled buffer.
   */
  protected slabs: Slabs | undefined = undefined;

  constructor(protected readonly core: Core) {}

  /** Number of entries in the queue, including discarded entries. */
  get length(): number {
    return this.entries.length - this.head;
  }

  /** Whether the queue holds any entry that has not been discarded, including snapshots. */
  get waiting(): boolean {
    return this.length > this.discardedCount;
  }

  /** Whether entries are waiting for credit, in which case new messages must be queued too. */
  get congested(): boolean {
    return this.next < this.entries.length;
  }

  /** Returns the subscribers that have entries, in the order of their oldest ones. */
  members(): Set<Recipient> {
    return new Set(this.entries.filter(({ discarded }) => !discarded).map(({ member }) => member));
  }

  /** @param isServed True if the entry waits for its subscriber's snapshot and so does not block other subscribers. */
  protected append(entry: OutboxEntry, isServed: boolean): void {
    if (this.discardedCount >= SWEEP_FROM && this.discardedCount * 2 > this.length) this.sweep();
    if (isServed && !this.congested) this.next++;
    this.entries.push(entry);
  }

  /** Returns the next entry to send. The caller must check that an entry is waiting. */
  protected peek(): OutboxEntry {
    return this.entries[this.next]!;
  }

  /**
   * Moves the send position forward by one entry. That entry has either been sent or must wait for its subscriber's
   * snapshot.
   */
  protected pass(): void {
    this.next++;
  }

  /**
   * Moves the send position to the end of the queue. Each skipped entry is sent later, after its subscriber's snapshot.
   */
  protected passAll(): void {
    this.next = this.entries.length;
  }

  /** Releases an entry's buffer. The array slot is reclaimed later by `compact` or `sweep`. */
  protected remove(entry: OutboxEntry): void {
    entry.discard();
    this.discardedCount++;
  }

  /** Returns the index of the oldest droppable entry, or -1. Each entry is returned only once. */
  protected findDroppable(): number {
    const { entries } = this;
    for (let index = Math.max(this.firstDroppable, this.head); index < entries.length; index++) {
      const { discarded, count, isReserved, member } = entries[index]!;
      if (discarded || count === 0 || isReserved) continue;
      if (member.overflow !== 'dropOldest' && member.overflow !== 'latest') continue;
      this.firstDroppable = index + 1;
      return index;
    }
    this.firstDroppable = entries.length;
    return -1;
  }

  /** Lets `findDroppable` return an entry again. */
  protected reconsider(index: number): void {
    this.firstDroppable = index;
  }

  protected at(index: number): OutboxEntry {
    return this.entries[index]!;
  }

  /** Puts `entry` in the slot of an entry that the caller is about to remove. */
  protected replace(index: number, entry: OutboxEntry): void {
    this.entries[index] = entry;
    this.discardedCount--;
  }

  /** Schedules a check that copies the newest entry out of its buffer if the rest of that buffer is mostly unused. */
  protected reviewNewest(): void {
    this.reviewFrom(this.entries.length - 1);
  }

  /**
   * Schedules a check of all entries for small ones that keep large buffers in memory. That happens when the other
   * entries in a buffer have been discarded.
   */
  protected reviewAll(): void {
    this.reviewFrom(this.head);
  }

  /**
   * Schedules a check, at the end of the event-loop iteration, for small entries that keep large buffers in memory. The
   * check starts at index `from`.
   */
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

  /** Removes discarded entries, which would otherwise accumulate without limit for a stalled subscriber. */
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

  /** Reclaims the slots of discarded entries at the front of the queue. */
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

  /** Discards all entries. */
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
