import { type Range, Ranges } from '../queues/ranges.js';
import { ChunkList } from '../queues/storage/chunk-list.js';
import { type Chunk, type Commit, SPLIT_BYTES, type StoredQueue } from '../queues/storage/store.js';
import { checkChunk } from './check-chunk.js';
import { cutChunk } from './cut-chunk.js';
import { readRanges } from './read-ranges.js';

interface PlacedChunk extends Chunk {
  /** Total bytes appended to the queue up to the end of this chunk, including chunks that were later deleted. */
  readonly done: number;
}

/** The stored messages of one queue in an in-memory store, as a list of chunks. */
class StoredChunks extends ChunkList<PlacedChunk> {
  /** Total bytes ever appended to the queue. */
  private done = 0;

  protected override sizeOf({ bytes }: PlacedChunk): number {
    return bytes.byteLength;
  }

  add({ first, last, bytes }: Chunk): void {
    this.done += bytes.byteLength;
    this.push({ first, last, bytes, done: this.done });
  }

  /** Deletes the messages of a range, except the newest message. */
  cut(first: number, last: number): void {
    const range = new Ranges();
    const end = Math.min(last, this.newest!.last - 1);
    if (first > end) return;
    range.add(first, end);
    this.free({ first, last: end });
    for (const chunk of new Set([this.find(first), this.find(end)])) {
      if (chunk !== undefined) this.rewrite(chunk, [...range.holes(chunk.first, chunk.last)]);
    }
  }

  split(first: number, last: number): void {
    for (let chunk = this.seek(first, last); chunk !== undefined; chunk = this.seek(chunk.last + 1, last)) {
      this.rewrite(chunk, [chunk], SPLIT_BYTES);
    }
  }

  private rewrite(chunk: PlacedChunk, kept: readonly Range[], maxBytes?: number): void {
    const parts = cutChunk(chunk, kept, maxBytes);
    const placed = parts?.map(({ bytesAfter, ...part }) => ({ ...part, done: chunk.done - bytesAfter }));
    if (placed !== undefined) this.replace(chunk, placed);
  }

  /** Returns the first chunk with a message in a range. */
  private seek(first: number, last: number): PlacedChunk | undefined {
    const [chunk] = this.from(first);
    return chunk !== undefined && chunk.first <= last ? chunk : undefined;
  }

  /** Size in bytes from the queue's first chunk to its last, including any chunks deleted in between. */
  get span(): number {
    const { oldest } = this;
    return oldest === undefined ? 0 : this.done - oldest.done + oldest.bytes.byteLength;
  }

  read(from: number, maxBytes: number, only?: readonly Range[]): Chunk[] {
    if (only !== undefined) return readRanges(from, maxBytes, only, (first, last) => this.seek(first, last));
    const found: Chunk[] = [];
    let size = 0;
    for (const { first, last, bytes } of this.from(from)) {
      size += bytes.byteLength;
      if (found.length > 0 && size > maxBytes) break;
      found.push({ first, last, bytes });
    }
    return found;
  }
}

/** The contents of a store, held in memory. `apply` is atomic: if it throws, nothing has changed. */
export class MemoryImage {
  readonly records = new Map<string, Uint8Array>();
  readonly queues = new Map<number, StoredChunks>();

  apply({ append, put, trim, drop, free = [], cut = [], split = [] }: Commit): void {
    const ends = new Map<number, number | undefined>();
    for (const chunk of append) {
      const end = ends.has(chunk.queue) ? ends.get(chunk.queue) : this.queues.get(chunk.queue)?.newest?.last;
      checkChunk(chunk, end);
      ends.set(chunk.queue, chunk.last);
    }
    for (const { queue, first, last, bytes } of append) {
      let list = this.queues.get(queue);
      if (list === undefined) {
        list = new StoredChunks();
        this.queues.set(queue, list);
      }
      list.add({ first, last, bytes });
    }
    for (const [key, value] of put) {
      if (value === null) this.records.delete(key);
      else this.records.set(key, value);
    }
    for (const { queue, first, last } of cut) this.queues.get(queue)?.cut(first, last);
    for (const { queue, first, last } of split) this.queues.get(queue)?.split(first, last);
    for (const { queue, upTo } of trim) {
      const list = this.queues.get(queue);
      list?.trim(upTo);
      if (list?.size === 0) this.queues.delete(queue);
    }
    for (const { queue, first, last } of free) {
      const list = this.queues.get(queue);
      // Keep the newest chunk, because the next append is validated against its last sequence number.
      if (list?.newest !== undefined) list.free({ first, last: Math.min(last, list.newest.last - 1) });
    }
    for (const queue of drop) this.queues.delete(queue);
  }

  get bytes(): number {
    let bytes = 0;
    for (const list of this.queues.values()) bytes += list.bytes;
    for (const value of this.records.values()) bytes += value.byteLength;
    return bytes;
  }

  stored(): StoredQueue[] {
    return [...this.queues].map(([queue, list]) => ({
      queue,
      first: list.oldest!.first,
      last: list.newest!.last,
      bytes: list.span,
    }));
  }
}
