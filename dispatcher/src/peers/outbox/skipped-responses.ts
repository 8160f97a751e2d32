// Removes from a late subscriber's backlog every response that a later one of its key replaces (PROTOCOL.md §49).
import { messageKey, OFFSET, readU32, Type } from '@trunkline/proto/internal';
import { GapEntry, type OutboxEntry } from './outbox-entry.js';
import type { Recipient } from './recipient.js';

/** An entry may grow to this many bytes, so that the newest rows of a small table are sent together. */
const MIN_ENTRY_BYTES = 4096;

/** The part of the outbox that holds the entries. */
export interface SkippingOutbox {
  discard(entry: OutboxEntry): void;
  /** Replaces the responses of an entry. */
  refill(entry: OutboxEntry, responses: readonly Uint8Array[]): void;
}

/** Consecutive entries with responses, and those of their responses that remain, in order. */
interface Span {
  readonly entries: OutboxEntry[];
  readonly kept: Uint8Array[];
  skipped: number;
}

const isSkippable = ({ count, hold, isReserved }: OutboxEntry): boolean =>
  count > 0 && hold === undefined && !isReserved;

/**
 * Skips the replaced responses, and returns their number. The others move up to the subscriber's oldest entries, so
 * that they do not wait behind the backlogs of other subscribers.
 * @param maxBytes The size of the largest run that the client accepts.
 */
export function skipReplaced(outbox: SkippingOutbox, member: Recipient, maxBytes: number): number {
  let total = 0;
  for (const segment of segmentsOf(member)) {
    const keys = new Set<string>();
    const spans = segment.map((entries) => selectNewest(entries, keys)).reverse();
    let unreported = 0;
    for (const { entries, kept, skipped } of spans) {
      total += skipped;
      for (const entry of entries) {
        unreported += entry.skipped;
        entry.skipped = 0;
      }
      unreported += skipped;
      if (skipped > 0) pack(outbox, entries, kept, Math.min(MIN_ENTRY_BYTES, maxBytes));
      if (kept.length === 0) continue;
      entries[0]!.skipped = unreported;
      unreported = 0;
    }
  }
  return total;
}

/**
 * Divides a backlog at the messages that speak for the responses before them, such as the end of a load. Only the
 * last STATUS does, so that a flapping stream can be skipped too. All lists begin with the newest item.
 */
function segmentsOf(member: Recipient): OutboxEntry[][][] {
  let span: OutboxEntry[] = [];
  let segment = [span];
  const segments = [segment];
  let hasStatus = false;
  for (let entry = member.newestEntry; entry !== undefined; entry = entry.older) {
    if (isSkippable(entry)) {
      span.push(entry);
      continue;
    }
    // The count in an ACCEPTED includes the responses before it.
    if (entry.isAccepted && !member.consecutive) break;
    const type = entry instanceof GapEntry ? Type.GAP : entry.buffer[entry.start + OFFSET.type];
    if (type === Type.STATUS ? !hasStatus : type !== Type.GAP) {
      segment = [];
      segments.push(segment);
    }
    hasStatus ||= type === Type.STATUS;
    span = [];
    segment.push(span);
  }
  return segments;
}

/** @param keys The keys of the later responses, to which those of the entries are added. */
function selectNewest(entries: OutboxEntry[], keys: Set<string>): Span {
  const kept: Uint8Array[] = [];
  let skipped = 0;
  for (const { buffer, start, end } of entries) {
    const offsets: number[] = [];
    for (let at = start; at < end; at += readU32(buffer, at)) offsets.push(at);
    for (const at of offsets.reverse()) {
      const { size } = keys;
      if (keys.add(messageKey(buffer, at)).size === size) skipped++;
      else kept.push(buffer.subarray(at, at + readU32(buffer, at)));
    }
  }
  return { entries: entries.reverse(), kept: kept.reverse(), skipped };
}

/** Each entry takes at least as many bytes as it had, so the entries have room for all responses. */
function pack(outbox: SkippingOutbox, entries: readonly OutboxEntry[], kept: Uint8Array[], minBytes: number): void {
  let next = 0;
  for (const entry of entries) {
    const first = next;
    let room = Math.max(entry.bytes, minBytes);
    for (; next < kept.length && (next === first || kept[next]!.length <= room); next++) room -= kept[next]!.length;
    if (next > first) outbox.refill(entry, kept.slice(first, next));
    else outbox.discard(entry);
  }
}
