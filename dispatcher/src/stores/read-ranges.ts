import { type Range, Ranges } from '../queues/ranges.js';
import { type Chunk, StoreDamage } from '../queues/storage/store.js';

/**
 * Implements `Store.read` for scattered messages.
 * @param read Returns the first chunk that ends at or above `first`, unless it starts above `last`.
 */
export function readRanges(
  from: number,
  maxBytes: number,
  only: readonly Range[],
  read: (first: number, last: number) => Chunk | undefined,
): Chunk[] {
  const chunks: Chunk[] = [];
  const found = new Ranges();
  let size = 0;
  const add = (chunk: Chunk | undefined) => {
    if (chunk === undefined || found.has(chunk.first)) return chunk;
    chunks.push(chunk);
    found.add(chunk.first, chunk.last);
    size += chunk.bytes.byteLength;
    return chunk;
  };
  if (add(read(from, Number.MAX_SAFE_INTEGER)) === undefined) return chunks;
  for (const { first, last } of only) {
    for (let next = first; next <= last && size < maxBytes;) {
      try {
        next = ((found.rangeOf(next) ?? add(read(next, last)))?.last ?? last) + 1;
      } catch (error) {
        // The read that starts at the damaged chunk reports it.
        if (!(error instanceof StoreDamage)) throw error;
        return chunks;
      }
    }
  }
  return chunks;
}
