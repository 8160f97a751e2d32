import { bodyStart, HEADER_BYTES, metaStart, OFFSET, readU32, Type, writeHeader } from '@trunkline/proto';
import { AMQP_FORM } from '../../../queues/index.js';
import { readU64BE } from '../../codec/big-endian.js';
import { ByteWriter } from '../../codec/byte-writer.js';
import { CONTENT } from '../../codec/content.js';

/*
 * A message of an AMQP client as the queue engine keeps it:
 *
 *   header with the flag AMQP_FORM     32 bytes; `code` is the length of flags and properties
 *   meta                               only where the message expires
 *   exchange, routing key              short strings
 *   flags, properties                  as in the header frame
 *   body
 *
 * Where `code` is 0 the whole payload of the header frame stands in place of flags and properties: earlier versions stored that.
 */

const decoder = new TextDecoder();

/** Exchange and routing key as short strings. @throws AmqpError SYNTAX_ERROR */
export function encodeNames(exchange: string, routingKey: string): Uint8Array {
  const writer = new ByteWriter();
  writer.shortText(exchange);
  writer.shortText(routingKey);
  return writer.result();
}

/** The parts of a message in the form of the store. */
export interface StoredParts {
  /** Empty where the message does not expire. */
  readonly meta: Uint8Array;
  /** As `encodeNames` makes them. */
  readonly names: Uint8Array;
  /** Payload of the header frame. */
  readonly header: Uint8Array;
  readonly body: Uint8Array;
}

/** Puts one message together. Those that come from clients are written by `PublishRun`, many into one buffer. */
export function encodeStored({ meta, names, header, body }: StoredParts, flags = 0): Uint8Array {
  const properties = header.subarray(CONTENT.flags);
  const message = new Uint8Array(HEADER_BYTES + meta.length + names.length + properties.length + body.length);
  const terms = { code: properties.length, flags: flags | AMQP_FORM, metaLength: meta.length };
  writeHeader(message, 0, message.length, { type: Type.PUBLISH, ...terms });
  let at = HEADER_BYTES;
  for (const part of [meta, names, properties, body]) {
    message.set(part, at);
    at += part.length;
  }
  return message;
}

/** Where the parts of a message begin. */
export class StoredForm {
  bytes: Uint8Array = new Uint8Array(0);
  routeStart = 0;
  routeEnd = 0;
  propertiesStart = 0;
  bodyStart = 0;
  bodyEnd = 0;

  /** Looks at the message that begins at `at`, which has the flag AMQP_FORM. Returns where the next one begins. */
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
    return decoder.decode(bytes.subarray(routeStart + 1, routeStart + 1 + bytes[routeStart]!));
  }

  get routingKey(): string {
    const { bytes, routeStart, routeEnd } = this;
    return decoder.decode(bytes.subarray(routeStart + 2 + bytes[routeStart]!, routeEnd));
  }
}

/** The meta of the message that begins at `at`: it says when the message expires. */
export function metaBytes(bytes: Uint8Array, at: number): Uint8Array {
  return bytes.subarray(metaStart(bytes, at), bodyStart(bytes, at));
}
