import { Timer } from '@trunkline/proto';
import type { Queue } from '../queue.js';
import type { Range } from '../ranges.js';

/** Chunks behind older messages are deleted so long after groups have settled them, ms. */
const FREE_AFTER = 100;

/** Pieces of a queue with settled messages behind older ones, which are deleted when every group is done with them. */
export class SettledPieces {
  /** By their first sequence. */
  private readonly pieces = new Map<number, Range>();
  private readonly timer = new Timer({ onTimer: () => this.free() });
  /** The next commit deletes the chunks within these ranges. */
  due: Range[] = [];

  constructor(private readonly queue: Queue) {}

  /** A group settled messages behind others that it is not done with. */
  add(first: number, last: number): void {
    if (this.queue.options.retain > 0 || this.queue.groups.size === 0) return;
    for (const sequence of first === last ? [first] : [first, last]) {
      const piece = this.queue.chunkSizes.pieceOf(sequence);
      if (piece !== undefined) this.pieces.set(piece.first, piece);
    }
    if (this.pieces.size > 0 && !this.timer.active) this.queue.timers.start(this.timer, FREE_AFTER);
  }

  /** Deletes what every group is done with, though older messages are still there. */
  private free(): void {
    const { queue } = this;
    let freed = false;
    for (const piece of [...this.pieces.values()]) {
      // the newest chunk stays, as the next one continues it
      if (piece.last >= queue.last) continue;
      this.pieces.delete(piece.first);
      if (piece.first <= queue.floor || !this.isSettledByAll(piece)) continue;
      if (queue.removed.countIn(piece.first, piece.last) === piece.last - piece.first + 1) continue;
      freed = true;
      queue.removed.add(piece.first, piece.last);
      queue.chunkSizes.free(piece);
      // where neighbours were freed before, a chunk that lies in both pieces can go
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
    this.queue.timers.stop(this.timer);
  }
}
