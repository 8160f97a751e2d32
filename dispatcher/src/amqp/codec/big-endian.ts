/** Reads a big-endian u16. The functions in this file do not check bounds, so the caller must. */
export function readU16BE(bytes: Uint8Array, at: number): number {
  return (bytes[at]! << 8) | bytes[at + 1]!;
}

export function readU32BE(bytes: Uint8Array, at: number): number {
  return ((bytes[at]! << 24) | (bytes[at + 1]! << 16) | (bytes[at + 2]! << 8) | bytes[at + 3]!) >>> 0;
}

/** Reads a big-endian u64. Returns Infinity if the value is too large to be a safe integer. */
export function readU64BE(bytes: Uint8Array, at: number): number {
  const high = readU32BE(bytes, at);
  return high > 0x1fffff ? Number.POSITIVE_INFINITY : high * 0x1_0000_0000 + readU32BE(bytes, at + 4);
}

/** Writes an integer of up to 2^53 as a big-endian u64. */
export function writeU64BE(view: DataView, at: number, value: number): void {
  view.setUint32(at, Math.floor(value / 0x1_0000_0000));
  view.setUint32(at + 4, value >>> 0);
}
