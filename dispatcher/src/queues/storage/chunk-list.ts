import { Fifo } from '@trunkline/proto/internal';
import type { Range } from '../ranges.js';

/** In-memory list of one queue's chunks, in sequence order. */
export abstract class ChunkList<Item extends Range> {
  private readonly chunks = new Fifo<Item>();
  bytes = 0;

  protected abstract sizeOf(chunk: Item): number;

  /** Called for each chunk that leaves the list. */
  protected removed(chunk: Item): void {
    this.bytes -= this.sizeOf(chunk);
  }

  get size(): number {
    return this.chunks.size;
  }

  get oldest(): Item | undefined {
    return this.chunks.peek();
  }

  get newest(): Item | undefined {
    return this.chunks.at(this.chunks.size - 1);
  }

  push(chunk: Item): void {
    this.bytes += this.sizeOf(chunk);
    this.chunks.push(chunk);
  }

  /** Removes the oldest chunk. */
  shift(): void {
    const chunk = this.chunks.shift();
    if (chunk !== undefined) this.removed(chunk);
  }

  /** Removes the chunks that end at or below sequence number `upTo`. */
  trim(upTo: number): void {
    while (this.oldest !== undefined && this.oldest.last <= upTo) this.shift();
  }

  /** Removes the chunks that lie entirely within a range. */
  free({ first, last }: Range): void {
    let from = this.indexOf(first);
    if (from < this.size && this.chunks.at(from)!.first < first) from++;
    let to = from;
    for (; to < this.size && this.chunks.at(to)!.last <= last; to++) this.removed(this.chunks.at(to)!);
    this.chunks.remove(from, to - from);
  }

  /** Replaces a chunk with parts of it. */
  protected replace(chunk: Item, parts: readonly Item[]): void {
    this.chunks.replace(this.indexOf(chunk.first), parts);
    this.removed(chunk);
    for (const part of parts) this.bytes += this.sizeOf(part);
  }

  /** Returns the chunk that contains the given sequence number, if any. */
  find(sequence: number): Item | undefined {
    const { oldest } = this;
    if (oldest === undefined || oldest.first > sequence) return undefined;
    const chunk = this.chunks.at(this.indexOf(sequence));
    return chunk !== undefined && chunk.first <= sequence ? chunk : undefined;
  }

  /** Yields the chunks that end at or above the given sequence number. */
  *from(sequence: number): Generator<Item> {
    for (let index = this.indexOf(sequence); index < this.size; index++) yield this.chunks.at(index)!;
  }

  /** Returns the index of the first chunk that ends at or above the given sequence number. */
  private indexOf(sequence: number): number {
    let low = 0;
    let high = this.size;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.chunks.at(middle)!.last < sequence) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}
