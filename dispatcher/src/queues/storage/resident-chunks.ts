import { readU32 } from '@trunkline/proto/internal';
import type { MemoryBudget } from '../../memory/budget.js';
import type { CacheHolder, ReadCache } from '../../memory/read-cache.js';
import { MIB } from '../../options/units.js';
import type { Queue } from '../queue.js';
import type { Range } from '../ranges.js';
import { CachedChunk } from './cached-chunk.js';
import { ChunkList } from './chunk-list.js';
import { SharedChunk, SharedMessages } from './shared-chunk.js';
import { storedAt } from './stored-message.js';

/** Maximum size of one durable queue's newest messages in the read cache, in bytes. */
const MAX_TAIL = 8 * MIB;
/** Heap size of a chunk's objects and index entries, in bytes. */
const CHUNK_OVERHEAD = 320;
const PART_OVERHEAD = 8;
/**
 * Total size of all in-memory queues above which a backlog is stored in memory that can be returned to the operating
 * system.
 */
const ARENA_ABOVE = 16 * MIB;

export type ResidentChunk = CachedChunk | SharedChunk;

/** The chunks that one queue has in memory. */
export abstract class ResidentChunks extends ChunkList<ResidentChunk> {
  protected override sizeOf({ size }: ResidentChunk): number {
    return size;
  }

  clear(): void {
    this.trim(Number.POSITIVE_INFINITY);
  }
}

/** All messages of an in-memory queue. */
export class QueueContents extends ResidentChunks {
  constructor(private readonly memory: MemoryBudget) {
    super();
  }

  override push(stored: ResidentChunk): void {
    const isBacklog = this.size > 0 && this.memory.queues.bytes > ARENA_ABOVE;
    const chunk = isBacklog && !(stored instanceof SharedChunk) ? this.asShared(stored) : stored;
    super.push(chunk);
    this.memory.queues.add(costOf(chunk));
    if (!(chunk instanceof SharedChunk)) return;
    for (const part of chunk.parts) {
      part.retain();
      if (isBacklog) part.moveToArena();
    }
  }

  /**
   * Replaces the chunk that holds a sequence number with copies of its remaining messages, if that halves its memory. A
   * scheduled message would otherwise keep all messages that were stored with it.
   */
  compact(sequence: number, { removed, floor, host }: Queue): void {
    const chunk = this.find(sequence);
    if (chunk === undefined) return;
    const first = Math.max(chunk.first, floor + 1);
    const count = chunk.last - chunk.first + 1;
    const left = chunk.last - first + 1 - removed.countIn(first, chunk.last);
    // The average size stands in for the real ones, because reading a shared chunk copies it.
    const spare = (chunk.size + CHUNK_OVERHEAD) / 2 - (chunk.size * left) / count;
    const ranges: Range[] = [];
    for (const range of left > 0 ? removed.holes(first, chunk.last) : []) {
      if (ranges.push(range) * CHUNK_OVERHEAD > spare) return;
    }
    if (ranges.length === 0) return;
    const whole = chunk.open(host);
    const parts = ranges.map(({ first, last }) => {
      const at = whole.offsetOf(last);
      const bytes = whole.bytes.subarray(whole.offsetOf(first), at + readU32(whole.bytes, at));
      return new CachedChunk(first, last, new Uint8Array(bytes));
    });
    this.replace(chunk, parts);
    for (const part of parts) this.memory.queues.add(costOf(part));
  }

  private asShared({ first, last, size, bytes }: CachedChunk): SharedChunk {
    return new SharedChunk(first, last, size, storedAt(bytes, 0), [new SharedMessages(bytes, this.memory)]);
  }

  protected override removed(chunk: ResidentChunk): void {
    super.removed(chunk);
    if (chunk instanceof SharedChunk) for (const part of chunk.parts) part.release();
    this.memory.queues.add(-costOf(chunk));
  }
}

/**
 * Returns the memory that only this queue needs for a chunk. Bytes that several queues share are counted elsewhere,
 * once.
 */
function costOf(chunk: ResidentChunk): number {
  return CHUNK_OVERHEAD + (chunk instanceof SharedChunk ? chunk.parts.length * PART_OVERHEAD : chunk.size);
}

/** The newest messages of a durable queue, cached so that consumers without a backlog never read the store. */
export class CachedTail extends ResidentChunks implements CacheHolder {
  constructor(private readonly cache: ReadCache) {
    super();
  }

  override push(chunk: ResidentChunk): void {
    super.push(chunk);
    while (this.bytes + this.size * CHUNK_OVERHEAD > MAX_TAIL && this.size > 1) this.shift();
    this.report();
  }

  override trim(upTo: number): void {
    super.trim(upTo);
    this.report();
  }

  override free(range: Range): void {
    super.free(range);
    this.report();
  }

  evict(): void {
    this.clear();
  }

  private report(): void {
    this.cache.resize(this.cache.tails, this, this.bytes + this.size * CHUNK_OVERHEAD);
  }
}
