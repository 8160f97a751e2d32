import { bodyStart, Flag, HEADER_BYTES, OFFSET, readU32, Type, writeHeader } from '@trunkline/proto/internal';
import { AMQP_FORM } from '../../../queues/index.js';
import { readU64BE } from '../../codec/big-endian.js';
import { ByteWriter } from '../../codec/byte-writer.js';
import { CONTENT } from '../../codec/content.js';
import { decodeText } from '../../codec/text.js';

/*
 * Layout of an AMQP message in the queue engine:
 *
 * 1. Native header with the AMQP_FORM flag (32 bytes). `code` holds the length of the property flags and properties.
 * 2. Metadata, present only if the message expires, has BCC routing keys, or was dead-lettered or redriven.
 * 3. Exchange and routing key, as short strings.
 * 4. Property flags and properties, as in the content header frame.
 * 5. Body.
 *
 * If `code` is 0, part 4 is the entire payload of the content header frame, as stored by earlier versions.
 */

/**
 * Encodes an exchange name and routing key as short strings.
 * @throws AmqpError SYNTAX_ERROR
 */
export function encodeNames(exchange: string, routingKey: string): Uint8Array {
  const writer = new ByteWriter();
  writer.shortText(exchange);
  writer.shortText(routingKey);
  return writer.result();
}

/** The parts of a stored AMQP message. */
export interface StoredParts {
  /** Encoded metadata. Empty for most messages. */
  readonly meta: Uint8Array;
  /** Exchange name and routing key, as encoded by `encodeNames`. */
  readonly names: Uint8Array;
  /** Payload of the content header frame. */
  readonly header: Uint8Array;
  readonly body: Uint8Array;
}

/** Encodes a single message. Client publishes use `PublishRun` instead, which writes many messages into one buffer. */
export function encodeStored({ meta, names, header, body }: StoredParts): Uint8Array {
  const properties = header.subarray(CONTENT.flags);
  const message = new Uint8Array(HEADER_BYTES + meta.length + names.length + properties.length + body.length);
  const flags = meta.length === 0 ? AMQP_FORM : AMQP_FORM | Flag.TIMED;
  const terms = { code: properties.length, flags, metaLength: meta.length };
  writeHeader(message, 0, message.length, { type: Type.PUBLISH, ...terms });
  let at = HEADER_BYTES;
  for (const part of [meta, names, properties, body]) {
    message.set(part, at);
    at += part.length;
  }
  return message;
}

/** Offsets of the parts of a stored AMQP message. */
export class StoredForm {
  bytes: Uint8Array = new Uint8Array(0);
  routeStart = 0;
  routeEnd = 0;
  propertiesStart = 0;
  bodyStart = 0;
  bodyEnd = 0;

  /** Locates the parts of the stored AMQP message at offset `at`. Returns the offset of the next message. */
  read(bytes: Uint8Array, at: number): number {
    this.bytes = bytes;
    this.routeStart = bodyStart(bytes, at);
    const keyStart = this.routeStart + 1 + bytes[this.routeStart]!;
    const routeEnd = keyStart + 1 + bytes[keyStart]!;
    this.routeEnd = routeEnd;
    this.bodyEnd = at + readU32(bytes, at);
    const length = readU32(bytes, at + OFFSET.code);
    if (length > 0) {
      this.propertiesStart = routeEnd;
      this.bodyStart = routeEnd + length;
    } else {
      this.propertiesStart = routeEnd + CONTENT.flags;
      this.bodyStart = this.bodyEnd - readU64BE(bytes, routeEnd + CONTENT.bodySize);
    }
    return this.bodyEnd;
  }

  get exchange(): string {
    const { bytes, routeStart } = this;
    return decodeText(bytes.subarray(routeStart + 1, routeStart + 1 + bytes[routeStart]!));
  }

  get routingKey(): string {
    const { bytes, routeStart, routeEnd } = this;
    return decodeText(bytes.subarray(routeStart + 2 + bytes[routeStart]!, routeEnd));
  }
}
