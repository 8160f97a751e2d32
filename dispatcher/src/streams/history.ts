import { Fifo, Flag, messageKey, OFFSET, readU32 } from '@trunkline/proto';
import type { MemoryAccount } from '../memory/budget.js';
import type { Keep } from '../table/service.js';
import { HistoryReader, HistoryReaders } from './history-reader.js';
import { RetainedResponse } from './retained-response.js';

/** Heap size of a retained response's objects, in bytes. */
const RESPONSE_OVERHEAD = 256;

/**
 * The responses that a stream retains for late subscribers (protocol rule 9), in sequence order. Subscribers read them
 * incrementally. A response that is replaced stays available to readers that started earlier.
 */
export abstract class History {
  private oldest: RetainedResponse | undefined = undefined;
  private newest: RetainedResponse | undefined = undefined;
  /** Starting point of the search for the oldest retained response. All earlier responses have been evicted. */
  private firstRetained: RetainedResponse | undefined = undefined;
  protected size = 0;
  protected bytes = 0;
  private reported = 0;
  private readers: HistoryReaders | undefined = undefined;

  constructor(
    /** The service's retention option (`keep`) at the time this object was created. */
    readonly keep: Keep,
    readonly maxBytes: number,
    /**
     * Highest sequence number of a response that was evicted rather than replaced by a newer one, or 0 if there is
     * none.
     */
    public dropped: number,
  ) {}

  /** Retains consecutive responses for late subscribers. Returns the number of keys evicted to stay within the limits. */
  add(buffer: Uint8Array, start: number, end: number, account: MemoryAccount): number {
    // When memory is low, retain no more bytes than before, but always at least one response.
    const frozen = account.isFrozen ? Math.max(this.bytes, readU32(buffer, start)) : this.maxBytes;
    const evicted = this.retain(buffer, start, end, Math.min(this.maxBytes, frozen));
    this.report(account, this.bytes + this.size * RESPONSE_OVERHEAD);
    return evicted;
  }

  protected abstract retain(buffer: Uint8Array, start: number, end: number, maxBytes: number): number;

  /** Reports the size of the retained responses to the memory budget. Pass 0 when they are discarded. */
  report(account: MemoryAccount, bytes: number): void {
    account.add(bytes - this.reported);
    this.reported = bytes;
  }

  /** Whether snapshots for new subscribers include tombstones (responses that delete a key). */
  get showsRemovals(): boolean {
    return false;
  }

  /** Whether keys are missing because the retention limit was exceeded. */
  get hasEvictedKeys(): boolean {
    return false;
  }

  /**
   * Returns a reader for the currently retained responses with a sequence number above `after`.
   * @param resumes True if the subscriber already has the state up to `after`, and so needs the tombstones too.
   */
  read(after: number, resumes: boolean): HistoryReader {
    return new HistoryReader(this, after, this.newest?.sequence ?? 0, resumes || this.showsRemovals);
  }

  /** Calls `each` for every retained response with a sequence number above `after`. */
  visit(after: number, each: (message: Uint8Array) => void): void {
    for (let next = this.firstAbove(after); next !== undefined; next = next.newer)
      if (next.isRetained) each(next.message);
  }

  /** Counts the retained responses with a sequence number above `after` and up to `last`. */
  countRetained(after: number, last: number): number {
    let count = 0;
    for (let next = this.firstAbove(after); next !== undefined && next.sequence <= last; next = next.newer) {
      if (next.isRetained) count++;
    }
    return count;
  }

  /**
   * Returns the first response above a sequence number. Evicted responses are included while a snapshot in progress
   * needs them.
   */
  firstAbove(sequence: number): RetainedResponse | undefined {
    const { oldest } = this;
    if (oldest === undefined || oldest.sequence > sequence) return oldest;
    // Search backwards from the newest response, because a resuming subscriber has usually missed only a few.
    let above: RetainedResponse | undefined;
    for (let each = this.newest; each !== undefined && each.sequence > sequence; each = each.older) above = each;
    return above;
  }

  /** Registers a reader, so that responses it has yet to read stay available after eviction. */
  hold(reader: HistoryReader): void {
    this.readers ??= new HistoryReaders(this);
    this.readers.add(reader);
  }

  release(reader: HistoryReader): void {
    if (this.readers === undefined) return;
    this.readers.remove(reader);
    if (this.readers.isEmpty) this.readers = undefined;
  }

  /** Size of the evicted responses that are kept for snapshots in progress, in bytes. At most `maxBytes`. */
  get heldBytes(): number {
    return this.readers?.heldBytes ?? 0;
  }

  protected append(message: Uint8Array): RetainedResponse {
    const response = new RetainedResponse(message);
    response.older = this.newest;
    if (this.newest === undefined) this.oldest = response;
    else this.newest.newer = response;
    this.newest = response;
    this.firstRetained ??= response;
    this.size++;
    this.bytes += message.length;
    return response;
  }

  /** Evicts a retained response. The response stays in memory while a snapshot in progress still needs it. */
  protected drop(response: RetainedResponse): void {
    this.size--;
    this.bytes -= response.message.length;
    response.lastReader = 0;
    if (this.readers?.keepFor(response, this.maxBytes) !== true) this.unlink(response);
  }

  unlink(response: RetainedResponse): void {
    const { older, newer } = response;
    if (this.firstRetained === response) this.firstRetained = newer;
    if (older === undefined) this.oldest = newer;
    else older.newer = newer;
    if (newer === undefined) this.newest = older;
    else newer.older = older;
    response.older = undefined;
    response.newer = undefined;
  }

  /** The oldest retained response. */
  protected get oldestRetained(): RetainedResponse | undefined {
    while (this.firstRetained !== undefined && !this.firstRetained.isRetained)
      this.firstRetained = this.firstRetained.newer;
    return this.firstRetained;
  }

  /**
   * Counts the retained keys that the provider has not sent again since the stream was resubscribed. Deletes those keys
   * if `forget` is true.
   */
  outdated(_generation: number, _forget: boolean): number {
    return 0;
  }

  /** Sequence number of the oldest retained key, Infinity if there is none, or undefined if keys are not retained. */
  get firstKey(): number | undefined {
    return undefined;
  }

  /** Deletes the retained keys up to a sequence number, as the stream's owner node has done. */
  forgetKeys(_upTo: number): void {}

  /** Records that the stream's owner node lacked some keys at the given sequence number. */
  markIncomplete(_sequence: number): void {}
}

/**
 * Creates the buffer of retained responses for a `keep` option, or returns undefined for mode `none`.
 * @param maxBytes Size limit of the buffer. Mode `last` retains one message of any size.
 * @param since Sequence number after which retention starts. Earlier responses are reported as missed.
 */
export function createHistory(keep: Keep, maxBytes: number, since: number): History | undefined {
  switch (keep.mode) {
    case 'none':
      return undefined;
    case 'last':
      return new LastHistory(keep, maxBytes, since);
    case 'lastPerKey':
      return new LastPerKeyHistory(keep, keep.max, maxBytes, since);
    case 'ring':
      return new RingHistory(keep, keep.size, maxBytes, since);
  }
}

/** Whether a stream's buffer of retained responses was created with the given options. */
export function isHistoryOf(kept: History | undefined, keep: Keep, maxBytes: number): boolean {
  if (kept === undefined) return keep.mode === 'none';
  return kept.maxBytes === maxBytes && JSON.stringify(kept.keep) === JSON.stringify(keep);
}

/** Retains only the latest response, which supersedes all earlier responses. */
class LastHistory extends History {
  protected override retain(buffer: Uint8Array, start: number, end: number): number {
    let at = start;
    for (let next = at + readU32(buffer, at); next < end; next = at + readU32(buffer, at)) at = next;
    const before = this.oldestRetained;
    this.append(buffer.slice(at, end));
    if (before !== undefined) this.drop(before);
    this.dropped = 0;
    return 0;
  }
}

/** Retains the latest response for each key. */
class LastPerKeyHistory extends History {
  private readonly byKey = new Map<string, RetainedResponse>();
  /** Tombstones, retained for resuming subscribers. Tombstones are evicted before any live key. */
  private removals: Fifo<RetainedResponse> | undefined = undefined;
  /** Sequence number at which a live key was last evicted, or 0 if none was. */
  private evictedAt = 0;

  constructor(
    keep: Keep,
    private readonly max: number,
    maxBytes: number,
    since: number,
  ) {
    super(keep, maxBytes, since);
  }

  override get hasEvictedKeys(): boolean {
    return this.evictedAt > 0;
  }

  protected override retain(buffer: Uint8Array, start: number, end: number, maxBytes: number): number {
    let forgotten = 0;
    for (let at = start; at < end; ) {
      const next = at + readU32(buffer, at);
      forgotten += this.put(messageKey(buffer, at), buffer.slice(at, next), maxBytes);
      at = next;
    }
    return forgotten;
  }

  private put(key: string, message: Uint8Array, maxBytes: number): number {
    const before = this.byKey.get(key);
    const response = this.append(message);
    this.byKey.set(key, response);
    if (before !== undefined) this.drop(before);
    if ((message[OFFSET.flags]! & Flag.REMOVED) !== 0) {
      this.removals ??= new Fifo();
      this.removals.push(response);
    }
    let forgotten = 0;
    while (this.size > this.max || this.bytes > maxBytes) if (this.evictOne(response.sequence)) forgotten++;
    return forgotten;
  }

  /** Evicts the oldest tombstone, or else the oldest key. Returns true if a live key was evicted. */
  private evictOne(sequence: number): boolean {
    const removal = this.oldestRemoval();
    const response = removal ?? this.oldestRetained!;
    this.forget(response);
    this.dropped = Math.max(this.dropped, response.sequence);
    if (removal === undefined) this.evictedAt = sequence;
    return removal === undefined;
  }

  private oldestRemoval(): RetainedResponse | undefined {
    let removal = this.removals?.shift();
    while (removal !== undefined && !removal.isRetained) removal = this.removals!.shift();
    return removal;
  }

  private forget(response: RetainedResponse): void {
    this.byKey.delete(messageKey(response.message, 0));
    this.drop(response);
  }

  override get firstKey(): number {
    let first = Number.POSITIVE_INFINITY;
    for (const { isRemoval, sequence } of this.byKey.values()) if (!isRemoval && sequence < first) first = sequence;
    return first;
  }

  override forgetKeys(upTo: number): void {
    for (const response of this.byKey.values())
      if (response.sequence <= upTo && !response.isRemoval) this.forget(response);
    if (this.evictedAt <= upTo) this.evictedAt = 0;
  }

  override markIncomplete(sequence: number): void {
    this.evictedAt = Math.max(1, sequence);
  }

  override outdated(generation: number, forget: boolean): number {
    let count = 0;
    let first = Number.POSITIVE_INFINITY;
    for (const response of [...this.byKey.values()]) {
      if (response.generation === generation) first = Math.min(first, response.sequence);
      else if (!response.isRemoval) {
        count++;
        if (forget) this.forget(response);
      }
    }
    // If no key was evicted since the provider began resending its state, no retained key is missing any more.
    if (forget && this.evictedAt < first) this.evictedAt = 0;
    return count;
  }
}

/** Retains a fixed number of the latest responses, regardless of their keys. */
class RingHistory extends History {
  constructor(
    keep: Keep,
    private readonly capacity: number,
    maxBytes: number,
    since: number,
  ) {
    super(keep, maxBytes, since);
  }

  override get showsRemovals(): boolean {
    return true;
  }

  protected override retain(buffer: Uint8Array, start: number, end: number, maxBytes: number): number {
    for (let at = start; at < end; ) {
      const next = at + readU32(buffer, at);
      this.append(buffer.slice(at, next));
      while (this.size > this.capacity || this.bytes > maxBytes) {
        const oldest = this.oldestRetained!;
        this.drop(oldest);
        this.dropped = oldest.sequence;
      }
      at = next;
    }
    return 0;
  }
}
