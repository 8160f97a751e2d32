import {
  bodyStart,
  decodeMeta,
  encodeMeta,
  Flag,
  HEADER_BYTES,
  type Meta,
  MetaScan,
  metaStart,
  OFFSET,
  readU32,
  TrunklineError,
  Type,
  writeHeader,
  writeU32,
  writeU53,
} from '@trunkline/proto/internal';
import type { Allocator } from '../../core/slabs.js';

/*
 * A message is stored in the wire format that consumers receive, including its sequence number. Two u32 header fields
 * (line ID and generation) are needed only on delivery, so the store reuses them for the time of storage, in ms.
 */

/**
 * Header flag for a stored message in AMQP format, with the exchange, routing key and properties before the body. The
 * flag exists only in the store, so publishers cannot set it.
 */
export const AMQP_FORM = 128;
/**
 * Header flag for a stored message that only the consumer group named by its `redriveGroup` attribute receives. The flag
 * is never sent to clients, for which the same bit has another meaning.
 */
export const REDRIVEN = 64;
/**
 * Header flag that accompanies `Flag.TIMED` since store format 5, and is never sent to clients. A message with a delay
 * and without the flag blocks its key in an ordered queue, as it did when it was published.
 */
const JOINS_WHEN_DUE = 4;
/** The header flags that a publisher may set. The dispatcher controls all other flags. */
export const PUBLISHER_FLAGS = Flag.JSON | Flag.TIMED;
/** The header flags allowed on messages that the dispatcher publishes internally. */
export const OWN_FLAGS = PUBLISHER_FLAGS | AMQP_FORM | REDRIVEN;
const NO_META: Meta = Object.freeze({ tag: '', key: '', attrs: Object.freeze(Object.create(null)), contentType: '' });

/** The values written into messages when they are stored: first sequence number, time, and a mask of allowed flags. */
interface Stamp {
  readonly sequence: number;
  readonly time: number;
  readonly flags: number;
}

/** Converts published messages to their stored format in place. Returns the next sequence number. */
export function stamp(bytes: Uint8Array, start: number, end: number, { sequence, time, flags }: Stamp): number {
  const low = time >>> 0;
  const high = Math.floor(time / 4294967296);
  let next = sequence;
  for (let at = start; at < end; at += readU32(bytes, at)) {
    bytes[at + OFFSET.type] = Type.RESPONSE;
    const kept = bytes[at + OFFSET.flags]! & flags;
    bytes[at + OFFSET.flags] = (kept & Flag.TIMED) === 0 ? kept : kept | JOINS_WHEN_DUE;
    writeU32(bytes, at + OFFSET.line, low);
    writeU53(bytes, at + OFFSET.sequence, next++);
    writeU32(bytes, at + OFFSET.generation, high);
  }
  return next;
}

export function storedAt(bytes: Uint8Array, at: number): number {
  return readU32(bytes, at + OFFSET.line) + readU32(bytes, at + OFFSET.generation) * 4294967296;
}

export function isTimed(bytes: Uint8Array, at: number): boolean {
  return (bytes[at + OFFSET.flags]! & Flag.TIMED) !== 0;
}

/** Returns the time at which a scheduled message joins its key in an ordered queue, or 0 if it joins when it is stored. */
export function joinTimeOf(bytes: Uint8Array, at: number): number {
  if ((bytes[at + OFFSET.flags]! & JOINS_WHEN_DUE) === 0) return 0;
  const { key, delayMs = 0 } = metaOf(bytes, at) ?? NO_META;
  return key !== '' && delayMs > 0 ? storedAt(bytes, at) + delayMs : 0;
}

/** Whether a message is delayed, expires, or is meant for a single consumer group. */
export function isConditional(bytes: Uint8Array, at: number): boolean {
  return (bytes[at + OFFSET.flags]! & (Flag.TIMED | REDRIVEN)) !== 0;
}

/** Whether a message is meant for a consumer group. Only a redriven dead letter is restricted to one group. */
export function isForGroup(bytes: Uint8Array, at: number, group: string): boolean {
  return (bytes[at + OFFSET.flags]! & REDRIVEN) === 0 || metaOf(bytes, at)?.attrs.redriveGroup === group;
}

/**
 * Returns the times at which a message becomes deliverable and expires. The queue's `messageTtl` counts from the end
 * of the delay. A message that was stored after `now`, by a machine whose date was ahead, counts as stored now.
 */
export function timesOf(
  bytes: Uint8Array,
  at: number,
  messageTtl: number,
  now: number,
): { stored: number; due: number; expires: number } {
  const { ttlMs = Number.POSITIVE_INFINITY, delayMs = 0 } = (isTimed(bytes, at) && metaOf(bytes, at)) || NO_META;
  const time = Math.min(storedAt(bytes, at), now);
  const due = time + delayMs;
  return { stored: time, due, expires: Math.min(time + ttlMs, due + (messageTtl || Number.POSITIVE_INFINITY)) };
}

/** Decodes a message's metadata. Returns undefined if the metadata is malformed. */
export function metaOf(bytes: Uint8Array, at: number): Meta | undefined {
  try {
    return decodeMeta(bytes, metaStart(bytes, at), bodyStart(bytes, at));
  } catch {
    return undefined;
  }
}

/** Like `metaOf`, but also for a message in AMQP format. */
export function nativeMetaOf(bytes: Uint8Array, at: number, read: NativeReader | undefined): Meta | undefined {
  return read !== undefined && isAmqpForm(bytes, at) ? metaOf(read(bytes, at), 0) : metaOf(bytes, at);
}

const scan = new MetaScan();
const NOTHING = new Uint8Array(0);

/** Returns a message's key, or an empty string. Common metadata is not decoded as a whole. */
export function keyOfMessage(bytes: Uint8Array, at: number, read: NativeReader | undefined): string {
  const isScanned = !isAmqpForm(bytes, at) && scan.begin(bytes, metaStart(bytes, at), bodyStart(bytes, at));
  const key = isScanned ? scan.key : (nativeMetaOf(bytes, at, read)?.key ?? '');
  // The scanner must not keep the chunk in memory.
  scan.begin(NOTHING, 0, 0);
  return key;
}

export interface DeliveryFields {
  readonly code: number;
  readonly line: number;
  /** Delivery count of the message, including this delivery. */
  readonly count: number;
  readonly redelivered: boolean;
}

/** Converts the stored AMQP-format message at offset `at` to a new message in Trunkline's native format. */
export type NativeReader = (bytes: Uint8Array, at: number) => Uint8Array;

export function isAmqpForm(bytes: Uint8Array, at: number): boolean {
  return (bytes[at + OFFSET.flags]! & AMQP_FORM) !== 0;
}

function hasAmqpForm(bytes: Uint8Array, start: number, end: number): boolean {
  for (let at = start; at < end; at += readU32(bytes, at)) if (isAmqpForm(bytes, at)) return true;
  return false;
}

/** Copies stored messages, converting any AMQP-format messages to the native format. */
export function nativeCopy(
  bytes: Uint8Array,
  start: number,
  end: number,
  read: NativeReader | undefined,
  memory?: Allocator,
): Uint8Array {
  if (read === undefined || !hasAmqpForm(bytes, start, end)) {
    const copy = memory?.allocate(end - start) ?? new Uint8Array(end - start);
    copy.set(bytes.subarray(start, end));
    return copy;
  }
  const messages: Uint8Array[] = [];
  let length = 0;
  for (let at = start; at < end; at += readU32(bytes, at)) {
    const next = at + readU32(bytes, at);
    const message = isAmqpForm(bytes, at) ? read(bytes, at) : bytes.subarray(at, next);
    messages.push(message);
    length += message.length;
  }
  const copy = new Uint8Array(length);
  let at = 0;
  for (const message of messages) {
    copy.set(message, at);
    at += message.length;
  }
  return copy;
}

/** Copies stored messages and fills in the header fields for delivery to a native consumer. */
export function deliveryCopy(
  bytes: Uint8Array,
  start: number,
  end: number,
  delivery: DeliveryFields,
  read?: NativeReader,
  memory?: Allocator,
): Uint8Array {
  const copy = nativeCopy(bytes, start, end, read, memory);
  const { code, line, count, redelivered } = delivery;
  const flags = redelivered ? Flag.REDELIVERED : 0;
  for (let at = 0; at < copy.length; at += readU32(copy, at)) {
    copy[at + OFFSET.flags] = (copy[at + OFFSET.flags]! & ~(REDRIVEN | JOINS_WHEN_DUE)) | flags;
    writeU32(copy, at + OFFSET.code, code);
    writeU32(copy, at + OFFSET.line, line);
    writeU32(copy, at + OFFSET.generation, count);
  }
  return copy;
}

/**
 * Copies a message with additional attributes, for publishing to another queue. An undefined value removes an attribute. If the combined metadata would be too
 * large, the message's original metadata is dropped.
 */
export function withAttributes(bytes: Uint8Array, at: number, changes: Partial<Meta['attrs']>): Uint8Array {
  const attrs = changes as Meta['attrs'];
  const { ttlMs: _ttl, delayMs: _delay, ...meta } = metaOf(bytes, at) ?? NO_META;
  let encoded: Uint8Array;
  try {
    encoded = encodeMeta({ ...meta, attrs: { ...meta.attrs, ...attrs } });
  } catch (error) {
    if (!(error instanceof TrunklineError)) throw error;
    encoded = encodeMeta({ attrs });
  }
  const body = bytes.subarray(bodyStart(bytes, at), at + readU32(bytes, at));
  const message = new Uint8Array(HEADER_BYTES + encoded.length + body.length);
  const flags = bytes[at + OFFSET.flags]! & Flag.JSON;
  const code = readU32(bytes, at + OFFSET.code);
  writeHeader(message, 0, message.length, { type: Type.PUBLISH, code, flags, metaLength: encoded.length });
  message.set(encoded, HEADER_BYTES);
  message.set(body, HEADER_BYTES + encoded.length);
  return message;
}
