import { crc32 } from 'node:zlib';

const head = new Float64Array(3);
const headBytes = new Uint8Array(head.buffer);

/**
 * Computes the checksum of a chunk of messages. The queue ID and sequence numbers are included, so a chunk read from
 * the wrong place also fails the check.
 */
export function chunkSum(queue: number, first: number, last: number, bytes: Uint8Array): number {
  head[0] = queue;
  head[1] = first;
  head[2] = last;
  return crc32(bytes, crc32(headBytes));
}

/** Checksum of a record's UTF-8 key followed by its value. */
export function recordSum(key: Uint8Array, value: Uint8Array): number {
  // For an empty array, `crc32` may return 0 instead of the running checksum.
  return value.length === 0 ? crc32(key) : crc32(value, crc32(key));
}
