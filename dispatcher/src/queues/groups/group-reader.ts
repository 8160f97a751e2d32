import type { CachedChunk } from '../storage/chunk-cache.js';
import { ChunkLoader } from './chunk-loader.js';
import type { Group } from './group.js';

/** Finds the messages of a group: in memory, or in the store for a group that is behind. */
export class GroupReader {
  /** Chunks that were read from the store because the queue does not keep them in memory. */
  private fetched: readonly CachedChunk[] = [];
  /** Where the next unread message begins, as long as its chunk is in memory. */
  private cursor: { chunk: CachedChunk; sequence: number; at: number } | undefined = undefined;
  private readonly loader: ChunkLoader;

  constructor(
    private readonly group: Group,
    /** Called when what was missing is there, or is known to be lost. */
    resume: () => void,
  ) {
    this.loader = new ChunkLoader(group.queue, resume);
  }

  /** The chunk with a message if it is in memory. Otherwise it is read, and `resume` is called when it is there. */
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

  /** The next unread message is `sequence`, which begins at `at` if the chunk has it. */
  advance(chunk: CachedChunk, sequence: number, at: number): void {
    this.group.advanceTo(sequence);
    if (sequence <= chunk.last) this.cursor = { chunk, sequence, at };
    else this.release(chunk);
  }

  /** Forgets a chunk that was read to its end, so that a group at the end of its queue keeps none in memory. */
  private release({ last }: CachedChunk): void {
    this.cursor = undefined;
    const newest = this.fetched[this.fetched.length - 1];
    if (newest !== undefined && newest.last <= last) this.fetched = [];
  }

  /** Forgets what was read from the store, as nobody wants it for now. */
  rest(): void {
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
        queue.log.error({ group: group.name, sequence, error: String(error) }, 'a queue cannot be read');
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
