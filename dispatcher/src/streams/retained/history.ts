import { readU32 } from '@trunkline/proto/internal';
import type { Equality, Filter } from '../../filters/index.js';
import type { RetainedAccount } from '../../memory/accounts.js';
import type { Keep } from '../../routing/service.js';
import { passes } from '../delivery/visible-keys.js';
import { HistoryReader, HistoryReaders } from './history-reader.js';
import type { ResponseReader, ResponseSource } from './response-source.js';
import { RetainedResponse } from './retained-response.js';

/** Heap size of a retained response's objects, in bytes. */
export const RESPONSE_OVERHEAD = 256;
/** V8 keeps a typed array up to this size on its heap. A larger one takes `NATIVE_OVERHEAD` bytes that it does not report. */
export const MAX_ON_HEAP = 64;
export const NATIVE_OVERHEAD = 176;
/** Maximum number of responses that `newestValue` examines. A longer search needs the time slices of a snapshot. */
const MAX_EXAMINED = 32;

/** The retained response that each response of a batch has replaced. */
export type Replaced = (Uint8Array | undefined)[];

/**
 * The responses that a stream retains for late subscribers (protocol rule 9), in sequence order. Subscribers read them
 * incrementally. A response that is replaced stays available to readers that started earlier.
 */
export abstract class History implements ResponseSource {
  private oldest: RetainedResponse | undefined = undefined;
  protected newest: RetainedResponse | undefined = undefined;
  /** Starting point of the search for the oldest retained response. All earlier responses have been evicted. */
  private firstRetained: RetainedResponse | undefined = undefined;
  /** Number of retained responses. */
  size = 0;
  protected bytes = 0;
  private reported = 0;
  private totals: { retainedBytes: number } | undefined = undefined;
  protected readers: HistoryReaders | undefined = undefined;
  /** Sequence number after which the provider began to send its state again, in a new run or after a loss. */
  restartedAt = 0;
  /** Sequence number at which a part of the current state was last found missing, or 0 if none is missing. */
  protected incompleteAt = 0;
  /** Whether responses from an upstream dispatcher were lost, so that its snapshot must be fetched again. */
  needsResync = false;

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

  /**
   * Retains consecutive responses for late subscribers. Returns the number of keys evicted to stay within the limits.
   * @param replaced Receives the previous response of each response's key, if keys are retained.
   */
  add(buffer: Uint8Array, start: number, end: number, account: RetainedAccount, replaced?: Replaced): number {
    // Even without room, one response is retained.
    const affordable = Math.max(this.bytes + account.room, readU32(buffer, start));
    const evicted = this.retain(buffer, start, end, Math.min(this.maxBytes, affordable), replaced);
    this.report(account, this.footprint);
    account.offsetGrowth();
    return evicted;
  }

  protected get footprint(): number {
    return this.bytes + this.size * RESPONSE_OVERHEAD;
  }

  /** Takes over what is known about the stream's past, after the responses of `before` have been added. */
  inherit(before: History | undefined, sequence: number): void {
    // Modes that replace responses have discarded them without counting them as dropped.
    const hasReplaced = before === undefined || (before.isState && before.keep.mode !== this.keep.mode);
    if (this.keep.mode !== 'last' || this.size === 0) {
      this.dropped = Math.max(this.dropped, hasReplaced ? sequence : before.dropped);
    }
    if (before === undefined) return;
    this.restartedAt = before.restartedAt;
    this.needsResync = before.needsResync && this.isState;
    if (before.isIncomplete && before.keep.mode === this.keep.mode) this.markIncomplete(before.incompleteAt);
  }

  protected abstract retain(
    buffer: Uint8Array,
    start: number,
    end: number,
    maxBytes: number,
    replaced?: Replaced,
  ): number;

  /** The size that counts against the memory budget, in bytes. */
  get memoryBytes(): number {
    return this.reported;
  }

  /** Reports the size of the retained responses to the memory budget. Pass 0 when they are discarded. */
  report(account: RetainedAccount, bytes: number): void {
    account.add(bytes - this.reported);
    if (this.totals !== undefined) this.totals.retainedBytes += bytes - this.reported;
    this.reported = bytes;
  }

  /** Counts the retained responses in the totals of a service, and no longer in those of the previous one. */
  chargeTo(totals: { retainedBytes: number }): void {
    if (this.totals !== undefined) this.totals.retainedBytes -= this.reported;
    totals.retainedBytes += this.reported;
    this.totals = totals;
  }

  /** Whether snapshots for new subscribers include tombstones (responses that delete a key). */
  get showsRemovals(): boolean {
    return false;
  }

  /** Whether the retained responses stand for a current state, as opposed to recent events. */
  get isState(): boolean {
    return this.keep.mode !== 'ring';
  }

  /** Whether a part of the current state is missing, for example because keys were evicted. */
  get isIncomplete(): boolean {
    return this.incompleteAt > 0;
  }

  /** Whether a ring lacks old responses that its configured size would still hold. */
  get isShortened(): boolean {
    return false;
  }

  /** Records that a ring is being copied from an incomplete snapshot. */
  markShortened(): void {}

  /** Whether any value is retained. */
  get hasValues(): boolean {
    return this.size > 0;
  }

  /** Whether the retained responses are more than other options would hold. */
  exceeds(keep: Keep, maxBytes: number): boolean {
    if (keep.mode === 'none') return this.size > 0;
    if (keep.mode === 'last') return this.size > 1;
    return this.size > (keep.mode === 'ring' ? keep.size : keep.max) || this.bytes > maxBytes;
  }

  /** Whether the keys take at most half of what the limits allow. */
  get hasRoom(): boolean {
    return false;
  }

  markIncomplete(sequence: number): void {
    this.incompleteAt = Math.max(1, this.incompleteAt, sequence);
  }

  /**
   * Called when no other dispatcher serves the stream, so that no snapshot will come. A provider sends all rows again,
   * but it may only confirm a last value, which therefore stays outdated until the next response.
   */
  abandonResync(): void {
    if (this.keep.mode === 'lastPerKey') this.needsResync = false;
  }

  /** Records that the provider has sent its whole state after a sequence number. Later losses still count. */
  markComplete(after: number): void {
    if (this.incompleteAt <= after) this.incompleteAt = 0;
  }

  read(after: number, resumes: boolean, _keys?: readonly string[], _equalities?: readonly Equality[]): ResponseReader {
    return new HistoryReader(this, after, this.newest?.sequence ?? 0, resumes || this.showsRemovals);
  }

  visit(after: number, each: (message: Uint8Array) => void): void {
    for (let next = this.firstAbove(after); next !== undefined; next = next.newer)
      if (next.isRetained) each(next.message);
  }

  /** Returns the newest retained value that passes a filter. Undefined if there is none, or if it is hard to find. */
  newestValue(filter: Filter | undefined): Uint8Array | undefined {
    let left = MAX_EXAMINED;
    for (let each = this.newest; each !== undefined && left-- > 0; each = each.older) {
      if (!each.isRetained) continue;
      if (!each.isRemoval && passes(filter, each.message)) return each.message;
      // The tombstone may delete an earlier value of a ring.
      if (each.isRemoval && !this.isState) break;
    }
    return undefined;
  }

  /** Counts the retained responses with a sequence number above `after` and up to `last`. */
  countRetained(after: number, last: number): number {
    let count = 0;
    for (let next = this.firstAbove(after); next !== undefined && next.sequence <= last; next = next.newer) {
      if (next.isRetained) count++;
    }
    return count;
  }

  /** Returns the highest sequence number up to `last` that is not that of a retained response. */
  lastMissing(last: number): number {
    let missing = last;
    for (let each = this.newest; each?.sequence === missing && each.isRetained; each = each.older) missing--;
    return missing;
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

  /** Returns the value or tombstone of a key. Undefined if keys are not retained. */
  find(_key: string): RetainedResponse | undefined {
    return undefined;
  }

  /** Returns the keys whose current value has a sequence number up to `last`. Empty if keys are not retained. */
  keysUpTo(_last: number): string[] {
    return [];
  }

  hasKeysUpTo(_last: number): boolean {
    return false;
  }

  /** Deletes the retained keys up to a sequence number without tombstones, and returns them. */
  forgetKeys(_last: number): string[] {
    return [];
  }
}
