import { AmqpError } from './reply.js';
import { encodeText, MAX_SHORT } from './text.js';

/**
 * Writes AMQP values to a growing buffer. Intended for infrequent frames. Deliveries are encoded directly into the
 * output buffer.
 */
export class ByteWriter {
  private bytes: Uint8Array;
  private view: DataView;
  length = 0;

  constructor(capacity = 256) {
    this.bytes = new Uint8Array(capacity);
    this.view = new DataView(this.bytes.buffer);
  }

  /** Reserves `length` bytes and returns their start offset. */
  private grow(length: number): number {
    const at = this.length;
    this.length = at + length;
    if (this.length > this.bytes.length) {
      const larger = new Uint8Array(Math.max(this.length, this.bytes.length * 2));
      larger.set(this.bytes);
      this.bytes = larger;
      this.view = new DataView(larger.buffer);
    }
    return at;
  }

  /** Returns a view of the bytes written so far. The view is valid only until the next write. */
  result(): Uint8Array {
    return this.bytes.subarray(0, this.length);
  }

  u8(value: number): void {
    const at = this.grow(1);
    this.view.setUint8(at, value);
  }

  u16(value: number): void {
    const at = this.grow(2);
    this.view.setUint16(at, value);
  }

  u32(value: number): void {
    const at = this.grow(4);
    this.view.setUint32(at, value);
  }

  u64(value: number | bigint): void {
    const at = this.grow(8);
    this.view.setBigUint64(at, BigInt.asUintN(64, BigInt(value)));
  }

  f32(value: number): void {
    const at = this.grow(4);
    this.view.setFloat32(at, value);
  }

  f64(value: number): void {
    const at = this.grow(8);
    this.view.setFloat64(at, value);
  }

  raw(bytes: Uint8Array): void {
    const at = this.grow(bytes.length);
    this.bytes.set(bytes, at);
  }

  /** @throws AmqpError SYNTAX_ERROR if the string is longer than 255 bytes. */
  shortText(text: string): void {
    const bytes = encodeText(text);
    if (bytes.length > MAX_SHORT)
      throw new AmqpError('SYNTAX_ERROR', 'a short string must not be longer than 255 bytes');
    this.u8(bytes.length);
    this.raw(bytes);
  }

  longText(text: string | Uint8Array): void {
    const bytes = typeof text === 'string' ? encodeText(text) : text;
    this.u32(bytes.length);
    this.raw(bytes);
  }

  /** Writes the output of `write`, prefixed with its length as a u32. */
  lengthPrefixed(write: () => void): void {
    const at = this.grow(4);
    write();
    this.view.setUint32(at, this.length - at - 4);
  }
}
