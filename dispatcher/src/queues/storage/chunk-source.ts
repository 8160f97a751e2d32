import { TrunklineError } from '@trunkline/proto';
import { MIB } from '../../options/units.js';
import { LazySet } from '../lazy-collections.js';
import type { Queue } from '../queue.js';
import type { Range } from '../ranges.js';
import { CachedChunk, isValidChunk } from './cached-chunk.js';
import { NotedSizes } from './noted-sizes.js';
import type { ReadWindow } from './read-window.js';
import { CachedTail, QueueContents, type ResidentChunks } from './resident-chunks.js';
import { storedAt } from './stored-message.js';

/** Maximum number of bytes read from the store at once for a lagging consumer group. */
const READ_BYTES = MIB;
/** Maximum number of ranges in one read of scattered messages. */
export const MAX_READ_RANGES = 256;

/**
 * Reads a queue's messages from memory, or from the store on a cache miss. A reader that moves in sequence uses a
 * `ReadWindow`, and one that needs scattered messages names their ranges.
 */
export class ChunkSource {
  readonly cache: ResidentChunks;
  notedSizes: NotedSizes | undefined = undefined;
  /** The windows that hold chunks. Undefined once the queue has stopped. */
  private windows: LazySet<ReadWindow> | undefined = new LazySet();

  constructor(private readonly queue: Queue) {
    const { memory } = queue.host;
    this.cache = queue.durable ? new CachedTail(memory.cache) : new QueueContents(memory);
  }

  /**
   * Returns the chunk that holds a message if it is in memory. A chunk that several queues share is copied on every
   * call.
   */
  find(sequence: number): CachedChunk | undefined {
    const resident = this.cache.find(sequence);
    if (resident !== undefined || !this.queue.durable) return resident?.open(this.queue.host);
    for (const window of this.windows ?? []) {
      const chunk = window.find(sequence);
      if (chunk !== undefined) return chunk;
    }
    return undefined;
  }

  /** Records whether a window holds chunks. Returns false if it must not, because the queue has stopped. */
  track(window: ReadWindow, holdsChunks: boolean): boolean {
    if (holdsChunks) this.windows?.add(window);
    else if (this.windows?.delete(window) && this.windows.size === 0) this.windows.clear();
    return this.windows !== undefined;
  }

  /** Notes the size of a message that is delivered out of order. */
  noteSize(sequence: number, size: number): void {
    if (this.windows === undefined) return;
    this.notedSizes ??= new NotedSizes(this.queue.host);
    this.notedSizes.add(sequence, size);
  }

  stop(): void {
    this.notedSizes?.evict();
    for (const window of this.windows ?? []) window.evict();
    this.windows = undefined;
  }

  /** Reads less ahead when many groups are lagging, so that they do not evict each other's chunks. */
  get readAhead(): number {
    return Math.ceil(Math.min(READ_BYTES, this.queue.host.memory.cache.readerShare));
  }

  /**
   * Reads chunks from the store, starting with the chunk that contains `sequence`.
   * @param only See `Store.read`.
   * @throws TrunklineError STORE_DAMAGED or STORE_FAILED if the chunks cannot be read.
   */
  async read(sequence: number, maxBytes = this.readAhead, only?: readonly Range[]): Promise<CachedChunk[]> {
    if (!this.queue.durable || this.queue.host.store === undefined) return [];
    const chunks = await this.queue.host.store.read(this.queue.id, sequence, maxBytes, only);
    const valid: CachedChunk[] = [];
    for (const chunk of chunks) {
      if (!isValidChunk(chunk)) {
        if (valid.length > 0) break;
        const { first, last } = chunk;
        const error = new TrunklineError('STORE_DAMAGED', `messages ${first} to ${last} of a queue cannot be read`);
        throw Object.assign(error, { damage: { first, last } });
      }
      valid.push(new CachedChunk(chunk.first, chunk.last, chunk.bytes));
    }
    this.queue.chunkSizes.measured(valid, this.queue.floor, this.queue.removed);
    return valid;
  }

  /** Returns the chunk that contains a message, from the cache or the store. Undefined if the message was deleted. */
  async load(sequence: number): Promise<CachedChunk | undefined> {
    const cached = this.find(sequence);
    if (cached !== undefined) return cached;
    if (sequence <= this.queue.floor || sequence > this.queue.last) return undefined;
    const [chunk] = await this.read(sequence, 1);
    return chunk !== undefined && chunk.first <= sequence && chunk.last >= sequence ? chunk : undefined;
  }

  /**
   * Returns the oldest readable chunk with a message at or after `from`, skipping damaged chunks.
   * @throws TrunklineError STORE_FAILED if the store cannot be read.
   */
  async loadOldest(from = 0, window?: ReadWindow): Promise<CachedChunk | undefined> {
    const { queue } = this;
    for (let next = queue.firstFrom(Math.max(from, queue.floor + 1)); next <= queue.last;) {
      try {
        if (window !== undefined) return await window.next(next);
        return this.find(next) ?? (await this.read(next, 1))[0];
      } catch (error) {
        const damage = damageOf(error);
        if (damage === undefined || damage.last < next) throw error;
        next = queue.firstFrom(damage.last + 1);
      }
    }
    return undefined;
  }

  /** Returns the time at which the oldest readable message was stored, or undefined if there is no such message. */
  async oldest(): Promise<number | undefined> {
    const chunk = await this.loadOldest();
    if (chunk === undefined) return undefined;
    const first = this.queue.firstFrom(Math.max(this.queue.floor + 1, chunk.first));
    return first > chunk.last ? undefined : storedAt(chunk.bytes, chunk.offsetOf(first));
  }
}

/** Returns the range of messages that a read error has made unreadable, or undefined if a retry may succeed. */
export function damageOf(error: unknown): { first: number; last: number } | undefined {
  if (!(error instanceof TrunklineError) || error.code !== 'STORE_DAMAGED') return undefined;
  return (error as TrunklineError & { damage?: { first: number; last: number } }).damage;
}
