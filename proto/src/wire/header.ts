import { TrunklineError } from '../errors.js';

/*
 * Layout of the little-endian message header (PROTOCOL.md §3). The header extension, metadata and body follow it.
 *
 *   offset  0        4        5        6        7        8        12       16       24          28        30
 *           length   version  type     words    flags    code     line     sequence generation  meta len  reserved
 *           u32      u8       u8       u8       u8       u32      u32      u64      u32         u16       u16 = 0
 */
/** @internal */
export const HEADER_BYTES = 32;
/** @internal */
export const HEADER_WORDS = 8;
/** @internal */
export const VERSION = 1;
/** @internal */
export const MAX_SEQUENCE = Number.MAX_SAFE_INTEGER;
/** Maximum value of the upper 32 bits of a sequence. Bits 53..63 must be 0. */
const MAX_HIGH_SEQUENCE = 0x1fffff;

/** @internal */
export const OFFSET = {
  length: 0,
  version: 4,
  type: 5,
  words: 6,
  flags: 7,
  code: 8,
  line: 12,
  sequence: 16,
  generation: 24,
  meta: 28,
  reserved: 30,
} as const;

/**
 * Message types. Types 128..255 are application-defined.
 * @internal
 */
export const Type = {
  REQUEST: 1,
  RESPONSE: 2,
  CANCEL: 3,
  PROBE: 4,
  PROBE_REPLY: 5,
  HELLO: 16,
  WELCOME: 17,
  HEARTBEAT: 18,
  BYE: 19,
  RESET: 20,
  CREDIT: 21,
  DELTA: 23,
  MARK: 24,
  ACCEPTED: 32,
  REFUSED: 33,
  END: 34,
  STATUS: 35,
  GAP: 36,
  OFFER: 37,
  WITHDRAW: 38,
  NOTICE: 39,
  POSITION: 40,
  ROUTES: 41,
  SHARE: 42,
  SYNC: 43,
  IDLE: 44,
  PUBLISH: 48,
  PUBLISHED: 49,
  ACK: 50,
  NACK: 51,
  EXTEND: 52,
  SETTLED: 53,
  RECALL: 54,
  FLOW: 55,
  AGAIN: 56,
  TIMESTAMP: 57,
  RENEW: 58,
  EXPIRY: 59,
  LOAD: 60,
  DETACH: 61,
  MARKED: 62,
  BEHIND: 63,
  PUSH: 64,
  PUSHED: 65,
  SKIP: 66,
  PARSED: 67,
  OUTDATED: 68,
  FLUSH: 69,
  FLUSHED: 70,
  INVALIDATE: 71,
  INVALIDATED: 72,
  PAUSE: 75,
} as const;
/**
 * What a LOAD message reports in its `sequence` field (PROTOCOL.md §31).
 * @internal
 */
export const LoadPhase = {
  COMPLETE: 0,
  LOADING: 1,
  /** Ignored. The SDKs of 1.5 send it. */
  RETURNED: 2,
  /** The state is taken for complete, because none will come or a source's own wait has expired. */
  ASSUMED: 3,
  /** The provider reports the start and end of every load of this subscription. */
  DECLARED: 4,
} as const;
/** @internal */
export const FIRST_APPLICATION_TYPE = 128;

/** @internal */
export const Flag = {
  SNAPSHOT: 1,
  SNAPSHOT_END: 2,
  FINAL: 4,
  REDELIVERED: 8,
  JSON: 16,
  /** The metadata of a PUBLISH contains a TTL or a delay. */
  TIMED: 32,
  /** The response is a tombstone that deletes its key from the retained responses. */
  REMOVED: 64,
  /** The metadata of a PUBLISH contains a message ID. */
  ID: 128,
  /** The sender of a RESPONSE has copied its metadata from the fields of a line of text, which is the body. */
  DERIVED: 128,
  /** The answer to a REQUEST is cached, so the dispatcher needs its parsed params. */
  CACHED: 32,
  /** A REQUEST asks for the decision of an authorizer. */
  AUTHORIZER: 8,
} as const;

const names = new Map<number, string>(Object.entries(Type).map(([name, type]) => [type, name]));

/**
 * Returns the name of a message type for logs and errors, such as `RESPONSE`, `APPLICATION(130)` or `UNKNOWN(7)`.
 * @internal
 */
export function typeName(type: number): string {
  return names.get(type) ?? (type >= FIRST_APPLICATION_TYPE ? `APPLICATION(${type})` : `UNKNOWN(${type})`);
}

const known = Uint8Array.from({ length: 256 }, (_, type) =>
  type >= FIRST_APPLICATION_TYPE || names.has(type) ? 1 : 0,
);

/** @internal */
export function isKnownType(type: number): boolean {
  return known[type] === 1;
}

/**
 * Returns true for data messages (responses, publishes and application-defined messages). Only these messages are
 * subject to flow control (PROTOCOL.md §6).
 * @internal
 */
export function isData(type: number): boolean {
  return type === Type.RESPONSE || type === Type.PUBLISH || type >= FIRST_APPLICATION_TYPE;
}

/** @internal */
export function readU32(bytes: Uint8Array, at: number): number {
  return (bytes[at]! | (bytes[at + 1]! << 8) | (bytes[at + 2]! << 16) | (bytes[at + 3]! << 24)) >>> 0;
}

/** @internal */
export function readU16(bytes: Uint8Array, at: number): number {
  return bytes[at]! | (bytes[at + 1]! << 8);
}

/** @internal */
export function writeU32(bytes: Uint8Array, at: number, value: number): void {
  bytes[at] = value;
  bytes[at + 1] = value >>> 8;
  bytes[at + 2] = value >>> 16;
  bytes[at + 3] = value >>> 24;
}

/**
 * Writes an integer up to 2^53-1 as two little-endian u32 values.
 * @internal
 */
export function writeU53(bytes: Uint8Array, at: number, value: number): void {
  writeU32(bytes, at, value >>> 0);
  writeU32(bytes, at + 4, Math.floor(value / 4294967296));
}

/** @internal */
export function readU53(bytes: Uint8Array, at: number): number {
  const high = readU32(bytes, at + 4);
  // Avoid floating-point arithmetic for small values, so that V8 does not allocate a heap number.
  return high === 0 ? readU32(bytes, at) : readU32(bytes, at) + high * 4294967296;
}

/**
 * Returns the offset of the metadata of the message at offset `at`.
 * @internal
 */
export function metaStart(bytes: Uint8Array, at: number): number {
  return at + bytes[at + OFFSET.words]! * 4;
}

export function bodyStart(bytes: Uint8Array, at: number): number {
  return metaStart(bytes, at) + readU16(bytes, at + OFFSET.meta);
}

/** @internal */
export interface Header {
  type: number;
  flags?: number;
  code?: number;
  line?: number;
  sequence?: number;
  generation?: number;
  metaLength?: number;
}

/**
 * Writes a 32-byte header at offset `at`. `length` is the total message length, including the header.
 * @internal
 */
export function writeHeader(bytes: Uint8Array, at: number, length: number, header: Header): void {
  writeU32(bytes, at, length);
  bytes[at + OFFSET.version] = VERSION;
  bytes[at + OFFSET.type] = header.type;
  bytes[at + OFFSET.words] = HEADER_WORDS;
  bytes[at + OFFSET.flags] = header.flags ?? 0;
  writeU32(bytes, at + OFFSET.code, header.code ?? 0);
  writeU32(bytes, at + OFFSET.line, header.line ?? 0);
  writeU53(bytes, at + OFFSET.sequence, header.sequence ?? 0);
  writeU32(bytes, at + OFFSET.generation, header.generation ?? 0);
  const metaLength = header.metaLength ?? 0;
  bytes[at + OFFSET.meta] = metaLength;
  bytes[at + OFFSET.meta + 1] = metaLength >>> 8;
  bytes[at + OFFSET.reserved] = 0;
  bytes[at + OFFSET.reserved + 1] = 0;
}

/**
 * The header of a provider's data message. Its sequence number is 0, because the dispatcher assigns it.
 * @internal
 */
export type ResponseHeader = Required<Omit<Header, 'sequence'>>;

/**
 * Like `writeHeader`, but writes whole words, which takes half the time.
 * @internal
 */
export function writeResponseHeader(view: DataView, at: number, length: number, header: ResponseHeader): void {
  view.setUint32(at, length, true);
  view.setUint32(at + OFFSET.version, VERSION | (header.type << 8) | (HEADER_WORDS << 16) | (header.flags << 24), true);
  view.setUint32(at + OFFSET.code, header.code, true);
  view.setUint32(at + OFFSET.line, header.line, true);
  view.setFloat64(at + OFFSET.sequence, 0);
  view.setUint32(at + OFFSET.generation, header.generation, true);
  view.setUint32(at + OFFSET.meta, header.metaLength, true);
}

/**
 * Reason why a message header is invalid. These names appear in metrics.
 * @internal
 */
export type HeaderFault =
  'short' | 'length' | 'tooLarge' | 'version' | 'type' | 'headerLength' | 'sequence' | 'meta' | 'reserved';

/**
 * Validates the untrusted header at offset `at` and returns the first fault, if any.
 * @param end Offset of the end of the batch.
 * @param maxMessage Maximum message size of the session, in bytes.
 * @internal
 */
export function headerFault(bytes: Uint8Array, at: number, end: number, maxMessage: number): HeaderFault | undefined {
  if (end - at < HEADER_BYTES) return 'short';
  const length = readU32(bytes, at);
  if (length < HEADER_BYTES || length > end - at) return 'length';
  if (length > maxMessage) return 'tooLarge';
  if (bytes[at + OFFSET.version] !== VERSION) return 'version';
  if (!isKnownType(bytes[at + OFFSET.type]!)) return 'type';
  const headerLength = bytes[at + OFFSET.words]! * 4;
  if (headerLength < HEADER_BYTES || headerLength > length) return 'headerLength';
  if (bytes[at + OFFSET.sequence + 6]! > 31 || bytes[at + OFFSET.sequence + 7] !== 0) {
    // The sequence number exceeds 2^53-1.
    return 'sequence';
  }
  if (headerLength + readU16(bytes, at + OFFSET.meta) > length) return 'meta';
  if (bytes[at + OFFSET.reserved] !== 0 || bytes[at + OFFSET.reserved + 1] !== 0) return 'reserved';
  return undefined;
}

/**
 * Returns true if every header in a batch is valid. Reading whole words makes this three times as fast as
 * `headerFault`.
 * @internal
 */
export function hasGoodHeaders(batch: Uint8Array, maxMessage: number): boolean {
  const view = new DataView(batch.buffer, batch.byteOffset, batch.length);
  const end = batch.length;
  for (let at = 0; at < end;) {
    if (end - at < HEADER_BYTES) return false;
    const length = view.getUint32(at, true);
    if (length > end - at || length > maxMessage) return false;
    const kind = view.getUint32(at + OFFSET.version, true);
    const headerLength = ((kind >>> 16) & 0xff) * 4;
    if ((kind & 0xff) !== VERSION || known[(kind >>> 8) & 0xff] !== 1) return false;
    if (headerLength < HEADER_BYTES || view.getUint32(at + OFFSET.sequence + 4, true) > MAX_HIGH_SEQUENCE) return false;
    const meta = view.getUint32(at + OFFSET.meta, true);
    // The upper 16 bits of this word are the reserved header field, which must be 0.
    if (meta > 0xffff || headerLength + meta > length) return false;
    at += length;
  }
  return true;
}

/**
 * Validates all headers of a batch before any message is processed. A batch must contain at least one message.
 * @throws TrunklineError BATCH_INVALID with the fault and its offset.
 * @internal
 */
export function checkBatch(batch: Uint8Array, maxMessage: number): void {
  let at = 0;
  do {
    const fault = headerFault(batch, at, batch.length, maxMessage);
    if (fault !== undefined) throw new BatchError(fault, at);
    at += readU32(batch, at);
  } while (at < batch.length);
}

/** @internal */
export class BatchError extends TrunklineError {
  readonly fault: HeaderFault;

  constructor(fault: HeaderFault, at: number) {
    super('BATCH_INVALID', `message at byte ${at}: bad ${fault}`);
    this.fault = fault;
  }
}

/**
 * Returns true if `generation` is newer than `other`. Generations wrap around at 2^32, so serial number arithmetic is
 * used.
 * @internal
 */
export function isNewerGeneration(generation: number, other: number): boolean {
  return ((generation - other) | 0) > 0;
}
