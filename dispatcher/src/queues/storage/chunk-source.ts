import { TrunklineError } from '@trunkline/proto';
import { MIB } from '../options.js';
import type { Queue } from '../queue.js';
import { CachedChunk, ChunkCache, isSound } from './chunk-cache.js';
import { storedAt } from './stored-message.js';

/** So many bytes of a disk queue's newest messages stay in memory, for readers near its end. */
const CACHE_BYTES = 8 * MIB;
/** So many bytes are read from the store at once for a reader that is behind. */
const READ_BYTES = MIB;

/** Finds the messages of a queue: in memory for readers near its end, in the store for readers that are behind. */
export class ChunkSource {
  readonly cache: ChunkCache;

  constructor(private readonly queue: Queue) {
    this.cache = new ChunkCache(queue.durable ? CACHE_BYTES : Number.POSITIVE_INFINITY);
  }

  find(sequence: number): CachedChunk | undefined {
    return this.cache.find(sequence);
  }

  /**
   * Reads chunks from the store, beginning with the one that has `sequence`. @throws TrunklineError STORE_DAMAGED,
   * STORE_FAILED
   */
  async read(sequence: number, maxBytes = READ_BYTES): Promise<CachedChunk[]> {
    if (!this.queue.durable || this.queue.host.store === undefined) return [];
    const chunks = await this.queue.host.store.read(this.queue.id, sequence, maxBytes);
    const sound: CachedChunk[] = [];
    for (const chunk of chunks) {
      if (!isSound(chunk)) {
        if (sound.length > 0) break;
        const { first, last } = chunk;
        const error = new TrunklineError('STORE_DAMAGED', `messages ${first} to ${last} of a queue cannot be read`);
        throw Object.assign(error, { damage: { first, last } });
      }
      sound.push(new CachedChunk(chunk.first, chunk.last, chunk.bytes));
    }
    return sound;
  }

  /** The chunk with a message, from memory or from the store; undefined if the message is deleted. */
  async load(sequence: number): Promise<CachedChunk | undefined> {
    const cached = this.find(sequence);
    if (cached !== undefined) return cached;
    if (sequence <= this.queue.floor || sequence > this.queue.last) return undefined;
    const [chunk] = await this.read(sequence, 1);
    return chunk !== undefined && chunk.first <= sequence && chunk.last >= sequence ? chunk : undefined;
  }

  /** The oldest chunk that can be read: damaged ones before it are passed over. @throws TrunklineError STORE_FAILED */
  async loadOldest(): Promise<CachedChunk | undefined> {
    const { queue } = this;
    for (let next = queue.firstFrom(queue.floor + 1); next <= queue.last; ) {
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

  /** When the oldest message that can be read was stored, in the queues' time; undefined when there is none. */
  async oldest(): Promise<number | undefined> {
    const chunk = await this.loadOldest();
    if (chunk === undefined) return undefined;
    const first = this.queue.firstFrom(Math.max(this.queue.floor + 1, chunk.first));
    return first > chunk.last ? undefined : storedAt(chunk.bytes, chunk.offsetOf(first));
  }
}

/** The range of messages that is lost with a read error; undefined if another attempt may succeed. */
export function damageOf(error: unknown): { first: number; last: number } | undefined {
  if (!(error instanceof TrunklineError) || error.code !== 'STORE_DAMAGED') return undefined;
  return (error as TrunklineError & { damage?: { first: number; last: number } }).damage;
}
