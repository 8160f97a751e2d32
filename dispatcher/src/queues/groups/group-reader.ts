import type { CachedChunk } from '../storage/chunk-cache.js';
import { ChunkLoader } from './chunk-loader.js';
import type { Group } from './group.js';

/** Reads a consumer group's messages from the queue's cache, or from the store if the group is lagging. */
export class GroupReader {
  /** Chunks of messages that were read from the store for this consumer group after a cache miss. */
  private fetched: readonly CachedChunk[] = [];
  /** Location of the next unread message, while that message is in memory. */
  private cursor: { chunk: CachedChunk; sequence: number; at: number } | undefined = undefined;
  private readonly loader: ChunkLoader;

  constructor(
    private readonly group: Group,
    /** Called when a chunk of messages has been loaded from the store or found to be damaged. */
    resume: () => void,
  ) {
    this.loader = new ChunkLoader(group.queue, resume);
  }

  /**
   * Returns the in-memory chunk that holds a message. On a cache miss, starts loading the chunk from the store and
   * returns undefined.
   */
  chunkAt(sequence: number): CachedChunk | undefined {
    const { cursor } = this;
    if (cursor !== undefined && cursor.chunk.first <= sequence && cursor.chunk.last >= sequence) return cursor.chunk;
    const cached = this.group.queue.chunks.find(sequence);
    if (cached !== undefined) {
      this.fetched = [];
      return cached;
    }
    const fetched = this.fetched.find(({ first, last }) => first <= sequence && last >= sequence);
    if (fetched === undefined) this.fetch(sequence);
    return fetched;
  }

  offsetOf(chunk: CachedChunk, sequence: number): number {
    const { cursor } = this;
    if (cursor !== undefined && cursor.chunk === chunk && cursor.sequence === sequence) return cursor.at;
    return chunk.offsetOf(sequence);
  }

  /**
   * Moves the read position to the message with the given sequence number. `at` is the message's byte offset, if the
   * message is in `chunk`.
   */
  advance(chunk: CachedChunk, sequence: number, at: number): void {
    this.group.advanceTo(sequence);
    if (sequence <= chunk.last) this.cursor = { chunk, sequence, at };
    else this.release(chunk);
  }

  /**
   * Drops the reference to a fully read chunk, so that a consumer group that has caught up holds no messages in memory.
   */
  private release({ last }: CachedChunk): void {
    this.cursor = undefined;
    const newest = this.fetched[this.fetched.length - 1];
    if (newest !== undefined && newest.last <= last) this.fetched = [];
  }

  /** Frees the messages that were read ahead from the store. Called while the consumer group is idle. */
  releaseFetched(): void {
    if (this.fetched.length === 0) return;
    this.fetched = [];
    this.cursor = undefined;
  }

  private fetch(sequence: number): void {
    const { group, loader } = this;
    const { queue } = group;
    if (loader.loading) return;
    loader.load(queue.chunks.read(sequence), {
      loaded: (chunks) => {
        this.fetched = chunks;
        const first = chunks[0]?.first ?? queue.last + 1;
        if (first > sequence && sequence > queue.floor) group.skipTo(sequence, first - 1, 'damaged');
      },
      failed: (damage, error) => {
        queue.log.error({ group: group.name, sequence, error: String(error) }, 'failed to read a queue from the store');
        if (damage === undefined || damage.last < sequence) return false;
        group.skipTo(Math.max(sequence, damage.first), damage.last, 'damaged');
        return true;
      },
    });
  }

  close(): void {
    this.loader.close();
  }
}
