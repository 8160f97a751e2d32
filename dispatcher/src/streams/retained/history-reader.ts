import { Fifo } from '@trunkline/proto/internal';
import type { History } from './history.js';
import { MAX_SKIPPED, type ResponseReader } from './response-source.js';
import type { RetainedResponse } from './retained-response.js';

/** Cursor over the responses that a stream had retained when the cursor was created, in sequence order. */
export class HistoryReader implements ResponseReader {
  isOver = false;
  losses = 0;
  /** Whether the unread responses stay available after their eviction. */
  protected protection: 'none' | 'held' | 'withdrawn' = 'none';
  /**
   * Serial number of this reader, assigned when its unread responses become protected from eviction. Infinity while
   * unprotected.
   */
  number = Number.POSITIVE_INFINITY;
  /** The last response that was read or skipped. */
  private last: RetainedResponse | undefined = undefined;
  private found: RetainedResponse | undefined = undefined;
  /** Links in the list of registered readers. */
  previous: HistoryReader | undefined = undefined;
  next: HistoryReader | undefined = undefined;

  constructor(
    private readonly history: History,
    /** Sequence number of the last response that was read or skipped. */
    private after: number,
    /** Sequence number of the last response to read. */
    readonly until: number,
    private readonly readsRemovals: boolean,
  ) {}

  get rows(): number {
    return Math.max(0, Math.min(this.history.size, this.until - this.after));
  }

  peek(wanted: (message: Uint8Array) => boolean): Uint8Array | undefined {
    const { last, until } = this;
    // Continue from the last response read only if that response is still in the linked list. Otherwise search by
    // sequence number.
    const isLinked = last !== undefined && (last.isRetained || last.lastReader >= this.number);
    let next = isLinked ? this.following(last) : this.firstAbove(this.after);
    for (let count = 0; next !== undefined && next.sequence <= until; next = this.following(next)) {
      if (!this.has(next)) continue;
      this.found = next;
      if (wanted(next.message)) return next.message;
      this.advance();
      if (++count === MAX_SKIPPED) return undefined;
    }
    this.isOver = true;
    return undefined;
  }

  protected firstAbove(sequence: number): RetainedResponse | undefined {
    return this.history.firstAbove(sequence);
  }

  protected following(response: RetainedResponse): RetainedResponse | undefined {
    return response.newer;
  }

  private has(response: RetainedResponse): boolean {
    if (!response.isRetained && response.lastReader < this.number) return false;
    return this.readsRemovals || !response.isRemoval;
  }

  advance(): void {
    this.last = this.found!;
    this.after = this.last.sequence;
  }

  /** Skips the unread responses up to a sequence number, which are no longer available. */
  protected loseUpTo(sequence: number): void {
    if (sequence <= this.after) return;
    this.after = sequence;
    this.last = undefined;
    this.losses++;
  }

  hold(): void {
    if (this.protection !== 'none') return;
    this.protection = 'held';
    this.history.hold(this);
  }

  close(): void {
    this.history.release(this);
  }

  /** Stops protecting this reader's unread responses from eviction, and marks the snapshot as incomplete. */
  unprotect(): void {
    this.protection = 'withdrawn';
    this.losses++;
    this.number = Number.POSITIVE_INFINITY;
    this.last = undefined;
    this.found = undefined;
  }
}

/**
 * Tracks the snapshots being read from a stream's retained responses, and keeps the evicted responses that those
 * snapshots still need.
 */
export class HistoryReaders {
  heldBytes = 0;
  private first: HistoryReader | undefined = undefined;
  private last: HistoryReader | undefined = undefined;
  private lastNumber = 0;
  private held: Fifo<RetainedResponse> | undefined = undefined;

  constructor(private readonly history: HistoryOwner) {}

  get isEmpty(): boolean {
    return this.first === undefined;
  }

  get heldCount(): number {
    return this.held?.size ?? 0;
  }

  add(reader: HistoryReader): void {
    reader.number = ++this.lastNumber;
    reader.previous = this.last;
    if (this.last === undefined) this.first = reader;
    else this.last.next = reader;
    this.last = reader;
  }

  remove(reader: HistoryReader): void {
    const { previous: before, next: behind } = reader;
    if (before === undefined && this.first !== reader) return;
    if (before === undefined) this.first = behind;
    else before.next = behind;
    if (behind === undefined) this.last = before;
    else behind.previous = before;
    reader.previous = undefined;
    reader.next = undefined;
    if (before === undefined) this.forget();
  }

  /**
   * Keeps an evicted response in memory if a snapshot in progress still needs it, and returns true in that case. If the
   * kept responses exceed `maxBytes`, the oldest snapshots become incomplete.
   */
  keepFor(response: RetainedResponse, maxBytes: number): boolean {
    if (this.last === undefined || response.sequence > this.last.until) return false;
    response.lastReader = this.lastNumber;
    this.held ??= new Fifo();
    this.held.push(response);
    this.heldBytes += response.message.length;
    while (this.heldBytes > maxBytes) {
      const oldest: HistoryReader = this.first!;
      oldest.unprotect();
      this.remove(oldest);
    }
    return true;
  }

  /** Frees the evicted responses that no snapshot in progress needs any more. */
  private forget(): void {
    const { held } = this;
    const number = this.first?.number ?? Number.POSITIVE_INFINITY;
    while ((held?.peek()?.lastReader ?? number) < number) this.discardOldest();
  }

  /** Frees the response that was evicted first, if any, even if a snapshot still needs it. */
  discardOldest(): void {
    const response = this.held?.shift();
    if (response === undefined) return;
    response.lastReader = 0;
    this.heldBytes -= response.message.length;
    this.history.unlink(response);
  }
}

interface HistoryOwner {
  /** Removes a response from the linked list of retained responses once no snapshot needs it. */
  unlink(response: RetainedResponse): void;
}
