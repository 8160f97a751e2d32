import { TrunklineError } from '@trunkline/proto/errors';
import type { Chunk } from '../queues/storage/store.js';

/**
 * Validates a chunk (a block of consecutive messages) before it is appended to a queue. Throws if the chunk is
 * malformed or does not continue the queue's sequence numbers.
 * @param end The queue's last sequence number, or undefined if the queue is empty.
 */
export function checkChunk(chunk: Chunk & { readonly queue: number }, end: number | undefined): void {
  const { queue, first, last, bytes } = chunk;
  const reason = !Number.isSafeInteger(queue)
    ? 'the queue ID is not an integer'
    : !(Number.isSafeInteger(first) && Number.isSafeInteger(last) && first >= 1 && last >= first)
      ? 'the sequence range is invalid'
      : end !== undefined && first !== end + 1
        ? `the queue ends at ${end}`
        : bytes.byteLength === 0
          ? 'the chunk is empty'
          : undefined;
  if (reason === undefined) return;
  throw new TrunklineError('OPTION_INVALID', `chunk ${first} to ${last} of queue ${queue}: ${reason}`);
}
