import { OFFSET, readU32, readU53, Type } from '@trunkline/proto';
import type { Allocator, Slab, Slabs } from '../../core/slabs.js';
import type { CreditHold } from './credit-hold.js';
import type { Missed, Recipient } from './recipient.js';

export const NOTHING = new Uint8Array(0);
/** Memory that even a small received batch may occupy, bytes: ZeroMQ's library receives into blocks of 8 KiB. */
const RECEIVE_BLOCK = 16 * 1024;

/** A run of responses that waits for credit in an outbox, or a control message that waits behind them (`count` 0). */
export class OutboxEntry {
  /** Whether the entry was sent, dropped, or replaced by a newer one of its key. */
  discarded = false;
  /** The neighbours among the entries of the same member. */
  older: OutboxEntry | undefined = undefined;
  newer: OutboxEntry | undefined = undefined;
  /** The slab that contains its bytes. */
  private slab: Slab | undefined = undefined;

  constructor(
    readonly member: Recipient,
    public buffer: Uint8Array,
    public start: number,
    public end: number,
    readonly count: number,
    /** Withholds the provider's credit until the entry is sent (overflow `block`). */
    readonly hold: CreditHold | undefined,
    /** Set if only the newest response of its key waits (overflow `latest`). */
    readonly key: string | undefined,
  ) {
    this.older = member.newestEntry;
    if (this.older !== undefined) this.older.newer = this;
    member.newestEntry = this;
  }

  get bytes(): number {
    return this.end - this.start;
  }

  get isInSlab(): boolean {
    return this.slab !== undefined;
  }

  /** The entry's bytes were copied to `buffer`, at an offset that is higher by `by`. */
  moveTo(buffer: Uint8Array, by: number, slab: Slab | undefined): void {
    this.buffer = buffer;
    this.start += by;
    this.end += by;
    slab?.enter();
    this.slab?.leave();
    this.slab = slab;
  }

  /** Frees the entry's memory and unlinks it from its member. */
  discard(): void {
    const { older, newer, member } = this;
    this.discarded = true;
    this.buffer = NOTHING;
    this.slab?.leave();
    this.slab = undefined;
    if (older !== undefined) older.newer = newer;
    if (newer !== undefined) newer.older = older;
    else member.newestEntry = older;
    this.older = undefined;
    this.newer = undefined;
  }

  /** The newest entry takes a place before another one of the same member. */
  protected moveBefore(entry: OutboxEntry): void {
    const { older } = entry;
    this.older!.newer = undefined;
    this.member.newestEntry = this.older;
    this.older = older;
    this.newer = entry;
    if (older !== undefined) older.newer = this;
    entry.older = this;
  }

  /** Whether it accepts a request. */
  get isAnswer(): boolean {
    return this.count === 0 && this.buffer[this.start + OFFSET.type] === Type.ACCEPTED;
  }
}

/**
 * Stands where responses were dropped. The subscriber is notified of them in their place: what waits before it was not lost, and who is
 * accepted behind it is not concerned.
 */
export class GapEntry extends OutboxEntry {
  constructor(
    member: Recipient,
    readonly missed: Missed = { count: 0, first: Number.POSITIVE_INFINITY, last: 0 },
  ) {
    super(member, NOTHING, 0, 0, 0, undefined, undefined);
  }

  /** The gap of a response that waits and is about to be dropped. */
  static before(entry: OutboxEntry): GapEntry {
    const gap = new GapEntry(entry.member);
    gap.moveBefore(entry);
    return gap;
  }

  /** Adds a run of `count` responses. */
  add(buffer: Uint8Array, start: number, end: number, count: number): void {
    const { missed } = this;
    const first = readU53(buffer, start + OFFSET.sequence);
    const last = this.member.consecutive ? first + count - 1 : lastSequence(buffer, start, end);
    missed.count += count;
    missed.first = Math.min(missed.first, first);
    missed.last = Math.max(missed.last, last);
  }
}

function lastSequence(buffer: Uint8Array, start: number, end: number): number {
  let last = start;
  for (let at = start; at < end; at += readU32(buffer, at)) last = at;
  return readU53(buffer, last + OFFSET.sequence);
}

/**
 * Copies entries out of buffers that are more than twice as large as what waits in them. Entries refer to received
 * batches or to copies for many lanes, and would keep all of such a buffer in memory. Neighbours that share a buffer share
 * a new one afterwards.
 * @param slabs given while the subscriber is stalled: entries that will be dropped are copied there
 */
export function compactEntries(entries: readonly OutboxEntry[], from: number, memory: Allocator, slabs?: Slabs): void {
  for (let first = from; first < entries.length; ) {
    const { buffer, member, count } = entries[first]!;
    const { overflow } = member;
    let next = first + 1;
    let bytes = entries[first]!.bytes;
    // with overflow `latest` a single entry may wait for a long time, so each gets a buffer of its own
    if (overflow !== 'latest') {
      for (; next < entries.length; next++) {
        const entry = entries[next]!;
        if (entry.buffer !== buffer || entry.member.overflow !== overflow) break;
        bytes += entry.bytes;
      }
    }
    const isOwn = count === 0 || buffer === NOTHING;
    if (!isOwn && slabs !== undefined && overflow === 'dropOldest' && !entries[first]!.isInSlab) {
      const slab = slabs.take(bytes);
      copyOut(entries, first, next, slab.bytes, slab);
    } else if (!isOwn && bytes * 2 < Math.max(buffer.buffer.byteLength, RECEIVE_BLOCK)) {
      copyOut(entries, first, next, memory.allocate(bytes));
    }
    first = next;
  }
}

/** Copies the bytes of entries from one buffer to another. Neighbours are copied together. */
function copyOut(entries: readonly OutboxEntry[], first: number, next: number, target: Uint8Array, slab?: Slab): void {
  const { buffer } = entries[first]!;
  let at = slab?.used ?? 0;
  for (let index = first; index < next; ) {
    const { start } = entries[index]!;
    let end = start;
    for (; index < next && entries[index]!.start === end; index++) {
      const entry = entries[index]!;
      ({ end } = entry);
      entry.moveTo(target, at - start, slab);
    }
    target.set(buffer.subarray(start, end), at);
    at += end - start;
  }
  if (slab !== undefined) slab.used = at;
}
