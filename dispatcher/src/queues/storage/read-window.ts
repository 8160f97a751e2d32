import { Timer } from '@trunkline/proto/internal';
import type { CacheHolder } from '../../memory/read-cache.js';
import type { Queue } from '../queue.js';
import type { CachedChunk } from './cached-chunk.js';

/** Time after which a reader that has not moved frees what it has read, in ms. */
export const READER_IDLE = 2000;

/**
 * The chunks that a sequential reader has read ahead. Its reads start with one chunk and then grow, so a reader that stops
 * early discards little more than it has used. The chunks count toward the read cache, and the queue's other readers
 * can use them.
 */
export class ReadWindow implements CacheHolder {
  /** In sequence order. */
  protected chunks: readonly CachedChunk[] = [];
  protected bytes = 0;
  /** The end and size of the latest read. */
  private readUpTo = 0;
  private readBytes = 0;
  private idle: Timer | undefined = undefined;

  constructor(protected readonly queue: Queue) {}

  find(sequence: number): CachedChunk | undefined {
    const { chunks } = this;
    let low = 0;
    for (let high = chunks.length; low < high;) {
      const middle = (low + high) >>> 1;
      if (chunks[middle]!.last < sequence) low = middle + 1;
      else high = middle;
    }
    return low < chunks.length && chunks[low]!.first <= sequence ? chunks[low] : undefined;
  }

  /**
   * Returns the first chunk that ends at or above a sequence number, from memory if possible.
   * @throws TrunklineError STORE_DAMAGED or STORE_FAILED.
   */
  async next(sequence: number): Promise<CachedChunk | undefined> {
    let chunk = this.find(sequence) ?? this.queue.chunks.find(sequence);
    if (chunk === undefined) {
      const chunks = await this.read(sequence);
      this.keep(chunks);
      [chunk] = chunks;
    }
    this.releaseWhenIdle();
    return chunk;
  }

  /** Like `next`, but returns undefined if the message was deleted. */
  async load(sequence: number): Promise<CachedChunk | undefined> {
    if (sequence <= this.queue.floor || sequence > this.queue.last) return undefined;
    const chunk = await this.next(sequence);
    return chunk !== undefined && chunk.first <= sequence ? chunk : undefined;
  }

  protected async read(sequence: number): Promise<CachedChunk[]> {
    const { chunks: source } = this.queue;
    const maxBytes = Math.min(source.readAhead, sequence > this.readUpTo ? 2 * this.readBytes : 0);
    const chunks = await source.read(sequence, maxBytes);
    this.readUpTo = chunks.at(-1)?.last ?? 0;
    this.readBytes = Math.max(maxBytes, sizeOf(chunks));
    return chunks;
  }

  protected keep(chunks: readonly CachedChunk[]): void {
    this.chunks = this.queue.chunks.track(this, chunks.length > 0) ? chunks : [];
    this.bytes = sizeOf(this.chunks);
    this.report();
  }

  /** Reports a size to the read cache, which may evict other readers. */
  protected report(bytes = this.bytes): void {
    const { cache } = this.queue.host.memory;
    cache.resize(cache.readers, this, bytes);
  }

  /** Frees the chunks unless this method is called again in time. */
  releaseWhenIdle(): void {
    if (this.chunks.length === 0) return;
    this.idle ??= new Timer({ onTimer: () => this.onIdle() });
    this.queue.timers.start(this.idle, READER_IDLE);
  }

  protected get awaitsRelease(): boolean {
    return this.idle?.active === true;
  }

  protected onIdle(): void {
    this.evict();
  }

  evict(): void {
    if (this.idle !== undefined) this.queue.timers.stop(this.idle);
    this.readBytes = 0;
    this.keep([]);
  }
}

const sizeOf = (chunks: readonly CachedChunk[]): number => chunks.reduce((sum, { size }) => sum + size, 0);
