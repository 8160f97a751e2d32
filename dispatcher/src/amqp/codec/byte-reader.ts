import { readU16BE, readU32BE } from './big-endian.js';
import { AmqpError } from './reply.js';
import { decodeText, decodeUtf8 } from './text.js';

/** Bounds-checked reader for AMQP wire data. Methods throw AmqpError SYNTAX_ERROR on truncated or malformed input. */
export class ByteReader {
  private dataView: DataView | undefined = undefined;

  constructor(
    readonly bytes: Uint8Array,
    public at = 0,
    readonly end = bytes.length,
  ) {}

  /** Most frames and records contain only strings and unsigned integers, which are read without a DataView. */
  private get view(): DataView {
    const { bytes } = this;
    this.dataView ??= new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    return this.dataView;
  }

  get left(): number {
    return this.end - this.at;
  }

  /** Consumes `length` bytes and returns their start offset. */
  take(length: number): number {
    const { at } = this;
    if (length > this.end - at) throw new AmqpError('SYNTAX_ERROR', 'a field extends past the end of its frame');
    this.at = at + length;
    return at;
  }

  u8(): number {
    return this.bytes[this.take(1)]!;
  }

  i8(): number {
    return this.view.getInt8(this.take(1));
  }

  u16(): number {
    return readU16BE(this.bytes, this.take(2));
  }

  i16(): number {
    return this.view.getInt16(this.take(2));
  }

  u32(): number {
    return readU32BE(this.bytes, this.take(4));
  }

  i32(): number {
    return this.view.getInt32(this.take(4));
  }

  u64(): number | bigint {
    return exact(this.view.getBigUint64(this.take(8)));
  }

  i64(): number | bigint {
    return exact(this.view.getBigInt64(this.take(8)));
  }

  f32(): number {
    return this.view.getFloat32(this.take(4));
  }

  f64(): number {
    return this.view.getFloat64(this.take(8));
  }

  /** Reads a short string of up to 255 bytes, such as a name or routing key. The bytes need not be UTF-8. */
  shortText(): string {
    const length = this.u8();
    const at = this.take(length);
    return shortAscii(this.bytes, at, length) ?? decodeText(this.bytes.subarray(at, at + length));
  }

  /** Reads a length-prefixed byte array. The result is a copy that does not share the input buffer. */
  longBytes(): Uint8Array {
    const length = this.u32();
    const at = this.take(length);
    return new Uint8Array(this.bytes.subarray(at, at + length));
  }

  /** Reads a long string. Returns the raw bytes if they are not valid UTF-8. */
  longText(): string | Uint8Array {
    const length = this.u32();
    const at = this.take(length);
    const bytes = this.bytes.subarray(at, at + length);
    return decodeUtf8(bytes) ?? new Uint8Array(bytes);
  }
}

/** V8 represents a longer concatenation as a tree of strings, which is slower to use and takes more memory. */
const MAX_CONCATENATED = 12;

/** Decodes a few ASCII characters without a call into native code. Returns undefined for any other input. */
function shortAscii(bytes: Uint8Array, at: number, length: number): string | undefined {
  if (length > MAX_CONCATENATED) return undefined;
  let text = '';
  for (let index = at; index < at + length; index++) {
    const byte = bytes[index]!;
    if (byte > 127) return undefined;
    text += String.fromCharCode(byte);
  }
  return text;
}

/** Converts a bigint to a number if the conversion is exact. */
function exact(value: bigint): number | bigint {
  const number = Number(value);
  return Number.isSafeInteger(number) ? number : value;
}
