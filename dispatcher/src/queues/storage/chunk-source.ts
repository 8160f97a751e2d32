import { TrunklineError } from '@trunkline/proto';
import { MIB } from '../../options/units.js';
import type { Queue } from '../queue.js';
import { CachedChunk, isValidChunk } from './cached-chunk.js';
import { CachedTail, QueueContents, type ResidentChunks } from './resident-chunks.js';
import { storedAt } from './stored-message.js';

/** Maximum number of bytes read from the store at once for a lagging consumer group. */
const READ_BYTES = MIB;

/** Reads a queue's messages from the cache of recent chunks, or from the store on a cache miss. */
export class ChunkSource {
  readonly cache: ResidentChunks;

  constructor(private readonly queue: Queue) {
    const { memory } = queue.host;
    this.cache = queue.durable ? new CachedTail(memory.cache) : new QueueContents(memory);
  }

  /**
   * Returns the chunk that holds a message if it is in memory. A chunk that several queues share is copied on every
   * call.
   */
  find(sequence: number): CachedChunk | undefined {
    return this.cache.find(sequence)?.open(this.queue.host);
  }

  /** Reads less ahead when many groups are lagging, so that they do not evict each other's chunks. */
  private get readAhead(): number {
    return Math.ceil(Math.min(READ_BYTES, this.queue.host.memory.cache.readerShare));
  }

  /**
   * Reads chunks from the store, starting with the chunk that contains `sequence`.
   * @throws TrunklineError STORE_DAMAGED or STORE_FAILED if the chunks cannot be read.
   */
  async read(sequence: number, maxBytes = this.readAhead): Promise<CachedChunk[]> {
    if (!this.queue.durable || this.queue.host.store === undefined) return [];
    const chunks = await this.queue.host.store.read(this.queue.id, sequence, maxBytes);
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
  async loadOldest(from = 0): Promise<CachedChunk | undefined> {
    const { queue } = this;
    for (let next = queue.firstFrom(Math.max(from, queue.floor + 1)); next <= queue.last; ) {
      const cached = this.find(next);
      if (cached !== undefined) return cached;
      try {
        return (await this.read(next, 1))[0];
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
