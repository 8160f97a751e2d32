import { keyOf, type Random } from '@trunkline/proto/internal';

const PATTERN = 'xxxxxxxx-xxxx-4xxx-yxxx-xxxxxxxxxxxx';
const DIGITS = '0123456789abcdef';
/** Number of UUIDs whose random bytes are drawn together, because each draw takes microseconds. */
const BATCH = 32;

/** Generates UUIDs of version 4. Browsers have `crypto.randomUUID` only on secure pages. */
export class Uuids {
  private bytes: Uint8Array | undefined = undefined;
  private used = BATCH;

  constructor(private readonly random: Random) {}

  next(): string {
    if (this.used === BATCH) {
      this.bytes = this.random.bytes(BATCH * PATTERN.length);
      this.used = 0;
    }
    const bytes = this.bytes!;
    const start = this.used++ * PATTERN.length;
    for (let index = 0; index < PATTERN.length; index++) {
      const [symbol, byte] = [PATTERN[index], bytes[start + index]!];
      const digit = symbol === 'y' ? 8 + (byte & 3) : byte & 15;
      bytes[start + index] = symbol === 'x' || symbol === 'y' ? DIGITS.charCodeAt(digit) : PATTERN.charCodeAt(index);
    }
    return keyOf(bytes, start, start + PATTERN.length);
  }
}
