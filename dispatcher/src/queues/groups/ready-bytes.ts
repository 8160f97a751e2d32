import { readU32 } from '@trunkline/proto';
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

  constructor(private readonly group: Group) {
    this.known = group.position;
  }

  /** Total size of the ready messages, in bytes. */
  get total(): number {
    const { group } = this;
    this.update();
    let bytes = 0;
    for (const sequence of group.states.ready()) bytes += this.sizeOf(sequence);
    const from = pageOf(group.next);
    for (let page = from + 1; page <= pageOf(group.queue.last); page++) bytes += this.pages.get(page)?.sum ?? 0;
    const end = Math.min(group.queue.last, (from + 1) * PAGE_MESSAGES - 1);
    for (let sequence = group.next; sequence <= end; sequence++) bytes += this.sizeOf(sequence);
    return bytes;
  }

  /** Returns how many of the oldest ready messages must be dropped to get down to `max` bytes. */
  excess(max: number): number {
    const { group } = this;
    let over = this.total - max;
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

  /** Records the sizes of the messages stored since the last call. */
  private update(): void {
    const { queue, position, rules } = this.group;
    this.known = Math.max(this.known, position);
    while (this.known < queue.last) {
      const next = this.known + 1;
      const chunk = queue.chunks.find(next);
      if (chunk === undefined) {
        // The message was stored before a restart and is not cached, so estimate its size as the queue's average.
        this.add(next, Math.ceil(queue.bytes / Math.max(1, queue.depth)));
        continue;
      }
      for (let at = chunk.offsetOf(next); at < chunk.bytes.length; at += readU32(chunk.bytes, at)) {
        this.add(this.known + 1, rules.sizeOf?.(chunk.bytes, at) ?? readU32(chunk.bytes, at));
      }
    }
    for (const page of this.pages.keys()) {
      if (page >= pageOf(position + 1)) break;
      this.pages.delete(page);
    }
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
