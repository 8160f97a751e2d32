import { Timer } from '@trunkline/proto/internal';
import type { CacheHolder } from '../../memory/read-cache.js';
import { CachedChunk } from '../storage/cached-chunk.js';
import { MAX_READ_RANGES } from '../storage/chunk-source.js';
import { READER_IDLE } from '../storage/read-window.js';
import type { Group } from './group.js';

/** Number of upcoming messages that a reader names for one read. */
export const MAX_UPCOMING = 1024;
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
    const isMissing = (each: number) => !this.unused.has(each) && !this.used.has(each) && !source.cache.find(each);
    const wanted = [sequence, ...upcoming.filter((each) => each !== sequence && isMissing(each))];
    const room = Math.max(source.readAhead / 8, source.readAhead - this.unusedBytes);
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
    for (const chunk of [...chunks].sort((one, other) => one.first - other.first)) {
      let unwanted = chunk.size;
      for (; index < sorted.length && sorted[index]! <= chunk.last; index++) {
        if (sorted[index]! < chunk.first) continue;
        const message = copyOf(chunk, sorted[index]!);
        messages.push(message);
        unwanted -= message.size;
      }
      if (unwanted > 0) queue.compactor.wasted(chunk, unwanted);
    }
    const added = messages.reduce((sum, message) => sum + costOf(message), 0);
    this.shrinkTo(2 * queue.chunks.readAhead - added);
    for (const message of messages) this.unused.set(message.first, message);
    this.unusedBytes += added;
    this.resize(this.bytes + added);
    queue.timers.start(this.idle, READER_IDLE);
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

function copyOf(chunk: CachedChunk, sequence: number): CachedChunk {
  if (chunk.first === chunk.last) return chunk;
  const at = chunk.offsetOf(sequence);
  const bytes = chunk.bytes.subarray(at, at + chunk.sizeOf(sequence, sequence));
  return new CachedChunk(sequence, sequence, new Uint8Array(bytes));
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
