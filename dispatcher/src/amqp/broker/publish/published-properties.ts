import { readU16BE, readU32BE } from '../../codec/big-endian.js';
import { CONTENT, decodeHeaders, Property } from '../../codec/content.js';
import { AmqpError } from '../../codec/reply.js';
import { EMPTY_TABLE, type FieldTable } from '../../codec/table.js';
import { decodeText } from '../../codec/text.js';

const NOTHING = new Uint8Array(0);
const LETTER_B = 66;
const LETTER_C = 67;
/** Maximum message expiration in milliseconds (ten years), the same as in RabbitMQ. */
const MAX_TIME = 315_360_000_000;

/** Flags of the message properties that the broker acts on. Most messages have none of these properties. */
export const BROKER_PROPERTIES =
  Property.headers | Property.priority | Property.replyTo | Property.expiration | Property.userId;

/**
 * Reads the properties of a published message that the broker acts on. One instance is reused per channel, and strings
 * and headers are decoded only on demand.
 */
export class PublishedProperties {
  priority = 0;
  private bytes: Uint8Array = NOTHING;
  private headersAt = 0;
  private replyToAt = 0;
  private expirationAt = 0;
  private userIdAt = 0;

  /**
   * Locates the properties of a message. The caller must have verified that the properties fit the content header
   * frame.
   */
  read(bytes: Uint8Array, headerStart: number): void {
    this.bytes = bytes;
    this.priority = 0;
    this.headersAt = 0;
    this.replyToAt = 0;
    this.expirationAt = 0;
    this.userIdAt = 0;
    const flags = readU16BE(bytes, headerStart + CONTENT.flags);
    if ((flags & BROKER_PROPERTIES) !== 0) this.find(flags, headerStart + CONTENT.properties);
  }

  /** Scans the properties in wire order, up to `user_id`, the last property that the broker needs. */
  private find(flags: number, start: number): void {
    const { bytes } = this;
    let at = start;
    for (let flag: number = Property.contentType; flag >= Property.userId; flag >>>= 1) {
      if ((flags & flag) === 0) continue;
      if (flag === Property.headers) {
        this.headersAt = at;
        at += 4 + readU32BE(bytes, at);
      } else if (flag === Property.priority) this.priority = bytes[at++]!;
      else if (flag === Property.deliveryMode) at++;
      else if (flag === Property.timestamp) at += 8;
      else {
        if (flag === Property.replyTo) this.replyToAt = at;
        else if (flag === Property.expiration) this.expirationAt = at;
        else if (flag === Property.userId) this.userIdAt = at;
        at += 1 + bytes[at]!;
      }
    }
  }

  /** Drops the reference to the message, which may be large. */
  release(): void {
    this.bytes = NOTHING;
  }

  private text(at: number): string | undefined {
    return at === 0 ? undefined : decodeText(this.bytes.subarray(at + 1, at + 1 + this.bytes[at]!));
  }

  get replyTo(): string | undefined {
    return this.text(this.replyToAt);
  }

  get userId(): string | undefined {
    return this.text(this.userIdAt);
  }

  /**
   * Time to live of the message, in milliseconds.
   * @throws AmqpError PRECONDITION_FAILED
   */
  get timeToLive(): number | undefined {
    return parseExpiration(this.text(this.expirationAt));
  }

  /** The message's headers. A malformed header table is treated as empty. */
  get headers(): FieldTable {
    const { bytes, headersAt: at } = this;
    return at === 0
      ? EMPTY_TABLE
      : (decodeHeaders(bytes.subarray(at + 4, at + 4 + readU32BE(bytes, at))) ?? EMPTY_TABLE);
  }

  /** Fast check for a possible CC or BCC header, which avoids decoding the headers of most messages. */
  get mayHaveCopies(): boolean {
    const { bytes, headersAt } = this;
    if (headersAt === 0) return false;
    const end = headersAt + 4 + readU32BE(bytes, headersAt);
    for (let at = headersAt + 6; at < end; at++) {
      if (bytes[at] !== LETTER_C || bytes[at - 1] !== LETTER_C) continue;
      // A header name is preceded by its length.
      if (bytes[at - 2] === 2 || (bytes[at - 2] === LETTER_B && bytes[at - 3] === 3)) return true;
    }
    return false;
  }
}

/**
 * Parses the `expiration` property and returns the message's time to live in milliseconds. A value of 0 becomes 1 ms,
 * so that a consumer that is already waiting receives the message before it expires.
 * @throws AmqpError PRECONDITION_FAILED
 */
export function parseExpiration(given: string | undefined): number | undefined {
  if (given === undefined) return undefined;
  const time = /^\+?[0-9]+$/.test(given) ? Number(given) : Number.NaN;
  if (time <= MAX_TIME) return Math.max(1, time);
  const why = Number.isNaN(time)
    ? 'expected a non-negative integer number of milliseconds'
    : 'the maximum is ten years';
  throw new AmqpError('PRECONDITION_FAILED', `invalid expiration '${given}': ${why}`);
}
