import type { Lenient } from '../lenient.js';
import { isTimed, type Meta } from './meta.js';

const SCRATCH_BYTES = 4096;
/**
 * Maximum length of a string that the fast metadata encoder handles. Up to this length, every protobuf length prefix
 * fits in one byte.
 */
const MAX_TEXT = 48;
/** Maximum integer that stays exact when zigzag encoding doubles it. */
const MAX_INTEGER = 2 ** 51;

/*
 * Protobuf tag bytes (field number and wire type) from schemas/trunkline.proto:
 * Meta: tag 0a, key 12, attrs 1a { name 0a, value 12 }, content type 22, id 3a
 * Value: string 0a, int 10 (zigzag), double 21, bool 28
 */

/**
 * Fast encoder for typical metadata: short ASCII strings, numbers and booleans. It produces the same bytes as
 * `encodeMeta` in a quarter of the time and without allocating.
 * @internal
 */
export class MetaWriter {
  readonly bytes = new Uint8Array(SCRATCH_BYTES);
  private readonly view = new DataView(this.bytes.buffer);
  private at = 0;
  private busy = false;

  /** Encodes the metadata into `bytes` and returns the length, or -1 if the caller must fall back to `encodeMeta`. */
  write(meta: Lenient<Partial<Meta>>): number {
    // Guard against re-entry, because a getter in the application's metadata may send another message.
    if (this.busy || isTimed(meta)) return -1;
    this.busy = true;
    try {
      return this.writeMeta(meta) ? this.at : -1;
    } finally {
      this.busy = false;
    }
  }

  private writeMeta({ tag, key, attrs, contentType, id }: Lenient<Partial<Meta>>): boolean {
    this.at = 0;
    if (!this.text(0x0a, tag, true) || !this.text(0x12, key, true)) return false;
    if (attrs !== undefined && !this.attributes(attrs)) return false;
    return this.text(0x22, contentType, true) && this.text(0x3a, id, true);
  }

  private attributes(attrs: unknown): boolean {
    if (typeof attrs !== 'object' || attrs === null || Array.isArray(attrs)) return false;
    for (const name of Object.keys(attrs)) {
      const value: unknown = (attrs as Record<string, unknown>)[name];
      if (value === undefined || value === null) continue;
      // Ensure space for one attribute, which takes less than 128 bytes including its framing.
      if (this.at > SCRATCH_BYTES - 256) return false;
      const entry = this.at;
      this.bytes[entry] = 0x1a;
      this.at = entry + 2;
      if (!this.text(0x0a, name, false)) return false;
      const start = this.at;
      this.bytes[start] = 0x12;
      this.at = start + 2;
      if (!this.value(value)) return false;
      this.bytes[start + 1] = this.at - start - 2;
      this.bytes[entry + 1] = this.at - entry - 2;
    }
    return true;
  }

  private value(value: unknown): boolean {
    if (typeof value === 'number') {
      if (Number.isInteger(value) && !Object.is(value, -0) && Math.abs(value) < 2 ** 53) return this.integer(value);
      this.bytes[this.at] = 0x21;
      this.view.setFloat64(this.at + 1, value, true);
      this.at += 9;
      return true;
    }
    if (typeof value === 'boolean') {
      this.bytes[this.at] = 0x28;
      this.bytes[this.at + 1] = value ? 1 : 0;
      this.at += 2;
      return true;
    }
    return typeof value === 'string' && this.text(0x0a, value, false);
  }

  private integer(value: number): boolean {
    if (Math.abs(value) > MAX_INTEGER) return false;
    let rest = value < 0 ? -2 * value - 1 : 2 * value;
    this.bytes[this.at++] = 0x10;
    while (rest > 127) {
      this.bytes[this.at++] = (rest % 128) | 128;
      rest = Math.floor(rest / 128);
    }
    this.bytes[this.at++] = rest;
    return true;
  }

  /** Writes a short ASCII string field. An empty optional string is omitted. */
  private text(field: number, text: unknown, optional: boolean): boolean {
    if (optional && (text === undefined || text === '')) return true;
    if (typeof text !== 'string' || text.length > MAX_TEXT) return false;
    const { bytes } = this;
    let { at } = this;
    bytes[at++] = field;
    bytes[at++] = text.length;
    for (let index = 0; index < text.length; index++) {
      const unit = text.charCodeAt(index);
      if (unit > 127) return false;
      bytes[at++] = unit;
    }
    this.at = at;
    return true;
  }
}
