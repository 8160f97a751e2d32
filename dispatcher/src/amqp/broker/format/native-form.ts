import {
  type Attributes,
  type AttributeValue,
  bodyStart,
  decodeMeta,
  encodeMeta,
  Flag,
  HEADER_BYTES,
  type Meta,
  metaStart,
  OFFSET,
  readU32,
  TrunklineError,
  writeHeader,
} from '@trunkline/proto/internal';
import { AMQP_FORM } from '../../../queues/index.js';
import { type ContentProperties, decodeProperties, encodeHeader } from '../../codec/content.js';
import { AmqpError } from '../../codec/reply.js';
import type { FieldTable, FieldValue } from '../../codec/table.js';
import { decodeText, encodeText, fitsShortString, MAX_SHORT } from '../../codec/text.js';
import { plainValue } from './plain-table.js';
import { encodeStored, StoredForm } from './stored-form.js';

/*
 * Converts messages between the native format and AMQP:
 *
 * | native | AMQP |
 * |---|---|
 * | key | routing key |
 * | tag | type |
 * | contentType, JSON flag | content_type |
 * | ttlMs | expiration |
 * | attrs | headers, and string properties such as correlationId, replyTo and messageId |
 * | originCode, originParams, originRemoved | x-trunkline-code, x-trunkline-params, x-trunkline-removed |
 *
 * Native strings must be valid UTF-8. A binary property therefore becomes a bytes attribute, and in a binary routing
 * key, type or header name, each byte above 127 becomes U+FFFD.
 */

const JSON_TYPE = 'application/json';
/**
 * Names of the Trunkline message attributes that become AMQP properties. A value that exceeds 255 bytes becomes a
 * header instead.
 */
const TEXTS = ['correlationId', 'replyTo', 'messageId', 'appId', 'userId', 'contentEncoding'] as const;
type TextProperty = (typeof TEXTS)[number];
const renamed: readonly (readonly [attribute: string, header: string])[] = [
  ['originCode', 'x-trunkline-code'],
  ['originParams', 'x-trunkline-params'],
  ['originRemoved', 'x-trunkline-removed'],
];
const headerNames = new Map(renamed);
const attributeNames = new Map(renamed.map(([attribute, header]) => [header, attribute]));

/** A message in the form delivered to AMQP clients. */
export interface AmqpForm {
  readonly routingKey: string;
  readonly headers: FieldTable;
  /** Payload of the content header frame. */
  readonly header: Uint8Array;
  readonly body: Uint8Array;
  /** Offset of the next message in the source buffer. */
  readonly end: number;
}

/** Converts the Trunkline message at offset `at` to AMQP. */
export function fromNative(bytes: Uint8Array, at: number): AmqpForm {
  const { tag, key, attrs, contentType, ttlMs } = readMeta(bytes, at);
  const headers = new Map<string, FieldValue>();
  const texts: Partial<Record<TextProperty, string>> = {};
  for (const [name, value] of Object.entries(attrs)) {
    const text = TEXTS.find((known) => known === name);
    if (text !== undefined && isShort(value)) texts[text] = value;
    else if (text !== undefined && value instanceof Uint8Array && value.length <= MAX_SHORT)
      texts[text] = decodeText(value);
    else if (isShort(name)) headers.set(headerNames.get(name) ?? name, fieldOf(value));
  }
  // The AMQP routing key and `type` property are limited to 255 bytes, so a longer message key or tag is sent as a
  // header.
  if (!isShort(key)) headers.set('x-trunkline-key', { type: 'S', value: key });
  if (!isShort(tag)) headers.set('x-trunkline-tag', { type: 'S', value: tag });
  const isJson = (bytes[at + OFFSET.flags]! & Flag.JSON) !== 0;
  const properties = {
    ...texts,
    contentType: (isShort(contentType) && contentType) || (isJson ? JSON_TYPE : undefined),
    headers: headers.size > 0 ? headers : undefined,
    expiration: ttlMs === undefined ? undefined : String(ttlMs),
    type: isShort(tag) && tag !== '' ? tag : undefined,
  };
  const end = at + readU32(bytes, at);
  const body = bytes.subarray(bodyStart(bytes, at), end);
  return { routingKey: isShort(key) ? key : '', headers, header: encodeHeader(properties, body.length), body, end };
}

/** Decodes the metadata of the message at offset `at`. Malformed metadata is treated as empty. */
export function readMeta(bytes: Uint8Array, at: number): Meta {
  try {
    return decodeMeta(bytes, metaStart(bytes, at), bodyStart(bytes, at));
  } catch {
    return { tag: '', key: '', attrs: {}, contentType: '' };
  }
}

function isShort(value: AttributeValue): value is string {
  return typeof value === 'string' && fitsShortString(value);
}

function fieldOf(value: AttributeValue): FieldValue {
  switch (typeof value) {
    case 'string':
      return { type: 'S', value };
    case 'boolean':
      return { type: 't', value };
    case 'number':
      return Number.isSafeInteger(value) ? { type: 'l', value } : { type: 'd', value };
    case 'bigint':
      return BigInt.asIntN(64, value) === value ? { type: 'l', value } : { type: 'S', value: String(value) };
    default:
      return { type: 'x', value };
  }
}

/**
 * Converts the stored AMQP message at offset `at` to Trunkline's own format, preserving its sequence number and
 * timestamp.
 */
export function toNative(bytes: Uint8Array, at: number): Uint8Array {
  const content = new StoredForm();
  content.read(bytes, at);
  const properties = readProperties(content);
  const { ttlMs, attrs } = readMeta(bytes, at);
  const { type: tag = '', contentType = '' } = properties;
  const named = {
    tag: tag.toWellFormed(),
    key: content.routingKey.toWellFormed(),
    contentType: contentType.toWellFormed(),
  };
  const timed = ttlMs === undefined ? undefined : { ttlMs };
  const { bcc: _, ...added } = attrs;
  const shorter = { key: named.key, attrs: added, ...timed };
  const meta = encodeWithin({ ...named, attrs: attributesOf(properties), ...timed }, shorter);
  const body = bytes.subarray(content.bodyStart, content.bodyEnd);
  const message = new Uint8Array(HEADER_BYTES + meta.length + body.length);
  message.set(bytes.subarray(at, at + HEADER_BYTES));
  const isJson = properties.contentType === JSON_TYPE && properties.contentEncoding === undefined;
  const flags = (bytes[at + OFFSET.flags]! & ~AMQP_FORM) | (isJson ? Flag.JSON : 0);
  const kept = message.slice(OFFSET.line, OFFSET.meta);
  const type = message[OFFSET.type]!;
  writeHeader(message, 0, message.length, { type, flags, metaLength: meta.length });
  message.set(kept, OFFSET.line);
  message.set(meta, HEADER_BYTES);
  message.set(body, HEADER_BYTES + meta.length);
  return message;
}

/**
 * Copies a stored AMQP message with changed attributes and without its expiration, for publishing to another queue. An
 * undefined value removes an attribute. Clients see the attributes as headers. The metadata repeats them for the queue
 * engine, which cannot read headers and must not trust those of a publisher.
 */
export function withHeaders(bytes: Uint8Array, at: number, changes: Partial<Attributes>): Uint8Array {
  const content = new StoredForm();
  content.read(bytes, at);
  const properties = readProperties(content);
  const headers = new Map(properties.headers);
  for (const [name, value] of Object.entries(changes)) {
    if (value === undefined) headers.delete(name);
    else headers.set(name, fieldOf(value));
  }
  const body = bytes.subarray(content.bodyStart, content.bodyEnd);
  return encodeStored({
    meta: encodeMeta({ attrs: changes as Attributes }),
    names: bytes.subarray(content.routeStart, content.routeEnd),
    header: encodeHeader({ ...properties, headers, expiration: undefined }, body.length),
    body,
  });
}

/**
 * Decodes the properties of a stored message. Malformed properties are treated as absent, so that the message can still
 * be delivered.
 */
export function readProperties({ bytes, propertiesStart, bodyStart }: StoredForm): ContentProperties {
  try {
    return decodeProperties(bytes, propertiesStart, bodyStart);
  } catch (error) {
    if (error instanceof AmqpError) return {};
    throw error;
  }
}

/**
 * Encodes message metadata. If the result would exceed the size limit, encodes the reduced metadata `shorter` instead.
 */
function encodeWithin(meta: Partial<Meta>, shorter: Partial<Meta>): Uint8Array {
  try {
    return encodeMeta(meta);
  } catch (error) {
    if (!(error instanceof TrunklineError)) throw error;
    return encodeMeta(shorter);
  }
}

function attributesOf(properties: ContentProperties): Attributes {
  const attrs: Record<string, AttributeValue> = Object.create(null);
  for (const name of TEXTS) {
    const value = properties[name];
    if (value !== undefined) attrs[name] = value.isWellFormed() ? value : encodeText(value);
  }
  for (const [name, field] of properties.headers ?? []) {
    const value = attributeOf(field);
    if (value !== undefined) attrs[attributeNames.get(name) ?? name.toWellFormed()] = value;
  }
  return attrs;
}

/** Converts an AMQP field to an attribute. Attributes are scalars, so tables and arrays become JSON strings. */
function attributeOf(field: FieldValue): AttributeValue | undefined {
  switch (field.type) {
    case 'V':
      return undefined;
    case 'D':
      return field.value.value / 10 ** field.value.scale;
    case 'F':
    case 'A':
      return JSON.stringify(plainValue(field));
    default:
      return field.value;
  }
}
