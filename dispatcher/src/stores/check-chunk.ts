import { TrunklineError } from '@trunkline/proto/errors';
import type { Chunk } from '../queues/storage/store.js';

/** Refuses a chunk that does not continue its queue. `end` is the queue's last sequence, undefined without a chunk. */
export function checkChunk(chunk: Chunk & { readonly queue: number }, end: number | undefined): void {
  const { queue, first, last, bytes } = chunk;
  const reason = !Number.isSafeInteger(queue)
    ? 'its queue is no integer'
    : !(Number.isSafeInteger(first) && Number.isSafeInteger(last) && first >= 1 && last >= first)
      ? 'its sequences are no range'
      : end !== undefined && first !== end + 1
        ? `the queue ends at ${end}`
        : bytes.byteLength === 0
          ? 'it has no bytes'
          : undefined;
  if (reason === undefined) return;
  throw new TrunklineError('OPTION_INVALID', `chunk ${first} to ${last} of queue ${queue}: ${reason}`);
}
