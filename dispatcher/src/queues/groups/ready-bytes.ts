import { readU32 } from '@trunkline/proto/internal';
import type { CachedChunk } from '../storage/cached-chunk.js';
import { ChunkLoader } from './chunk-loader.js';
import type { Group } from './group.js';
import { PAGE_MESSAGES, pageOf } from './message-page.js';

/** The sizes of a block of consecutive messages, and their sum. */
class SizePage {
  readonly sizes = new Uint32Array(PAGE_MESSAGES);
  sum = 0;
}

/**
 * Tracks the total size of a group's ready messages. Costs 4 bytes per message, so only groups with a byte limit use
 * it.
 */
export class ReadyBytes {
  private readonly pages = new Map<number, SizePage>();
  /** Sequence number up to which message sizes have been recorded. */
  private known: number;
  private readonly loader: ChunkLoader;

  constructor(private readonly group: Group) {
    this.known = group.position;
    this.loader = new ChunkLoader(group.queue, () => group.pump());
  }

  /** Size of the ready messages, in bytes, without those that are still being read from the store. */
  get measured(): number {
    const { states, next, queue } = this.group;
    this.update();
    let bytes = 0;
    for (const sequence of states.ready()) bytes += this.sizeOf(sequence);
    for (const { first, last } of queue.removed.holes(next, queue.last)) bytes += this.sizeOfRange(first, last);
    return bytes;
  }

  /** Size of the ready messages, in bytes. An upper bound while some are being read from the store. */
  get total(): number {
    const { measured, group } = this;
    return this.known < group.queue.last ? Math.max(measured, group.queue.bytes) : measured;
  }

  /** Returns how many of the oldest ready messages must be dropped to get down to `max` bytes. */
  excess(max: number): number {
    const { group } = this;
    let over = this.measured - max;
    let count = 0;
    for (const sequence of group.states.ready()) {
      if (over <= 0) return count;
      over -= this.sizeOf(sequence);
      count++;
    }
    for (const { first, last } of group.queue.removed.holes(group.next, group.queue.last)) {
      for (let sequence = first; sequence <= last; sequence++) {
        if (over <= 0) return count;
        over -= this.sizeOf(sequence);
        count++;
      }
    }
    return count;
  }

  private sizeOf(sequence: number): number {
    return this.pages.get(pageOf(sequence))?.sizes[sequence % PAGE_MESSAGES] ?? 0;
  }

  private sizeOfRange(first: number, last: number): number {
    let bytes = 0;
    for (let next = first; next <= last;) {
      const end = (pageOf(next) + 1) * PAGE_MESSAGES - 1;
      if (next % PAGE_MESSAGES === 0 && Math.min(end, this.known) <= last) {
        bytes += this.pages.get(pageOf(next))?.sum ?? 0;
        next = end + 1;
      } else bytes += this.sizeOf(next++);
    }
    return bytes;
  }

  /** Records the sizes of the messages stored since the last call. */
  private update(): void {
    const { queue, position } = this.group;
    this.known = Math.max(this.known, position);
    while (this.known < queue.last) {
      this.known = queue.firstFrom(this.known + 1) - 1;
      const chunk = queue.chunks.find(this.known + 1);
      if (chunk === undefined) break;
      this.record(chunk);
    }
    if (this.known < queue.last) this.load(this.known + 1);
    for (const page of this.pages.keys()) {
      if (page >= pageOf(position + 1)) break;
      this.pages.delete(page);
    }
  }

  /** Reads messages that were stored before a restart. An estimate of their size could make the queue drop too many. */
  private load(sequence: number): void {
    const { loader, group } = this;
    if (loader.loading || loader.retrying || loader.closed) return;
    const { last } = group.queue;
    loader.load(() => group.queue.chunks.read(sequence), {
      loaded: (chunks) => {
        for (const chunk of chunks) this.record(chunk);
        if (chunks.length === 0) this.known = Math.max(this.known, last);
      },
      failed: (damage) => {
        if (damage === undefined || damage.last < sequence) return false;
        this.known = Math.max(this.known, damage.last);
        return true;
      },
    });
  }

  private record(chunk: CachedChunk): void {
    const { bytes, first, last } = chunk;
    const { rules, queue } = this.group;
    let sequence = Math.max(first, this.known + 1);
    if (sequence > last) return;
    // A read may return a chunk whose commit the queue has not seen complete.
    for (let at = chunk.offsetOf(sequence); sequence <= Math.min(last, queue.last); at += readU32(bytes, at)) {
      this.add(sequence++, rules.sizeOf?.(bytes, at) ?? readU32(bytes, at));
    }
  }

  close(): void {
    this.loader.close();
  }

  private add(sequence: number, size: number): void {
    const index = pageOf(sequence);
    let page = this.pages.get(index);
    if (page === undefined) {
      page = new SizePage();
      this.pages.set(index, page);
    }
    page.sizes[sequence % PAGE_MESSAGES] = size;
    page.sum += size;
    this.known = sequence;
  }
}
