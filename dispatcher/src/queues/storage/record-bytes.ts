import { FieldReader, TrunklineError } from '@trunkline/proto/internal';

const encoder = new TextEncoder();
const decoder = new TextDecoder('utf-8', { fatal: true });

/** Encodes store records. Integers up to 2^53-1 are varints, and strings and byte arrays are length-prefixed. */
export class RecordWriter {
  private buffer = new Uint8Array(64);
  private at = 0;

  integer(value: number): this {
    if (this.at + 8 > this.buffer.length) this.reserve(8);
    let rest = value;
    while (rest > 127) {
      this.buffer[this.at++] = (rest & 127) | 128;
      rest = Math.floor(rest / 128);
    }
    this.buffer[this.at++] = rest;
    return this;
  }

  bytes(value: Uint8Array): this {
    this.integer(value.length);
    this.reserve(value.length);
    this.buffer.set(value, this.at);
    this.at += value.length;
    return this;
  }

  text(value: string): this {
    return value === '' ? this.integer(0) : this.bytes(encoder.encode(value));
  }

  /** Starts another record in the same buffer. */
  reset(): this {
    this.at = 0;
    return this;
  }

  finish(): Uint8Array {
    return this.buffer.slice(0, this.at);
  }

  private reserve(length: number): void {
    if (this.at + length <= this.buffer.length) return;
    const larger = new Uint8Array(Math.max(this.buffer.length * 2, this.at + length));
    larger.set(this.buffer);
    this.buffer = larger;
  }
}

/** Decodes records written by `RecordWriter`. Methods throw TrunklineError STORE_DAMAGED on malformed input. */
export class RecordReader {
  private readonly fields = new FieldReader();

  constructor(bytes: Uint8Array) {
    this.fields.begin(bytes, 0, bytes.length);
  }

  get done(): boolean {
    return !this.fields.more;
  }

  integer(): number {
    const value = this.fields.varint();
    if (this.fields.odd) throw damaged();
    return value;
  }

  text(): string {
    const bytes = this.fields.view();
    if (this.fields.odd) throw damaged();
    try {
      return decoder.decode(bytes);
    } catch {
      throw damaged();
    }
  }
}

function damaged(): TrunklineError {
  return new TrunklineError('STORE_DAMAGED', 'a record of the store cannot be read');
}
