import type { Range } from '../ranges.js';

interface SizedPart {
  readonly first: number;
  readonly last: number;
  /** What is there of it. */
  readonly bytes: number;
  /** What was deleted of it. */
  readonly freed: number;
  /** Whether the part stands for several chunks whose borders are not known. */
  readonly coarse: boolean;
}

/** Beyond so many parts neighbours are joined in pairs: borders between chunks are forgotten, the sum stays exact. */
const MAX_PARTS = 4096;
/** A part with unknown borders is deleted in steps of so many messages. */
const COARSE_STEP = 1024;
/** A part with unknown borders is freed in pieces of so many messages. */
const COARSE_PIECE = 4096;

/** The sizes of a queue's stored chunks, from the oldest on, and their sum. */
export class ChunkSizes {
  private parts: SizedPart[] = [];
  bytes = 0;
  /** Bytes of chunks that were deleted behind older ones that are there. */
  freed = 0;

  append(first: number, last: number, bytes: number, coarse = false, freed = 0): void {
    this.parts.push({ first, last, bytes, freed, coarse });
    this.bytes += bytes;
    this.freed += freed;
    if (this.parts.length > MAX_PARTS) this.join();
  }

  /** Halves the number of parts. All parts are joined, so an append costs the same however many chunks there are. */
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

  /** The last sequence that is deleted with the oldest chunk; undefined if there is no chunk beside it. */
  get oldestEnd(): number | undefined {
    const oldest = this.parts[0];
    if (oldest === undefined) return undefined;
    if (oldest.coarse && oldest.last - oldest.first >= COARSE_STEP) return oldest.first + COARSE_STEP - 1;
    return this.parts.length > 1 ? oldest.last : undefined;
  }

  /** Whether the store can delete at least one chunk if the messages up to `floor` are not needed. */
  isWorthTrimming(floor: number): boolean {
    const oldest = this.parts[0];
    if (oldest === undefined || floor < oldest.first) return false;
    return oldest.last <= floor || (oldest.coarse && floor - oldest.first + 1 >= COARSE_STEP);
  }

  /** What can be deleted at once around a message. */
  pieceOf(sequence: number): Range | undefined {
    const part = this.parts[this.find(sequence)];
    if (part === undefined || part.first > sequence) return undefined;
    if (!part.coarse) return part;
    const start = Math.floor(sequence / COARSE_PIECE) * COARSE_PIECE;
    return { first: Math.max(part.first, start), last: Math.min(part.last, start + COARSE_PIECE - 1) };
  }

  /** Index of the first part that ends at or above a sequence. */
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

  /** A piece was deleted. */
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
    // the part's messages are taken to be equally large, as their borders are not known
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
