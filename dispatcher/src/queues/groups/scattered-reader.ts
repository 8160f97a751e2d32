import { Timer } from '@trunkline/proto/internal';
import type { CacheHolder } from '../../memory/read-cache.js';
import { CachedChunk } from '../storage/cached-chunk.js';
import { MAX_READ_RANGES } from '../storage/chunk-source.js';
import { READER_IDLE } from '../storage/read-window.js';
import { ORDERED_CHUNK_BYTES } from '../storage/store.js';
import type { Group } from './group.js';
import { State } from './message-page.js';

/** Number of upcoming messages that a reader names for one read. */
export const MAX_UPCOMING = 1024;
/** Maximum number of messages that the keys of an ordered queue share for prefetching. */
const MAX_PREFETCHED = 4096;
/** Heap size of the objects for one message, in bytes. */
const MESSAGE_OVERHEAD = 256;

/**
 * Reads messages that a group has passed, such as retries and dead letters. One request reads the chunks of several, and
 * only those messages are kept.
 */
export class ScatteredReader implements CacheHolder {
  /** The messages that have not been asked for yet, the oldest read first. */
  private readonly unused = new Map<number, CachedChunk>();
  private unusedBytes = 0;
  /** These stay while there is room, because a message can return at once. */
  private readonly used = new Map<number, CachedChunk>();
  private bytes = 0;
  /** The size of the latest read. Reads start with one chunk and then grow, because a slow reader would not use more. */
  private readBytes = 0;
  private readonly idle = new Timer({ onTimer: () => this.evict() });

  constructor(private readonly group: Group) {}

  /** The number of messages of the queue's average size that are worth reading in advance. */
  get capacity(): number {
    const { chunks, bytes, depth } = this.group.queue;
    return Math.min(MAX_PREFETCHED, Math.ceil(chunks.readAhead / (bytes / Math.max(1, depth) + MESSAGE_OVERHEAD)));
  }

  /** Whether a message needs no read. */
  has(sequence: number): boolean {
    const { cache } = this.group.queue.chunks;
    return this.unused.has(sequence) || this.used.has(sequence) || cache.find(sequence) !== undefined;
  }

  /** Returns a message as a chunk of its own, if it has been read. */
  find(sequence: number): CachedChunk | undefined {
    const message = this.unused.get(sequence) ?? this.used.get(sequence);
    if (message === undefined) return undefined;
    if (this.unused.delete(sequence)) {
      this.unusedBytes -= costOf(message);
      this.used.set(sequence, message);
    }
    this.group.queue.timers.start(this.idle, READER_IDLE);
    return message;
  }

  /**
   * Reads a message and as many of the upcoming ones as fit. Pass the result to `keep`.
   * @param upcoming In the order in which they will be needed.
   * @throws TrunklineError STORE_DAMAGED or STORE_FAILED if the first message cannot be read.
   */
  async read(sequence: number, upcoming: readonly number[]): Promise<ScatteredRead> {
    const { chunks: source } = this.group.queue;
    const wanted = [...new Set([sequence, ...upcoming.filter((each) => !this.has(each))])];
    // Keys use their messages side by side, so about half of those are always unused.
    const limit = this.group.keyOrder === undefined ? source.readAhead : 1.5 * source.readAhead;
    const room = Math.max(source.readAhead / 8, limit - this.unusedBytes);
    const maxBytes = Math.ceil(Math.min(room, 2 * this.readBytes));
    const chunks = await source.read(sequence, maxBytes, rangesOf(wanted));
    this.readBytes = Math.max(maxBytes, chunks[0]?.size ?? 0);
    return { wanted, chunks };
  }

  keep({ wanted, chunks }: ScatteredRead): void {
    const { queue } = this.group;
    const sorted = Float64Array.from(wanted).sort();
    const messages: CachedChunk[] = [];
    let index = 0;
    let spare = 1.5 * queue.chunks.readAhead - this.unusedBytes;
    for (const chunk of [...chunks].sort((one, other) => one.first - other.first)) {
      const kept: number[] = [];
      for (; index < sorted.length && sorted[index]! <= chunk.last; index++)
        if (sorted[index]! >= chunk.first) kept.push(sorted[index]!);
      const isSmall = chunk.size <= ORDERED_CHUNK_BYTES && this.group.keyOrder !== undefined;
      if (isSmall && kept.length > 1 && spare > chunk.size) this.addHeld(kept, chunk.last);
      const size = kept.reduce((sum, sequence) => sum + chunk.sizeOf(sequence, sequence), 0);
      const isShared = chunk.first === chunk.last || (isSmall && 2 * size >= chunk.size);
      for (const sequence of kept) messages.push(messageOf(chunk, sequence, isShared));
      spare -= size + kept.length * MESSAGE_OVERHEAD;
      if (size < chunk.size) queue.compactor.wasted(chunk, chunk.size - size);
    }
    const added = messages.reduce((sum, message) => sum + costOf(message), 0);
    this.shrinkTo(2 * queue.chunks.readAhead - added);
    for (const message of messages) this.unused.set(message.first, message);
    this.unusedBytes += added;
    this.resize(this.bytes + added);
    queue.timers.start(this.idle, READER_IDLE);
  }

  /** Adds the held messages that follow in a chunk. They mostly continue the same key, which would read the chunk again. */
  private addHeld(kept: number[], last: number): void {
    const { states } = this.group;
    for (let next = kept.at(-1)! + 1; next <= last && states.stateOf(next) === State.HELD && !this.has(next); next++)
      kept.push(next);
  }

  /** Drops the finished messages, and then the oldest ones. */
  private shrinkTo(maxBytes: number): void {
    for (const messages of [this.used, this.unused]) {
      for (const [sequence, message] of messages) {
        if (this.bytes <= maxBytes && !this.group.isDone(sequence)) break;
        messages.delete(sequence);
        this.bytes -= costOf(message);
        if (messages === this.unused) this.unusedBytes -= costOf(message);
      }
    }
  }

  private resize(bytes: number): void {
    const { cache } = this.group.queue.host.memory;
    this.bytes = bytes;
    cache.resize(cache.readers, this, bytes);
  }

  evict(): void {
    this.group.queue.timers.stop(this.idle);
    this.unused.clear();
    this.used.clear();
    this.unusedBytes = 0;
    this.readBytes = 0;
    this.resize(0);
  }
}

interface ScatteredRead {
  readonly wanted: readonly number[];
  /** The first is that of the first wanted message, or the next chunk if the store lacks that message. */
  readonly chunks: readonly CachedChunk[];
}

const costOf = ({ size }: CachedChunk): number => size + MESSAGE_OVERHEAD;

/** @param isShared Whether the message may keep the whole chunk in memory, instead of being copied. */
function messageOf(chunk: CachedChunk, sequence: number, isShared: boolean): CachedChunk {
  const at = chunk.offsetOf(sequence);
  const bytes = chunk.bytes.subarray(at, at + chunk.sizeOf(sequence, sequence));
  return new CachedChunk(sequence, sequence, isShared ? bytes : new Uint8Array(bytes));
}

function rangesOf(sequences: readonly number[]): { first: number; last: number }[] {
  const ranges: { first: number; last: number }[] = [];
  for (const sequence of sequences) {
    const previous = ranges.at(-1);
    if (previous?.last === sequence - 1) previous.last = sequence;
    else if (ranges.length < MAX_READ_RANGES) ranges.push({ first: sequence, last: sequence });
    else break;
  }
  return ranges;
}
