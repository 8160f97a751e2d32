import { OFFSET, readU32, readU53 } from '@trunkline/proto/internal';
import type { Chunk } from './store.js';

/** A chunk of messages in memory, with a lazily built index from sequence number to offset. */
export class CachedChunk implements Chunk {
  private offsets: Uint32Array | undefined = undefined;

  constructor(
    readonly first: number,
    readonly last: number,
    readonly bytes: Uint8Array,
  ) {}

  /** Total size of the messages, in bytes. */
  get size(): number {
    return this.bytes.length;
  }

  /** Returns this chunk, whose messages can be read without copying. */
  open(): CachedChunk {
    return this;
  }

  /** Returns the offset of a message in `bytes`. */
  offsetOf(sequence: number): number {
    if (sequence === this.first) return 0;
    this.offsets ??= this.index();
    return this.offsets[sequence - this.first]!;
  }

  /** Returns the size of the messages from `first` to `last`, in bytes. */
  sizeOf(first: number, last: number): number {
    return (last === this.last ? this.size : this.offsetOf(last + 1)) - this.offsetOf(first);
  }

  private index(): Uint32Array {
    const offsets = new Uint32Array(this.last - this.first + 1);
    let index = 0;
    for (let at = 0; at < this.bytes.length; at += readU32(this.bytes, at)) offsets[index++] = at;
    return offsets;
  }
}

/** Validates a chunk's message lengths and sequence numbers, so that readers never run past the end of the chunk. */
export function isValidChunk({ first, last, bytes }: Chunk): boolean {
  let at = 0;
  for (let sequence = first; sequence <= last; sequence++) {
    if (bytes.length - at < 32) return false;
    const length = readU32(bytes, at);
    if (length < 32 || length > bytes.length - at || readU53(bytes, at + OFFSET.sequence) !== sequence) return false;
    at += length;
  }
  return at === bytes.length;
}
