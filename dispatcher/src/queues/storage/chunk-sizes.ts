import type { Range } from '../ranges.js';

interface SizedPart {
  readonly first: number;
  readonly last: number;
  /** Bytes of this message range that are still stored. */
  readonly bytes: number;
  /** Bytes of this message range that have been deleted. */
  readonly freed: number;
  /** Whether this message range spans several stored chunks whose boundaries are unknown. */
  readonly coarse: boolean;
}

/**
 * Maximum number of message ranges whose sizes are tracked. Above the limit, adjacent ranges are merged in pairs. The
 * total size stays exact.
 */
const MAX_PARTS = 4096;
/** Number of oldest messages to delete at a time when the boundaries of the stored chunks are unknown. */
const COARSE_STEP = 1024;
/**
 * Number of messages to delete at a time from the middle of a queue when the boundaries of the stored chunks are
 * unknown.
 */
const COARSE_PIECE = 4096;

/** Tracks the sizes of a queue's stored chunks, oldest first, and their total. */
export class ChunkSizes {
  private parts: SizedPart[] = [];
  bytes = 0;
  /** Size of the chunks that were deleted from the middle of the queue, in bytes. */
  freed = 0;

  append(first: number, last: number, bytes: number, coarse = false, freed = 0): void {
    this.parts.push({ first, last, bytes, freed, coarse });
    this.bytes += bytes;
    this.freed += freed;
    if (this.parts.length > MAX_PARTS) this.join();
  }

  /** Merges adjacent message ranges in pairs, which keeps the amortized cost of an append constant. */
  private join(): void {
    const joined: SizedPart[] = [];
    for (let index = 0; index < this.parts.length; index += 2) {
      const part = this.parts[index]!;
      const next = this.parts[index + 1];
      if (next === undefined) joined.push(part);
      else {
        const { first } = part;
        const [bytes, freed] = [part.bytes + next.bytes, part.freed + next.freed];
        joined.push({ first, last: next.last, bytes, freed, coarse: true });
      }
    }
    this.parts = joined;
  }

  /** The last sequence number of the oldest stored chunk. Undefined if deleting that chunk would empty the queue. */
  get oldestEnd(): number | undefined {
    const oldest = this.parts[0];
    if (oldest === undefined) return undefined;
    if (oldest.coarse && oldest.last - oldest.first >= COARSE_STEP) return oldest.first + COARSE_STEP - 1;
    return this.parts.length > 1 ? oldest.last : undefined;
  }

  /** Whether deleting the messages up to sequence number `floor` would free at least one whole chunk in the store. */
  isWorthTrimming(floor: number): boolean {
    const oldest = this.parts[0];
    if (oldest === undefined || floor < oldest.first) return false;
    return oldest.last <= floor || (oldest.coarse && floor - oldest.first + 1 >= COARSE_STEP);
  }

  /**
   * Returns the range of messages that must be deleted together with the given message. This is the message's chunk, or
   * a fixed-size range if the chunk boundaries are unknown.
   */
  pieceOf(sequence: number): Range | undefined {
    const part = this.parts[this.find(sequence)];
    if (part === undefined || part.first > sequence) return undefined;
    if (!part.coarse) return part;
    const start = Math.floor(sequence / COARSE_PIECE) * COARSE_PIECE;
    return { first: Math.max(part.first, start), last: Math.min(part.last, start + COARSE_PIECE - 1) };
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

  /**
   * Updates the sizes after a range of messages has been deleted from the middle of the queue. The range must come from
   * `pieceOf`.
   */
  free({ first, last }: Range): void {
    const index = this.find(first);
    const part = this.parts[index]!;
    const share = (last - first + 1) / (part.last - part.first + 1);
    const bytes = Math.min(part.bytes, Math.ceil((part.bytes + part.freed) * share));
    this.bytes -= bytes;
    this.freed += bytes;
    this.parts[index] = { ...part, bytes: part.bytes - bytes, freed: part.freed + bytes };
  }

  trim(floor: number): void {
    let gone = 0;
    while (gone < this.parts.length && this.parts[gone]!.last <= floor) {
      this.bytes -= this.parts[gone]!.bytes;
      this.freed -= this.parts[gone++]!.freed;
    }
    if (gone > 0) this.parts.splice(0, gone);
    const oldest = this.parts[0];
    if (oldest === undefined || !oldest.coarse || floor < oldest.first) return;
    // The sizes of the individual chunks in this range are unknown, so assume that all its messages have the same size.
    const share = (floor - oldest.first + 1) / (oldest.last - oldest.first + 1);
    const bytes = Math.floor(oldest.bytes * share);
    const freed = Math.floor(oldest.freed * share);
    this.bytes -= bytes;
    this.freed -= freed;
    this.parts[0] = { ...oldest, first: floor + 1, bytes: oldest.bytes - bytes, freed: oldest.freed - freed };
  }

  clear(): void {
    this.parts = [];
    this.bytes = 0;
    this.freed = 0;
  }
}
