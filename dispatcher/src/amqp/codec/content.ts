import { readU16BE } from './big-endian.js';
import { ByteReader } from './byte-reader.js';
import { ByteWriter } from './byte-writer.js';
import { AmqpError } from './reply.js';
import { decodeTable, type FieldNumber, type FieldTable, writeTable } from './table.js';

/*
 * Layout of the payload of a content header frame:
 *
 *   offset  0        2        4           12       14
 *           class    weight   body size   flags    properties in the order of their flags
 *           u16      u16      u64         u16
 */
export const CONTENT = { classId: 0, weight: 2, bodySize: 4, flags: 12, properties: 14 } as const;

/** Class ID of `basic`, the only AMQP class whose methods carry content. */
export const BASIC_CLASS = 60;

/** Flag bits of the message properties, in wire order. */
export const Property = {
  contentType: 0x8000,
  contentEncoding: 0x4000,
  headers: 0x2000,
  deliveryMode: 0x1000,
  priority: 0x0800,
  correlationId: 0x0400,
  replyTo: 0x0200,
  expiration: 0x0100,
  messageId: 0x0080,
  timestamp: 0x0040,
  type: 0x0020,
  userId: 0x0010,
  appId: 0x0008,
  clusterId: 0x0004,
} as const;

/** The AMQP properties of a message. Absent properties are undefined. */
export interface ContentProperties {
  readonly contentType?: string | undefined;
  readonly contentEncoding?: string | undefined;
  readonly headers?: FieldTable | undefined;
  readonly deliveryMode?: number | undefined;
  readonly priority?: number | undefined;
  readonly correlationId?: string | undefined;
  readonly replyTo?: string | undefined;
  readonly expiration?: string | undefined;
  readonly messageId?: string | undefined;
  /** Message timestamp, in seconds since the Unix epoch. */
  readonly timestamp?: FieldNumber | undefined;
  readonly type?: string | undefined;
  readonly userId?: string | undefined;
  readonly appId?: string | undefined;
  readonly clusterId?: string | undefined;
}

type PropertyName = keyof typeof Property;
type PropertyKind = 'table' | 'u8' | 'u64' | 'short';

const KINDS: Readonly<Partial<Record<PropertyName, PropertyKind>>> = {
  headers: 'table',
  deliveryMode: 'u8',
  priority: 'u8',
  timestamp: 'u64',
};
const formats = (Object.keys(Property) as PropertyName[]).map(
  (name) => [name, Property[name], KINDS[name] ?? 'short'] as const,
);

/** Property flag bits that must be zero: one unused bit, and the continuation bit that would announce more flags. */
const UNKNOWN_FLAGS = 0x0003;

/**
 * Decodes the properties in a content header frame, starting at the property flags. Headers are not validated when a
 * message is published, so a malformed header table is treated as absent and the other properties are still returned.
 * @throws AmqpError SYNTAX_ERROR
 */
export function decodeProperties(
  bytes: Uint8Array,
  start: number = CONTENT.flags,
  end = bytes.length,
): ContentProperties {
  const reader = new ByteReader(bytes, start, end);
  const flags = reader.u16();
  if ((flags & UNKNOWN_FLAGS) !== 0) throw new AmqpError('SYNTAX_ERROR', 'the message has unknown property flags');
  const properties: Record<string, unknown> = {};
  for (const [name, flag, kind] of formats) {
    if ((flags & flag) !== 0) properties[name] = readProperty(reader, kind);
  }
  return properties;
}

function readProperty(reader: ByteReader, kind: PropertyKind): unknown {
  if (kind === 'short') return reader.shortText();
  if (kind !== 'table') return reader[kind]();
  const length = reader.u32();
  const at = reader.take(length);
  return decodeHeaders(reader.bytes.subarray(at, at + length));
}

/** Decodes the header table of a message, without its length prefix. Returns undefined if the table is malformed. */
export function decodeHeaders(bytes: Uint8Array): FieldTable | undefined {
  try {
    return decodeTable(bytes, 'keep');
  } catch (error) {
    if (error instanceof AmqpError) return undefined;
    throw error;
  }
}

/** Encodes the payload of a content header frame. */
export function encodeHeader(properties: ContentProperties, bodySize: number): Uint8Array {
  const writer = new ByteWriter();
  writer.u16(BASIC_CLASS);
  writer.u16(0);
  writer.u64(bodySize);
  writer.u16(flagsOf(properties));
  for (const [name, , kind] of formats) {
    const value = properties[name];
    if (value === undefined) continue;
    if (kind === 'short') writer.shortText(value as string);
    else if (kind === 'table') writeTable(writer, value as FieldTable);
    else writer[kind](value as number);
  }
  return writer.result();
}

function flagsOf(properties: ContentProperties): number {
  return formats.reduce((flags, [name, flag]) => (properties[name] === undefined ? flags : flags | flag), 0);
}

/**
 * Checks that the properties exactly fill a content header frame. Runs for every message, so strings and headers are
 * skipped without decoding.
 */
export function isWholeHeader(bytes: Uint8Array, start: number, end: number): boolean {
  if (end - start < CONTENT.properties) return false;
  const flags = readU16BE(bytes, start + CONTENT.flags);
  if ((flags & UNKNOWN_FLAGS) !== 0) return false;
  let at = start + CONTENT.properties;
  // The properties appear in the order of their flags, from the highest bit down.
  for (let left = flags; left !== 0;) {
    const flag = 1 << (31 - Math.clz32(left));
    left ^= flag;
    if (at >= end) return false;
    if (flag === Property.headers) {
      if (at + 4 > end) return false;
      at += 4 + bytes[at]! * 0x100_0000 + ((bytes[at + 1]! << 16) | (bytes[at + 2]! << 8) | bytes[at + 3]!);
    } else if (flag === Property.deliveryMode || flag === Property.priority) at++;
    else if (flag === Property.timestamp) at += 8;
    else at += 1 + bytes[at]!;
  }
  return at === end;
}
