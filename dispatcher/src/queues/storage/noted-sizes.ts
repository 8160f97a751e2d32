import { Timer } from '@trunkline/proto/internal';
import type { CacheHolder } from '../../memory/read-cache.js';
import type { QueueHost } from '../queue-host.js';

/** A generation of sizes ends after this many messages or this time in ms. The last two generations are kept. */
const GENERATION = 8192;
const GENERATION_MS = 30_000;
/** The sizes count toward the read cache in blocks of this many messages and bytes. */
const BLOCK = 128;
const BLOCK_BYTES = BLOCK * 48;

/**
 * The sizes of the messages that were recently delivered out of order. Without them, the `SizeMeter` would read a
 * message's whole range after each deletion, and ranges grow with the queue.
 */
export class NotedSizes implements CacheHolder {
  private newer = new Map<number, number>();
  private older = new Map<number, number>();
  private readonly timer = new Timer({ onTimer: () => this.rotate() });

  constructor(private readonly host: QueueHost) {}

  add(sequence: number, size: number): void {
    if (this.newer.size === GENERATION) this.rotate();
    this.newer.set(sequence, size);
    if (!this.timer.active) this.host.timers.start(this.timer, GENERATION_MS);
    if (this.newer.size % BLOCK === 0) this.report();
  }

  /** Returns the total size of a range of messages, if all are known. */
  sizeOf(first: number, last: number): number | undefined {
    let bytes = 0;
    for (let sequence = first; sequence <= last; sequence++) {
      const size = this.newer.get(sequence) ?? this.older.get(sequence);
      if (size === undefined) return undefined;
      bytes += size;
    }
    return bytes;
  }

  private rotate(): void {
    this.older = this.newer;
    this.newer = new Map();
    if (this.older.size > 0) this.host.timers.start(this.timer, GENERATION_MS);
    else this.host.timers.stop(this.timer);
    this.report();
  }

  private report(): void {
    const { cache } = this.host.memory;
    cache.resize(cache.readers, this, Math.floor((this.newer.size + this.older.size) / BLOCK) * BLOCK_BYTES);
  }

  evict(): void {
    this.newer.clear();
    this.rotate();
  }
}
