import { keyOf } from './params.js';

const SCRATCH_BYTES = 1024;
/** Maximum length that fits in a one-byte varint. */
const MAX_SHORT = 127;
/** Maximum varint sizes in bytes, for values up to 2^53-1 and up to 2^32-1. */
const MAX_VARINT_BYTES = 8;
const MAX_U32_BYTES = 5;

/*
 * Allocation-free protobuf reader and writer for high-volume payloads. Both support only short, simple fields. For any
 * other field they set their `odd` flag, and the caller falls back to the generated codec, which produces the same
 * bytes and values.
 */

/**
 * Reads the fields of one payload, or the values of one record, in order.
 * @internal
 */
export class FieldReader {
  /** Set when a field is malformed or unsupported. All values read from the payload must then be discarded. */
  odd = false;
  private bytes: Uint8Array = new Uint8Array(0);
  private at = 0;
  private end = 0;

  begin(bytes: Uint8Array, start: number, end: number): void {
    this.bytes = bytes;
    this.at = start;
    this.end = end;
    this.odd = false;
  }

  /**
   * Returns `fields`, or undefined if reading failed. Releases the input, so that the reader does not keep a batch in
   * memory.
   */
  finish<T>(fields: T): T | undefined {
    this.bytes = NOTHING;
    return this.odd ? undefined : fields;
  }

  get more(): boolean {
    return this.at < this.end && !this.odd;
  }

  /** Reads a one-byte tag (field number and wire type), which covers field numbers up to 15. */
  tag(): number {
    return this.bytes[this.at++]!;
  }

  /** Reads the second byte of the tag of a field from 16 to 31, and its boolean value. */
  highFlag(): boolean {
    if (this.tag() !== 1) this.odd = true;
    return this.varint() !== 0;
  }

  /** Reads a varint up to 2^53-1. */
  varint(): number {
    const { bytes, end } = this;
    let value = 0;
    let scale = 1;
    for (let read = 0; read < MAX_VARINT_BYTES && this.at < end; read++) {
      const byte = bytes[this.at++]!;
      value += (byte & 127) * scale;
      if (byte < 128 && value <= Number.MAX_SAFE_INTEGER) return value;
      scale *= 128;
    }
    this.odd = true;
    return 0;
  }

  u32(): number {
    const value = this.varint();
    if (value > 0xffffffff) this.odd = true;
    return value;
  }

  /** Appends a packed list of varints to `values`, because a list may be split over several fields. */
  packed(values: number[]): number[] {
    const length = this.length();
    const end = this.at + length;
    while (this.at < end && !this.odd) values.push(this.varint());
    if (this.at !== end) this.odd = true;
    return values;
  }

  /** Reads length-prefixed bytes as a view. */
  view(): Uint8Array {
    const length = this.length();
    if (length === 0) return NOTHING;
    this.at += length;
    return this.bytes.subarray(this.at - length, this.at);
  }

  /** Reads length-prefixed bytes as a binary string (see `paramsKey`). */
  key(): string {
    const length = this.length();
    this.at += length;
    return keyOf(this.bytes, this.at - length, this.at);
  }

  /** Reads an ASCII string. A non-ASCII string marks the payload as unsupported by this reader. */
  text(): string {
    const { bytes } = this;
    const length = this.length();
    const start = this.at;
    this.at += length;
    for (let index = start; index < this.at; index++) if (bytes[index]! > 127) this.odd = true;
    return keyOf(bytes, start, this.at);
  }

  /** Reads the length prefix of a field. */
  length(): number {
    const length = this.varint();
    if (length <= this.end - this.at) return length;
    this.odd = true;
    return 0;
  }

  /** Current read offset, used to find the end of a nested message. */
  get position(): number {
    return this.at;
  }
}

/** Writes the fields of one payload, omitting fields that have the default value. */
export class FieldWriter {
  odd = false;
  private readonly bytes = new Uint8Array(SCRATCH_BYTES);
  private at = 0;

  begin(): this {
    this.at = 0;
    this.odd = false;
    return this;
  }

  /** Returns a copy of the encoded payload. */
  done(): Uint8Array {
    return this.bytes.slice(0, this.at);
  }

  /** Scratch buffer whose first `length` bytes are the payload. Valid until the next `begin`. */
  get scratch(): Uint8Array {
    return this.bytes;
  }

  get length(): number {
    return this.at;
  }

  /** Writes a u32 field, unless the value is zero. */
  number(tag: number, value: number): this {
    if (value === 0) return this;
    if (!(value > 0 && value <= 0xffffffff) || !Number.isInteger(value) || !this.fits(MAX_U32_BYTES)) {
      this.odd = true;
      return this;
    }
    this.bytes[this.at++] = tag;
    let rest = value;
    while (rest > 127) {
      this.bytes[this.at++] = (rest & 127) | 128;
      rest >>>= 7;
    }
    this.bytes[this.at++] = rest;
    return this;
  }

  /** Writes a u64 field of up to 2^53-1, unless the value is zero. */
  u64(tag: number, value: number): this {
    if (value <= 0xffffffff) return this.number(tag, value);
    if (this.fits(1)) this.bytes[this.at++] = tag;
    return this.varint(value);
  }

  /** Writes a packed list of u64 values, unless the list is empty. */
  packed(tag: number, values: readonly number[]): this {
    if (values.length === 0) return this;
    const from = this.open(tag);
    for (let index = 0; index < values.length && !this.odd; index++) this.varint(values[index]!);
    return this.close(from);
  }

  /** Supports a list of any other type only if it is empty. */
  emptyList(_tag: number, values: readonly unknown[]): this {
    if (values.length > 0) this.odd = true;
    return this;
  }

  private varint(value: number): this {
    if (!Number.isSafeInteger(value) || value < 0 || !this.fits(MAX_VARINT_BYTES)) {
      this.odd = true;
      return this;
    }
    let rest = value;
    for (; rest > 127; rest = Math.floor(rest / 128)) this.bytes[this.at++] = (rest & 127) | 128;
    this.bytes[this.at++] = rest;
    return this;
  }

  flag(tag: number, value: boolean): this {
    return this.number(tag, value ? 1 : 0);
  }

  /** Like `flag`, for the fields 16 to 31. Their tags have a second byte, which is 1. */
  highFlag(tag: number, value: boolean): this {
    if (value && this.fits(1)) this.bytes[this.at++] = tag;
    return this.flag(1, value);
  }

  /** Writes a bytes field, unless the value is empty. */
  block(tag: number, value: Uint8Array): this {
    const { length } = value;
    if (length === 0 || !this.opens(tag, length)) return this;
    const { bytes } = this;
    let { at } = this;
    for (let index = 0; index < length; index++) bytes[at++] = value[index]!;
    this.at = at;
    return this;
  }

  /** Like `block`, for a field from 16 to 31, whose tag has a second byte. */
  highBlock(tag: number, value: Uint8Array): this {
    if (value.length > 0 && this.fits(1)) this.bytes[this.at++] = tag;
    return this.block(1, value);
  }

  /** Writes an ASCII string field, or a binary string if `wide` is true. An empty string is omitted. */
  text(tag: number, value: string, wide = false): this {
    const { length } = value;
    if (length === 0 || !this.opens(tag, length)) return this;
    const maxUnit = wide ? 255 : 127;
    const { bytes } = this;
    let { at } = this;
    for (let index = 0; index < length; index++) {
      const unit = value.charCodeAt(index);
      if (unit > maxUnit) this.odd = true;
      bytes[at++] = unit;
    }
    this.at = at;
    return this;
  }

  /** Starts a nested message and returns the offset to pass to `close`. */
  open(tag: number): number {
    if (!this.fits(2)) return this.at;
    this.bytes[this.at] = tag;
    this.at += 2;
    return this.at;
  }

  close(from: number): this {
    const length = this.at - from;
    if (length > MAX_SHORT) this.odd = true;
    else this.bytes[from - 1] = length;
    return this;
  }

  private opens(tag: number, length: number): boolean {
    if (length > MAX_SHORT || !this.fits(length + 2)) {
      this.odd = true;
      return false;
    }
    this.bytes[this.at++] = tag;
    this.bytes[this.at++] = length;
    return true;
  }

  private fits(length: number): boolean {
    if (this.at + length < SCRATCH_BYTES) return true;
    this.odd = true;
    return false;
  }
}

const NOTHING = new Uint8Array(0);
