import type { Commit, StoredQueue } from '../queues/storage/store.js';
import { checkChunk } from '../stores/check-chunk.js';

/** Tracks the last sequence number of each stored queue, to validate commits before they enter the log. */
export class QueueEnds {
  readonly ends: Map<number, number>;

  constructor(queues: readonly StoredQueue[]) {
    this.ends = new Map(queues.map(({ queue, last }) => [queue, last]));
  }

  /**
   * Accepts a commit, or throws without changing anything. A commit that a copy rejects would stop every standby.
   * @throws TrunklineError OPTION_INVALID if a chunk is malformed or does not continue its queue.
   */
  accept({ append, trim, drop }: Commit): void {
    const { ends } = this;
    const changed = new Map<number, number>();
    for (const chunk of append) {
      checkChunk(chunk, changed.get(chunk.queue) ?? ends.get(chunk.queue));
      changed.set(chunk.queue, chunk.last);
    }
    for (const [queue, last] of changed) ends.set(queue, last);
    for (const { queue, upTo } of trim) if (upTo >= (ends.get(queue) ?? 0)) ends.delete(queue);
    for (const queue of drop) ends.delete(queue);
  }
}
