// The implementations of the service option `keep`.
import { Fifo, Flag, messageKey, OFFSET, readU32 } from '@trunkline/proto/internal';
import { TAG } from '../../filters/equalities.js';
import type { Equality, Field, Filter } from '../../filters/index.js';
import type { RetainedAccount } from '../../memory/accounts.js';
import type { Keep } from '../../routing/service.js';
import type { TableBatch } from '../delivery/new-keys.js';
import { passes } from '../delivery/visible-keys.js';
import type { Stream } from '../stream.js';
import { History, MAX_ON_HEAP, NATIVE_OVERHEAD, type Replaced } from './history.js';
import type { HistoryReader } from './history-reader.js';
import { ListReader } from './list-reader.js';
import type { ResponseReader } from './response-source.js';
import type { RetainedResponse } from './retained-response.js';
import { RingHistory } from './ring.js';
import { IndexReader, RowIndex } from './row-index.js';

/** Maximum number of keys that are looked up in one step. More keys need the time slices of a scan. */
const MAX_LOOKED_UP = 1024;
/** A smaller table is scanned in one step, so it needs no index. */
const MIN_INDEXED = 256;
/** Maximum number of indexed fields of a table other than the tag, because clients choose their filters. */
const MAX_INDEXES = 4;
/** An index is dropped after this many updates per row without a reader, when rebuilding it is cheaper. */
const MAX_UNUSED_UPDATES = 4;
/** Heap size of a key's string and map entry, without its characters, in bytes. */
const KEY_OVERHEAD = 96;

const nativeSize = ({ length }: Uint8Array): number => (length > MAX_ON_HEAP ? NATIVE_OVERHEAD : 0);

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

/** Replaces a stream's retained responses with an empty buffer. */
export function clearHistory(stream: Stream): void {
  const history = stream.history!;
  history.report(stream.core.memory.retained, 0);
  stream.history = createHistory(history.keep, history.maxBytes, stream.sequence);
  stream.history!.chargeTo(stream.service.totals);
}

/** Whether a stream's buffer of retained responses was created with the given options. */
export function isHistoryOf(kept: History | undefined, keep: Keep, maxBytes: number): boolean {
  if (kept === undefined) return keep.mode === 'none';
  return kept.maxBytes === maxBytes && (kept.keep === keep || JSON.stringify(kept.keep) === JSON.stringify(keep));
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
    this.incompleteAt = 0;
    this.needsResync = false;
    return 0;
  }
}

/** Retains the latest response for each key. */
export class LastPerKeyHistory extends History {
  /** The responses that the stream is delivering. */
  batch: TableBatch | undefined = undefined;
  private readonly byKey = new Map<string, RetainedResponse>();
  /** Number of keys that have a value. */
  private values = 0;
  /** The memory that the keys and buffers take beyond `RESPONSE_OVERHEAD`, in bytes. It dominates with small rows. */
  private keyBytes = 0;
  /** Tombstones, retained for resuming subscribers. Tombstones are evicted before any live key. */
  private removals: Fifo<RetainedResponse> | undefined = undefined;
  /** By field name. Each is created by the first snapshot that compares its field. */
  private indexes: Map<string, RowIndex> | undefined = undefined;
  /** Whether a snapshot has asked for a tag while the table was too small for an index, as before its first load. */
  private awaitsIndex = false;
  /** Undefined while the table does not count against the budget, as after its stream has closed. */
  private account: RetainedAccount | undefined = undefined;

  constructor(
    keep: Keep,
    private readonly max: number,
    maxBytes: number,
    since: number,
  ) {
    super(keep, maxBytes, since);
  }

  override add(buffer: Uint8Array, start: number, end: number, account: RetainedAccount, replaced?: Replaced): number {
    this.reviewIndexes();
    const evicted = super.add(buffer, start, end, account, replaced);
    if (this.awaitsIndex) {
      // A table that has just become large enough holds little more than this batch.
      const tags = this.indexOf(TAG);
      while (tags?.reaches(Number.POSITIVE_INFINITY) === false) tags.build();
    }
    return evicted;
  }

  protected override retain(
    buffer: Uint8Array,
    start: number,
    end: number,
    maxBytes: number,
    replaced?: Replaced,
  ): number {
    let forgotten = 0;
    for (let at = start; at < end;) {
      const next = at + readU32(buffer, at);
      forgotten += this.put(messageKey(buffer, at), buffer.slice(at, next), maxBytes, replaced);
      at = next;
    }
    return forgotten;
  }

  private put(key: string, message: Uint8Array, maxBytes: number, replaced: Replaced | undefined): number {
    const before = this.byKey.get(key);
    replaced?.push(before?.message);
    const response = this.append(message);
    this.byKey.set(key, response);
    this.keyBytes +=
      nativeSize(message) + (before === undefined ? KEY_OVERHEAD + key.length : -nativeSize(before.message));
    if (this.indexes !== undefined) for (const index of this.indexes.values()) index.add(response);
    if (!response.isRemoval) this.values++;
    if (before?.isRemoval === false) this.values--;
    if (before !== undefined) this.drop(before);
    if ((message[OFFSET.flags]! & Flag.REMOVED) !== 0) {
      this.removals ??= new Fifo();
      this.removals.push(response);
      // A key that is deleted and set over and over leaves replaced tombstones behind.
      if (this.removals.size > 2 * this.size) this.compactRemovals(this.removals);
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
    // A key of an earlier run is not missing once the provider has sent its whole state again.
    if (removal === undefined) this.markIncomplete(response.sequence <= this.restartedAt ? this.restartedAt : sequence);
    return removal === undefined;
  }

  private compactRemovals(removals: Fifo<RetainedResponse>): void {
    for (let left = removals.size; left > 0; left--) {
      const removal = removals.shift()!;
      if (removal.isRetained) removals.push(removal);
    }
  }

  private oldestRemoval(): RetainedResponse | undefined {
    let removal = this.removals?.shift();
    while (removal !== undefined && !removal.isRetained) removal = this.removals!.shift();
    return removal;
  }

  private forget(response: RetainedResponse): void {
    const key = messageKey(response.message, 0);
    this.byKey.delete(key);
    this.keyBytes -= KEY_OVERHEAD + key.length + nativeSize(response.message);
    if (!response.isRemoval) this.values--;
    this.drop(response);
  }

  override get hasValues(): boolean {
    return this.values > 0;
  }

  override get hasRoom(): boolean {
    return 2 * this.values <= this.max && 2 * this.bytes <= this.maxBytes;
  }

  override newestValue(filter: Filter | undefined): Uint8Array | undefined {
    if (filter?.keys === undefined || filter.keys.length > MAX_LOOKED_UP) return super.newestValue(filter);
    let newest: RetainedResponse | undefined;
    for (const key of filter.keys) {
      const found = this.byKey.get(key);
      if (found?.isRemoval !== false || (newest !== undefined && newest.sequence > found.sequence)) continue;
      if (passes(filter, found.message)) newest = found;
    }
    return newest?.message;
  }

  override read(
    after: number,
    resumes: boolean,
    keys?: readonly string[],
    equalities?: readonly Equality[],
  ): ResponseReader {
    if (keys === undefined || keys.length > Math.min(this.size, MAX_LOOKED_UP))
      return this.readIndexed(after, resumes, equalities) ?? super.read(after, resumes);
    const found = keys.flatMap((key) => this.byKey.get(key) ?? []);
    const wanted = found.filter(({ sequence, isRemoval }) => sequence > after && (resumes || !isRemoval));
    return new ListReader(wanted.sort((one, other) => one.sequence - other.sequence));
  }

  private readIndexed(
    after: number,
    readsRemovals: boolean,
    equalities: readonly Equality[] = [],
  ): ResponseReader | undefined {
    if (equalities.length === 0) return undefined;
    if (this.size < MIN_INDEXED) {
      this.awaitsIndex ||= equalities.some(({ field }) => field === TAG);
      return undefined;
    }
    const isNew = ({ field }: Equality) => Number(this.indexes?.has(field.name) !== true);
    const ordered = equalities.toSorted((one, other) => isNew(one) - isNew(other));
    return new IndexReader(this, ordered, { after, until: this.newest!.sequence, readsRemovals });
  }

  /** Returns the index of a field, which is created if necessary, or undefined if the table cannot afford it. */
  indexOf(field: Field): RowIndex | undefined {
    if (this.size < MIN_INDEXED) return undefined;
    if (field === TAG) this.awaitsIndex = false;
    if (this.account?.allowsIndexes !== true) return undefined;
    this.indexes ??= new Map();
    const { indexes } = this;
    const hasRoom = field === TAG || indexes.size - Number(indexes.has(TAG.name)) < MAX_INDEXES;
    if (hasRoom && !indexes.has(field.name))
      indexes.set(field.name, new RowIndex(field, this.firstAbove(0), () => this.reviewIndexes()));
    this.account.indexed.add(this);
    return indexes.get(field.name);
  }

  /** Reports the size of the indexes, and drops the unused ones. */
  private reviewIndexes(): void {
    this.dropIndexes(MAX_UNUSED_UPDATES * this.size);
  }

  /** @param maxUnused Keeps the indexes that have been read within this many updates. */
  dropIndexes(maxUnused = -1): void {
    const { indexes, account } = this;
    if (indexes === undefined || account === undefined) return;
    for (const [name, index] of indexes) {
      if (index.unusedFor <= maxUnused) continue;
      index.close();
      indexes.delete(name);
    }
    if (indexes.size === 0) {
      this.indexes = undefined;
      account.indexed.delete(this);
    }
    super.report(account, this.footprint);
  }

  protected override get footprint(): number {
    let bytes = super.footprint + this.keyBytes;
    if (this.indexes !== undefined) for (const index of this.indexes.values()) bytes += index.bytes;
    return bytes;
  }

  override report(account: RetainedAccount, bytes: number): void {
    if (bytes === 0) this.dropIndexes();
    super.report(account, bytes);
    this.account = bytes > 0 ? account : undefined;
  }

  override unlink(response: RetainedResponse): void {
    if (this.indexes !== undefined) for (const index of this.indexes.values()) index.remove(response);
    super.unlink(response);
  }

  override release(reader: HistoryReader): void {
    super.release(reader);
    this.reviewIndexes();
  }

  override find(key: string): RetainedResponse | undefined {
    return this.byKey.get(key);
  }

  override keysUpTo(last: number): string[] {
    const keys: string[] = [];
    for (let each = this.oldestRetained; each !== undefined && each.sequence <= last; each = each.newer) {
      if (each.isRetained && !each.isRemoval) keys.push(messageKey(each.message, 0));
    }
    return keys;
  }

  override hasKeysUpTo(last: number): boolean {
    for (let each = this.oldestRetained; each !== undefined && each.sequence <= last; each = each.newer)
      if (each.isRetained && !each.isRemoval) return true;
    return false;
  }

  override forgetKeys(last: number): string[] {
    const keys = this.keysUpTo(last);
    for (const key of keys) this.forget(this.byKey.get(key)!);
    return keys;
  }
}
