import { Timer } from '@trunkline/proto';
import { LazyMap } from '../lazy-collections.js';
import type { Queue } from '../queue.js';
import type { Range } from '../ranges.js';

/** Delay before deleting fully consumed messages from the middle of a queue, in ms. */
const FREE_AFTER = 100;

/**
 * Deletes messages from the middle of a queue once all consumer groups have finished with them, even though older
 * messages remain.
 */
export class SettledPieces {
  /** Candidate ranges for deletion, keyed by their first sequence number. */
  private readonly pieces = new LazyMap<number, Range>();
  private timer: Timer | undefined = undefined;
  /** Ranges whose chunks the next commit deletes. */
  due: Range[] = [];

  constructor(private readonly queue: Queue) {}

  /** Records that a consumer group has finished messages out of order, which makes them candidates for deletion. */
  add(first: number, last: number): void {
    if (this.queue.options.retain > 0 || this.queue.groups.size === 0) return;
    for (const sequence of first === last ? [first] : [first, last]) {
      const piece = this.queue.chunkSizes.pieceOf(sequence);
      if (piece !== undefined) this.pieces.set(piece.first, piece);
    }
    if (this.pieces.size === 0) return;
    this.timer ??= new Timer({ onTimer: () => this.free() });
    if (!this.timer.active) this.queue.timers.start(this.timer, FREE_AFTER);
  }

  /** Deletes the candidate ranges that all consumer groups have finished with. */
  private free(): void {
    const { queue } = this;
    let freed = false;
    for (const piece of [...this.pieces.values()]) {
      // Keep the queue's newest chunk, because the store uses it to check that the next chunk has the right sequence
      // numbers.
      if (piece.last >= queue.last) continue;
      this.pieces.delete(piece.first);
      if (piece.first <= queue.floor || !this.isSettledByAll(piece)) continue;
      if (queue.removed.countIn(piece.first, piece.last) === piece.last - piece.first + 1) continue;
      freed = true;
      queue.removed.add(piece.first, piece.last);
      queue.chunkSizes.free(piece);
      // Extend the range to include adjacent messages that were removed earlier, so that a stored chunk that spans the
      // old and new removals is deleted too.
      const hole = queue.removed.rangeOf(piece.first)!;
      queue.chunks.cache.free(hole);
      if (queue.durable) this.due.push(hole);
    }
    if (freed) queue.changed(false);
  }

  private isSettledByAll({ first, last }: Range): boolean {
    for (const { states } of this.queue.allGroups()) if (states.countOpen(first, last) > 0) return false;
    return true;
  }

  stop(): void {
    if (this.timer !== undefined) this.queue.timers.stop(this.timer);
  }
}
