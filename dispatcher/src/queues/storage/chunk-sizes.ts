import type { LargeRanges } from '../large-ranges.js';
import type { Range } from '../ranges.js';
import type { CachedChunk } from './cached-chunk.js';
import type { NotedSizes } from './noted-sizes.js';

interface SizedPart {
  readonly first: number;
  readonly last: number;
  /** Size of the messages of this range that remain, in bytes. */
  bytes: number;
  /** Size of the messages that have been removed from this range, in bytes. */
  freed: number;
  /** Number of messages that remain. */
  live: number;
  /** A size is provisional from the deletion of some of the range's messages until `measured` has seen the others. */
  accuracy: 'exact' | 'provisional' | 'unreadable';
  /** Whether this message range spans several stored chunks whose boundaries are unknown. */
  readonly coarse: boolean;
}

/**
 * Maximum number of message ranges whose sizes are tracked. Above the limit, adjacent ranges are merged. The
 * total size stays exact.
 */
const MAX_PARTS = 4096;
/** Number of oldest messages to delete at a time when the boundaries of the stored chunks are unknown. */
const COARSE_STEP = 1024;
/** Fewer messages are deleted once they have this size, because a full disk may need their space. */
const COARSE_BYTES = 128 * 1024;
/** Measured chunks form one range up to this size, so that tiny chunks do not use up `MAX_PARTS`. */
const MAX_COMBINED = 16 * 1024;
const NONE = { count: 0, bytes: 0 };

const joined = (one: SizedPart, next: SizedPart): SizedPart => ({
  first: one.first,
  last: next.last,
  bytes: one.bytes + next.bytes,
  freed: one.freed + next.freed,
  live: one.live + next.live,
  accuracy: one.accuracy === next.accuracy ? one.accuracy : 'provisional',
  coarse: true,
});

/** Whether the size of a range may differ from that of its messages above `floor`. */
const needsMeasuring = ({ first, live, accuracy }: SizedPart, floor: number): boolean =>
  accuracy === 'provisional' || (accuracy === 'exact' && first <= floor && live > 0);

/**
 * Tracks the sizes of a queue's stored chunks, oldest first, and their total. The sizes of single messages are not kept,
 * because a backlog on disk must not need memory, so the `SizeMeter` reads a range that has lost some of its messages.
 */
export class ChunkSizes {
  private parts: SizedPart[] = [];
  bytes = 0;
  /** Size of the messages that were removed from the middle of the queue, in bytes. */
  freed = 0;

  /** @param removed The number and size of the messages in the range that have been removed already. */
  append(first: number, last: number, bytes: number, coarse = false, removed = NONE): void {
    const { count, bytes: freed } = removed;
    const accuracy = count + freed > 0 ? 'provisional' : 'exact';
    this.parts.push({ first, last, bytes, freed, live: last - first + 1 - count, accuracy, coarse });
    this.bytes += bytes;
    this.freed += freed;
    if (this.parts.length > MAX_PARTS) this.join();
  }

  /** Size up to which merging adjacent ranges leaves at most half of `MAX_PARTS`. */
  private get mergedBytes(): number {
    return (4 * this.bytes) / MAX_PARTS;
  }

  /** Merges the ranges into ones of similar size, so that measuring one reads only a small part of the queue. */
  private join(): void {
    const merged: SizedPart[] = [];
    for (const part of this.parts) {
      const fits = merged.length > 0 && merged.at(-1)!.bytes + part.bytes <= this.mergedBytes;
      merged.push(fits ? joined(merged.pop()!, part) : part);
    }
    this.parts = merged;
  }

  /** The last sequence number of the oldest stored chunk. Undefined if deleting that chunk would empty the queue. */
  get oldestEnd(): number | undefined {
    const oldest = this.parts[0];
    if (oldest === undefined) return undefined;
    if (oldest.coarse && oldest.last - oldest.first >= COARSE_STEP) return oldest.first + COARSE_STEP - 1;
    return this.parts.length > 1 ? oldest.last : undefined;
  }

  /** Whether the end of the oldest stored chunk is unknown. */
  get hasCoarseHead(): boolean {
    return this.parts[0]?.coarse === true;
  }

  /** Returns the sequence number up to which messages must be deleted, in whole chunks, to meet a size limit. */
  endToFit(maxBytes: number): number {
    let excess = this.bytes - maxBytes;
    for (const { first, last, bytes, coarse } of excess > 0 ? this.parts : []) {
      if (bytes >= excess) return coarse ? first - 1 + Math.ceil(((last - first + 1) * excess) / bytes) : last;
      excess -= bytes;
    }
    return 0;
  }

  /** Whether deleting the messages up to sequence number `floor` would free at least one whole chunk in the store. */
  isWorthTrimming(floor: number): boolean {
    const oldest = this.parts[0];
    if (oldest === undefined || floor < oldest.first) return false;
    const count = floor - oldest.first + 1;
    const bytes = (count * (oldest.bytes + oldest.freed)) / (oldest.last - oldest.first + 1);
    return oldest.last <= floor || (oldest.coarse && (count >= COARSE_STEP || bytes >= COARSE_BYTES));
  }

  /** Returns the index of the first tracked message range that ends at or above the given sequence number. */
  private find(sequence: number): number {
    let low = 0;
    let high = this.parts.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.parts[middle]!.last < sequence) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** Subtracts messages that are removed from the middle of the queue. Unless noted, they count with the average size in their range. */
  free(first: number, last: number, sizes?: NotedSizes): void {
    const { parts } = this;
    const from = this.find(first);
    let to = from;
    for (; to < parts.length && parts[to]!.first <= last; to++) {
      const part = parts[to]!;
      const count = Math.min(part.live, Math.min(last, part.last) - Math.max(first, part.first) + 1);
      const noted = sizes?.sizeOf(Math.max(first, part.first), Math.min(last, part.last));
      const left = noted === undefined ? Math.round(part.bytes * (1 - count / part.live)) : part.bytes - noted;
      this.resize(part, count === part.live ? 0 : Math.max(0, left));
      part.live -= count;
      if (part.live === 0) part.accuracy = 'exact';
      else if (noted === undefined) part.accuracy = 'provisional';
    }
    // Adjacent ranges without messages become one, so that they do not cause the others to be merged.
    const start = Math.max(0, from - 1);
    const kept: SizedPart[] = [];
    for (const part of parts.slice(start, to)) {
      if (part.live === 0 && kept.at(-1)?.live === 0) kept.push(joined(kept.pop()!, part));
      else kept.push(part);
    }
    if (kept.length < to - start) parts.splice(start, to - start, ...kept);
  }

  /** Returns the oldest range from `from` on that must be measured. */
  unmeasured(floor: number, from = 0): Range | undefined {
    return this.parts.find((part) => part.last >= from && part.last > floor && needsMeasuring(part, floor));
  }

  /** Returns the next ranges after `sequence` that must be measured. */
  unmeasuredAfter(sequence: number, max: number): Range[] {
    const ranges: Range[] = [];
    for (let index = this.find(sequence + 1); index < this.parts.length && ranges.length < max; index++) {
      const { first, last, accuracy } = this.parts[index]!;
      if (accuracy === 'provisional') ranges.push({ first, last });
    }
    return ranges;
  }

  /**
   * Returns a range that must be measured before a size limit may drop the oldest chunk, because the queue may be within
   * the limit or the end of that chunk is unknown.
   */
  inDoubt(floor: number, maxBytes: number): Range | undefined {
    const oldest = this.parts[0];
    if (oldest?.coarse && oldest.accuracy !== 'unreadable') return oldest;
    return this.mayFit(floor, maxBytes);
  }

  /** Returns a range that must be measured because the queue may be within a size limit. */
  mayFit(floor: number, maxBytes: number): Range | undefined {
    let certain = 0;
    for (const part of this.parts) if (!needsMeasuring(part, floor)) certain += part.bytes;
    return certain > maxBytes ? undefined : this.unmeasured(floor);
  }

  /** Records that the range that ends at `last` has no messages left. */
  emptied(last: number): void {
    const index = this.find(last);
    const part = this.parts[index]!;
    this.resize(part, 0);
    this.parts[index] = { ...part, live: 0, accuracy: 'exact', coarse: false };
  }

  /** Gives up measuring the range that ends at `last`. */
  unreadable(last: number): void {
    const part = this.parts[this.find(last)];
    if (part?.last === last) part.accuracy = 'unreadable';
  }

  /** Takes the real sizes from chunks that have been read. A range of several chunks is measured from its start. */
  measured(chunks: readonly CachedChunk[], floor: number, removed: LargeRanges): void {
    if (this.parts.length > MAX_PARTS) this.join();
    let previous: SizedPart | undefined;
    for (const chunk of chunks) {
      // A cached chunk can span several ranges, because the store may have cut it.
      for (let next = Math.max(chunk.first, floor + 1); next <= chunk.last;) {
        const index = this.find(next);
        const part = this.parts[index];
        if (part === undefined) return;
        next = part.last + 1;
        if (!part.coarse && !needsMeasuring(part, floor)) continue;
        const pieces = split(part, chunk, floor, removed);
        if (pieces === undefined) continue;
        const [piece, rest] = pieces;
        this.bytes += piece.bytes + (rest?.bytes ?? 0) - part.bytes;
        this.freed += piece.freed + (rest?.freed ?? 0) - part.freed;
        if (
          previous?.last === piece.first - 1 &&
          previous.bytes + piece.bytes <= Math.min(MAX_COMBINED, this.mergedBytes)
        ) {
          pieces[0] = { ...joined(previous, piece), coarse: false };
          this.parts.splice(index - 1, 2, ...pieces);
        } else this.parts.splice(index, 1, ...pieces);
        [previous] = pieces;
      }
    }
  }

  private resize(part: SizedPart, bytes: number): void {
    const freed = Math.max(0, part.freed + part.bytes - bytes);
    this.bytes += bytes - part.bytes;
    this.freed += freed - part.freed;
    part.bytes = bytes;
    part.freed = freed;
  }

  /** @param removed The messages above `floor` that have been removed. */
  trim(floor: number, removed?: Pick<LargeRanges, 'countIn'>): void {
    let gone = 0;
    while (gone < this.parts.length && this.parts[gone]!.last <= floor) {
      this.bytes -= this.parts[gone]!.bytes;
      this.freed -= this.parts[gone++]!.freed;
    }
    if (gone > 0) this.parts.splice(0, gone);
    const oldest = this.parts[0];
    if (oldest === undefined || !oldest.coarse || floor < oldest.first) return;
    // The sizes of the individual chunks in this range are unknown, so their average applies until they are measured.
    const holes = removed?.countIn(floor + 1, oldest.last) ?? 0;
    const live = oldest.last - floor - holes;
    const shareOf = (total: number, count: number, before: number) =>
      count === 0 ? 0 : Math.ceil((total * count) / Math.max(count, before));
    const bytes = shareOf(oldest.bytes, live, oldest.live);
    const freed = shareOf(oldest.freed, holes, oldest.last - oldest.first + 1 - oldest.live);
    this.bytes += bytes - oldest.bytes;
    this.freed += freed - oldest.freed;
    this.parts[0] = {
      ...oldest,
      first: floor + 1,
      bytes,
      freed,
      live,
      accuracy: oldest.accuracy === 'unreadable' ? 'unreadable' : 'provisional',
    };
  }

  clear(): void {
    this.parts = [];
    this.bytes = 0;
    this.freed = 0;
  }
}

/** Splits a range into the messages of a chunk, with their real size, and the rest. Undefined if others precede the chunk. */
function split(
  part: SizedPart,
  chunk: CachedChunk,
  floor: number,
  removed: LargeRanges,
): [SizedPart, ...SizedPart[]] | undefined {
  const first = Math.max(part.first, floor + 1);
  const last = Math.min(part.last, removed.rangeOf(chunk.last + 1)?.last ?? chunk.last);
  if (first > last) return undefined;
  const piece: SizedPart = { first, last, bytes: 0, freed: 0, live: 0, accuracy: 'exact', coarse: false };
  for (const range of removed.holes(first, last)) {
    if (range.first < chunk.first) return undefined;
    piece.bytes += chunk.sizeOf(range.first, range.last);
    piece.live += range.last - range.first + 1;
  }
  const isWhole = part.live === part.last - part.first + 1 && chunk.first <= part.first;
  if (last === part.last) {
    if (piece.live <= last - first) piece.freed = Math.max(0, part.freed + part.bytes - piece.bytes);
    return [piece];
  }
  const bytes = Math.max(0, part.bytes - (isWhole ? chunk.sizeOf(part.first, last) : piece.bytes));
  const live = part.last - last - removed.countIn(last + 1, part.last);
  const isExact = part.accuracy === 'exact' && (isWhole || first === part.first);
  return [piece, { ...part, first: last + 1, bytes, live, accuracy: isExact ? 'exact' : 'provisional' }];
}
