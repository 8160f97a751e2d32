const INITIAL_BYTES = 64 * 1024;
/** Maximum number of UTF-8 bytes per UTF-16 code unit. */
const MAX_UNIT_BYTES = 3;

/** A growable buffer for appending strings and bytes. */
export class ByteBuffer {
  size = 0;
  private buffer: Buffer = Buffer.allocUnsafe(INITIAL_BYTES);

  /** A view of the buffered bytes, valid until the next `write` or `clear`. */
  get bytes(): Buffer {
    return this.buffer.subarray(0, this.size);
  }

  get capacity(): number {
    return this.buffer.length;
  }

  /** Appends a copy of `part`. */
  write(part: string | Uint8Array): void {
    if (typeof part === 'string') {
      this.reserve(part.length * MAX_UNIT_BYTES);
      this.size += this.buffer.write(part, this.size);
    } else {
      this.reserve(part.length);
      this.buffer.set(part, this.size);
      this.size += part.length;
    }
  }

  clear(): void {
    this.size = 0;
  }

  private reserve(length: number): void {
    const needed = this.size + length;
    if (needed <= this.buffer.length) return;
    const longer = Buffer.allocUnsafe(Math.max(needed, this.buffer.length * 2));
    this.buffer.copy(longer, 0, 0, this.size);
    this.buffer = longer;
  }
}
