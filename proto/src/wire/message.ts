import { TrunklineError } from '../errors.js';
import type { Lenient } from '../lenient.js';
import type { Log } from '../ports.js';
import { messageOf } from '../thrown.js';
import { warnOnce } from '../warn-once.js';
import { copyBytes } from './copy-bytes.js';
import {
  bodyStart,
  Flag,
  HEADER_BYTES,
  type Header,
  metaStart,
  OFFSET,
  readU32,
  readU53,
  writeHeader,
} from './header.js';
import { readJson, writeJson } from './json.js';
import { type JsonLoss, jsonLoss } from './json-losses.js';
import { loggedMessage, serializedMessage } from './logged-message.js';
import { decodeMeta, EMPTY_META, encodeMeta, isTimed, type Meta } from './meta.js';
import { MetaWriter } from './meta-writer.js';
import { isWellFormed } from './text.js';

const NOTHING = new Uint8Array(0);
const encoder = /* @__PURE__ */ new TextEncoder();
/** Strict decoders: invalid UTF-8 is an error for that message and is never replaced with U+FFFD. */
const exactText = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });
const jsonText = new TextDecoder('utf-8', { fatal: true });

/** Size of the scratch buffer for encoding string bodies, which avoids an allocation per message. */
const SCRATCH_BYTES = 65536;

/**
 * Reusable encoder for the metadata and body of a message. A body is undefined (empty), bytes (unchanged), a string
 * (UTF-8) or any other value (JSON, with the JSON flag).
 * @internal
 */
export class MessageEncoder {
  /** Header flags that the last encoded message needs: JSON, TIMED, both or neither. */
  flags = 0;
  metaLength = 0;
  private bodyLength = 0;
  private meta: Uint8Array = NOTHING;
  /** The encoded body, or undefined if the body is in the scratch buffer. */
  private body: Uint8Array | undefined = NOTHING;
  private readonly scratch = new Uint8Array(SCRATCH_BYTES);
  private readonly metas = new MetaWriter();

  /**
   * Encodes a message and returns the combined size of metadata and body. Call `write` before the next `encode`.
   * @param log Receives a warning about a minor loss in a JSON body. Without it, such a loss is an error too.
   * @throws TrunklineError META_INVALID or BODY_INVALID.
   */
  encode(body: unknown, meta: Lenient<Partial<Meta>> = EMPTY_META, log?: Log): number {
    // Serialize before changing any state, because application code (`toJSON`, getters) may re-enter this encoder.
    const content = typeof body === 'string' || body === undefined ? body : (asBytes(body) ?? toJson(body, log));
    let flags = typeof content === 'string' && content !== body ? Flag.JSON : 0;
    if (meta === EMPTY_META) this.metaLength = 0;
    else flags |= this.encodeMeta(meta);
    this.flags = flags;
    if (typeof content === 'string') this.takeText(content);
    else this.take(content ?? NOTHING);
    return this.metaLength + this.bodyLength;
  }

  /**
   * Writes the encoded metadata and body at offset `at`. A binary body is copied by this call, so it must not change
   * after `encode`.
   */
  write(target: Uint8Array, at: number): void {
    if (this.metaLength > 0) copyBytes(this.meta, this.metaLength, target, at);
    copyBytes(this.body ?? this.scratch, this.bodyLength, target, at + this.metaLength);
    this.body = NOTHING;
  }

  private take(bytes: Uint8Array): void {
    this.body = bytes;
    this.bodyLength = bytes.length;
  }

  private takeText(text: string): void {
    const { length } = text;
    if (length > SCRATCH_BYTES / 3) {
      this.take(encoder.encode(text));
    } else {
      this.body = undefined;
      this.bodyLength = encoder.encodeInto(text, this.scratch).written;
    }
    // Skip the well-formedness check for ASCII, where the byte length equals the string length.
    if (this.bodyLength !== length && !isWellFormed(text)) {
      throw new TrunklineError('BODY_INVALID', 'the body contains a lone surrogate');
    }
  }

  /** Returns the header flags that the metadata needs. */
  private encodeMeta(meta: Lenient<Partial<Meta>>): number {
    const length = this.metas.write(meta);
    const bytes = length < 0 ? encodeMeta(meta) : this.metas.bytes;
    this.meta = bytes;
    this.metaLength = length < 0 ? bytes.length : length;
    return isTimed(meta) ? Flag.TIMED : 0;
  }
}

function asBytes(body: unknown): Uint8Array | undefined {
  if (body instanceof Uint8Array) return body;
  if (ArrayBuffer.isView(body)) return new Uint8Array(body.buffer, body.byteOffset, body.byteLength);
  return body instanceof ArrayBuffer ? new Uint8Array(body) : undefined;
}

function toJson(body: unknown, log: Log | undefined): string {
  let text: string | undefined;
  let loss: JsonLoss | undefined;
  try {
    text = writeJson(body);
    loss = jsonLoss(body);
  } catch (cause) {
    throw new TrunklineError('BODY_INVALID', `the body cannot be serialized as JSON: ${messageOf(cause)}`, { cause });
  }
  if (text === undefined) throw new TrunklineError('BODY_INVALID', `body must not be a ${typeof body}`);
  if (loss === undefined) return text;
  const where = loss.path === '' ? 'is' : `at ${loss.path} is`;
  const problem = `the body ${where} ${loss.what}, which JSON cannot represent`;
  if (!loss.isMinor || log === undefined)
    throw new TrunklineError('BODY_INVALID', `${problem}: convert it to bytes, a string or plain data`);
  warnOnce(log, `body ${loss.what}`, {}, `${problem}: sending it as JSON.stringify writes it`);
  return text;
}

const single = /* @__PURE__ */ new MessageEncoder();

/**
 * Encodes a body and returns its bytes with the required header flags.
 * @throws TrunklineError BODY_INVALID
 * @internal
 */
export function encodeBody(body: unknown): { bytes: Uint8Array; flags: number } {
  const bytes = new Uint8Array(single.encode(body));
  single.write(bytes, 0);
  return { bytes, flags: single.flags };
}

/**
 * Encodes a complete message into a new buffer.
 * @throws TrunklineError META_INVALID or BODY_INVALID.
 * @internal
 */
export function encodeMessage(header: Header, body?: unknown, meta?: Lenient<Partial<Meta>>, log?: Log): Uint8Array {
  const message = new Uint8Array(HEADER_BYTES + single.encode(body, meta, log));
  const flags = (header.flags ?? 0) | single.flags;
  writeHeader(message, 0, message.length, { ...header, flags, metaLength: single.metaLength });
  single.write(message, HEADER_BYTES);
  return message;
}

/**
 * Symbol keys for a message's internal fields, which hide the fields from copies, JSON and logs. Private `#` fields
 * would double the cost of creating a message.
 */
const BATCH = Symbol('batch');
const META = Symbol('meta');
const INSPECT = Symbol.for('nodejs.util.inspect.custom');

/**
 * A received data message: a response, a publish or an application-defined message. It is a lazily decoded view into
 * the received batch, so retaining the message keeps the whole batch in memory.
 */
export class DataMessage {
  private [META]: Meta | undefined = undefined;

  private readonly [BATCH]: Uint8Array;

  constructor(
    batch: Uint8Array,
    /** Offset of the message in `batch`. */
    readonly at: number,
  ) {
    this[BATCH] = batch;
  }

  /** The received buffer. It also contains other messages, so it is left out of clones and of the message's fields. */
  get batch(): Uint8Array {
    return this[BATCH];
  }

  /** Returns the fields that `console.log` shows. */
  [INSPECT](): object {
    return loggedMessage(this);
  }

  static {
    // A declared method would break subclasses and test doubles.
    Object.defineProperty(DataMessage.prototype, 'toJSON', {
      value(this: DataMessage) {
        return serializedMessage(this);
      },
      configurable: true,
      writable: true,
    });
  }

  /** Total size of the message including its header, in bytes. */
  get length(): number {
    return readU32(this[BATCH], this.at);
  }

  /** Protocol message type. Types 128..255 are application-defined. */
  get type(): number {
    return this[BATCH][this.at + OFFSET.type]!;
  }

  /** Raw flag bits of the header. */
  get flags(): number {
    return this[BATCH][this.at + OFFSET.flags]!;
  }

  /** Service code of the message. */
  get code(): number {
    return readU32(this[BATCH], this.at + OFFSET.code);
  }

  /** Line ID: the number in the header that identifies the subscription or consumer to which the message belongs. */
  get line(): number {
    return readU32(this[BATCH], this.at + OFFSET.line);
  }

  /** Sequence number of the message in its stream or queue. */
  get sequence(): number {
    return readU53(this[BATCH], this.at + OFFSET.sequence);
  }

  /**
   * For a response, a number that changes whenever the dispatcher requests the stream from a provider again. For a
   * queue message, the delivery count.
   */
  get generation(): number {
    return readU32(this[BATCH], this.at + OFFSET.generation);
  }

  /** Whether this response is the last one and completes the stream. */
  get final(): boolean {
    return (this.flags & Flag.FINAL) !== 0;
  }

  /** Whether the sender encoded the body as JSON. */
  get isJson(): boolean {
    return (this.flags & Flag.JSON) !== 0;
  }

  /**
   * The metadata (tag, key, attributes and content type), decoded on first access.
   * @throws TrunklineError META_INVALID on every access if the metadata is malformed.
   */
  get meta(): Meta {
    this[META] ??= decodeMeta(this[BATCH], metaStart(this[BATCH], this.at), bodyStart(this[BATCH], this.at));
    return this[META];
  }

  /** Tag set by the sender, or an empty string. */
  get tag(): string {
    return this.meta.tag;
  }

  /** Key set by the sender, or an empty string. */
  get key(): string {
    return this.meta.key;
  }

  /** Attributes set by the sender. */
  get attrs(): Meta['attrs'] {
    return this.meta.attrs;
  }

  /** Content type set by the sender, or an empty string. */
  get contentType(): string {
    return this.meta.contentType;
  }

  /**
   * Offset of the body in `batch`. To read a few fields of many small messages, read from `batch` directly, because
   * creating the `body` view costs more than the rest of receiving a message.
   */
  get bodyStart(): number {
    return bodyStart(this[BATCH], this.at);
  }

  /** Size of the body, in bytes. */
  get bodyLength(): number {
    return this.at + this.length - this.bodyStart;
  }

  /** The raw body, which may be empty. It is a view into the batch, not a copy. */
  get body(): Uint8Array {
    return this[BATCH].subarray(this.bodyStart, this.at + this.length);
  }

  /**
   * Decodes the body as UTF-8.
   * @throws TrunklineError BODY_INVALID if the body is not valid UTF-8.
   */
  text(): string {
    return decodeText(exactText, this.body);
  }

  /**
   * Parses the body as JSON, regardless of `isJson`. Returns undefined for an empty body. Integers beyond ±(2^53-1)
   * become bigints.
   * @throws TrunklineError BODY_INVALID if the body is not valid JSON.
   */
  json(): unknown {
    return decodeJson(this.body);
  }
}

/**
 * @throws TrunklineError BODY_INVALID
 * @internal
 */
export function decodeJson(bytes: Uint8Array): unknown {
  if (bytes.length === 0) return undefined;
  const text = decodeText(jsonText, bytes);
  try {
    return readJson(bytes, text);
  } catch (cause) {
    throw new TrunklineError('BODY_INVALID', `the body is not valid JSON: ${(cause as Error).message}`, { cause });
  }
}

function decodeText(decoder: typeof exactText, bytes: Uint8Array): string {
  try {
    return decoder.decode(bytes);
  } catch (cause) {
    throw new TrunklineError('BODY_INVALID', 'the body is not valid UTF-8', { cause });
  }
}

/**
 * Returns the key of the message at offset `at`, or an empty string if the message has no key or malformed metadata.
 * @internal
 */
export function messageKey(batch: Uint8Array, at: number): string {
  try {
    return decodeMeta(batch, metaStart(batch, at), bodyStart(batch, at)).key;
  } catch {
    return '';
  }
}
