import { Flag, OFFSET, readU32, readU53, Type } from '@trunkline/proto/internal';
import type { LineTable } from '../../core/lines.js';
import type { Allocator, Slab, Slabs } from '../../core/slabs.js';
import type { CreditHold } from './credit-hold.js';
import type { Missed, Recipient } from './recipient.js';

export const NOTHING = new Uint8Array(0);
/** Memory that even a small received batch may pin, in bytes. The ZeroMQ library receives into 8 KiB blocks. */
const RECEIVE_BLOCK = 16 * 1024;

/**
 * An entry in a session's send buffer. Holds either consecutive responses that wait for flow-control credit, or one
 * control message (`count` 0) queued behind them.
 */
export class OutboxEntry {
  /** Whether the entry was sent, dropped, or replaced by a newer entry with the same key. */
  discarded = false;
  /** Whether the responses are a part of an answer, which the overflow policy must neither drop nor count. */
  isReserved = false;
  /** Whether the subscriber lacks the response's key until the entry is sent. */
  addsKey = false;
  /** Whether an event directly before the response has been replaced, which is reported when the response is sent. */
  followsLoss = false;
  /** Time since which the responses, or those that they have replaced, have been waiting, in ms. */
  since = 0;
  /** Number of responses that were skipped before these, which is reported when they are sent. */
  skipped = 0;
  /** Whether responses have been skipped between these, so that their sequence numbers are not consecutive. */
  isSparse = false;
  /** Whether the responses have remained after a skip, and are sent before the next one. */
  isInRound = false;
  /** Links in the list of entries for the same subscriber. */
  older: OutboxEntry | undefined = undefined;
  newer: OutboxEntry | undefined = undefined;
  /** The pooled buffer that holds the entry's bytes, if any. */
  private slab: Slab | undefined = undefined;

  constructor(
    readonly member: Recipient,
    public buffer: Uint8Array,
    public start: number,
    public end: number,
    public count: number,
    /** Withholds the provider's credit until the entry is sent. Used for the overflow policy `block`. */
    readonly hold: CreditHold | undefined,
    /** The message key used for conflation. Set only for the overflow policy `latest`. */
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

  /** Points the entry at a copy of its bytes in `buffer`, shifted by `by` bytes. */
  moveTo(buffer: Uint8Array, by: number, slab: Slab | undefined): void {
    this.buffer = buffer;
    this.start += by;
    this.end += by;
    slab?.enter();
    this.slab?.leave();
    this.slab = slab;
  }

  /** Replaces the responses with some of them and of the following entries. */
  refill(buffer: Uint8Array, count: number): void {
    this.moveTo(buffer, -this.start, undefined);
    this.end = buffer.length;
    this.count = count;
    this.isSparse = true;
  }

  /** Releases the entry's buffer and unlinks the entry from its subscriber's list. */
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

  /** Moves this entry, which must be the subscriber's newest, in front of another entry of the same subscriber. */
  protected moveBefore(entry: OutboxEntry): void {
    const { older } = entry;
    this.older!.newer = undefined;
    this.member.newestEntry = this.older;
    this.older = older;
    this.newer = entry;
    if (older !== undefined) older.newer = this;
    entry.older = this;
  }

  /** The subscriber's next entry that holds responses. */
  get nextResponse(): OutboxEntry | undefined {
    let next = this.newer;
    while (next?.count === 0) next = next.newer;
    return next;
  }

  get isTombstone(): boolean {
    return this.count > 0 && (this.buffer[this.start + OFFSET.flags]! & Flag.REMOVED) !== 0;
  }

  get isAccepted(): boolean {
    return this.count === 0 && this.buffer[this.start + OFFSET.type] === Type.ACCEPTED;
  }

  /** Whether the entry is an ACCEPTED, LOAD or FLUSHED message, which all speak for the responses before them. */
  get isBarrier(): boolean {
    const type = this.buffer[this.start + OFFSET.type];
    return this.count === 0 && (type === Type.ACCEPTED || type === Type.LOAD || type === Type.FLUSHED);
  }
}

/**
 * Placeholder for dropped responses in a session's send buffer. The client is told about the loss at this position, in
 * order with the other messages.
 */
export class GapEntry extends OutboxEntry {
  constructor(
    member: Recipient,
    readonly missed: Missed = { count: 0, first: Number.POSITIVE_INFINITY, last: 0 },
  ) {
    super(member, NOTHING, 0, 0, 0, undefined, undefined);
  }

  /** Creates a gap entry in front of an entry that is about to be dropped. */
  static before(entry: OutboxEntry): GapEntry {
    const gap = new GapEntry(entry.member);
    gap.moveBefore(entry);
    return gap;
  }

  /** Adds `count` consecutive dropped responses to the gap. */
  add(buffer: Uint8Array, start: number, end: number, count: number, isSparse = false): void {
    const { missed } = this;
    const first = readU53(buffer, start + OFFSET.sequence);
    const last = this.member.consecutive && !isSparse ? first + count - 1 : lastSequence(buffer, start, end);
    missed.count += count;
    missed.first = Math.min(missed.first, first);
    missed.last = Math.max(missed.last, last);
  }
}

/**
 * An END that waits in a send buffer. Its line ID stays reserved until then, because the ACCEPTED of another stream
 * with the same ID would overtake the waiting responses, and that request would receive them.
 */
export class EndEntry extends OutboxEntry {
  private readonly line: number;

  constructor(
    member: Recipient,
    message: Uint8Array,
    private readonly lines: Pick<LineTable<unknown>, 'pin' | 'unpin'>,
  ) {
    super(member, message, 0, message.length, 0, undefined, undefined);
    this.line = readU32(message, OFFSET.line);
    lines.pin(this.line);
  }

  override discard(): void {
    super.discard();
    this.lines.unpin(this.line);
  }
}

function lastSequence(buffer: Uint8Array, start: number, end: number): number {
  let last = start;
  for (let at = start; at < end; at += readU32(buffer, at)) last = at;
  return readU53(buffer, last + OFFSET.sequence);
}

/**
 * Copies entries that use less than half of their buffer, so that a small entry does not keep a whole received batch in
 * memory. Adjacent entries that share a buffer also share the copy.
 * @param slabs Buffer pool for droppable entries, passed while the subscriber is stalled.
 */
export function compactEntries(entries: readonly OutboxEntry[], from: number, memory: Allocator, slabs?: Slabs): void {
  for (let first = from; first < entries.length;) {
    const { buffer, member, count } = entries[first]!;
    const { overflow } = member;
    let next = first + 1;
    let bytes = entries[first]!.bytes;
    // With the overflow policy `latest`, each entry gets its own buffer, because one entry can stay queued much longer
    // than its neighbours.
    if (overflow !== 'latest') {
      for (; next < entries.length; next++) {
        const entry = entries[next]!;
        if (entry.buffer !== buffer || entry.member.overflow !== overflow) break;
        bytes += entry.bytes;
      }
    }
    // Entries under `block` are limited by their provider's window and leave soon, so copying them rarely pays.
    const maxWaste = overflow === 'block' ? 4 : 2;
    const isOwn = count === 0 || buffer === NOTHING;
    if (!isOwn && slabs !== undefined && overflow === 'dropOldest' && !entries[first]!.isInSlab) {
      const slab = slabs.take(bytes);
      copyOut(entries, first, next, slab.bytes, slab);
    } else if (!isOwn && bytes * maxWaste < Math.max(buffer.buffer.byteLength, RECEIVE_BLOCK)) {
      copyOut(entries, first, next, memory.allocate(bytes));
    }
    first = next;
  }
}

/** Copies a range of entries into `target`. Contiguous entries are copied in one operation. */
function copyOut(entries: readonly OutboxEntry[], first: number, next: number, target: Uint8Array, slab?: Slab): void {
  const { buffer } = entries[first]!;
  let at = slab?.used ?? 0;
  for (let index = first; index < next;) {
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
