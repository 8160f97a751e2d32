import type { Range } from '../queues/ranges.js';
import type { Chunk } from '../queues/storage/store.js';

/** The messages that remain of a chunk, and the number of bytes that followed them in that chunk. */
export interface ChunkPart extends Chunk {
  readonly bytesAfter: number;
}

/**
 * Returns the given parts of a chunk as views of its bytes, or undefined if the chunk does not consist of messages that
 * each start with their length.
 * @param kept Ranges within the chunk, in ascending order.
 * @param maxBytes Size above which a range of several messages is divided.
 */
export function cutChunk(
  { first, last, bytes }: Chunk,
  kept: readonly Range[],
  maxBytes = bytes.length,
): ChunkPart[] | undefined {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const offsets = [0];
  for (let at = 0; offsets.length <= last - first + 1; offsets.push(at)) {
    const length = at + 4 <= bytes.length ? view.getUint32(at, true) : 0;
    if (length < 4) return undefined;
    at += length;
  }
  if (offsets.at(-1) !== bytes.length) return undefined;
  const parts: ChunkPart[] = [];
  for (const range of kept) {
    for (let from = range.first, to = from; to <= range.last; to++) {
      const start = offsets[from - first]!;
      if (to < range.last && offsets[to - first + 2]! - start <= maxBytes) continue;
      const end = offsets[to - first + 1]!;
      parts.push({ first: from, last: to, bytes: bytes.subarray(start, end), bytesAfter: bytes.length - end });
      from = to + 1;
    }
  }
  return parts;
}
