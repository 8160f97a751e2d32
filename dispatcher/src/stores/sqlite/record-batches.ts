import { crc32 } from 'node:zlib';
import type { Damage } from '../../queues/storage/store.js';

/**
 * SQL aggregate that packs many key-value records into one blob, which avoids allocating two buffers per record. Each
 * record is encoded as key length, value length and checksum (8 hexadecimal digits each), then key and value.
 */
export const PACK_RECORDS = `CAST(group_concat(
  printf('%08x%08x%08x', length(CAST(key AS BLOB)), length(CAST(value AS BLOB)), sum & 4294967295)
    || ifnull(key, '') || ifnull(value, ''), '') AS BLOB)`;
const DIGITS = 8;

function hexAt(bytes: Uint8Array, offset: number): number {
  let value = 0;
  for (let at = offset; at < offset + DIGITS; at++) {
    const digit = bytes[at]!;
    value = value * 16 + (digit & 15) + (digit > 0x39 ? 9 : 0);
  }
  return value;
}

/**
 * Unpacks key-value records from the blobs read at startup, and verifies their checksums. The returned values share
 * memory with the blobs.
 */
export function unpackRecords(batches: readonly Uint8Array[]): { records: Map<string, Uint8Array>; damages: Damage[] } {
  const records = new Map<string, Uint8Array>();
  const damages: Damage[] = [];
  for (const batch of batches) {
    const { buffer, byteOffset, byteLength } = batch;
    const text = Buffer.from(buffer, byteOffset, byteLength);
    for (let at = 0; at < byteLength; ) {
      const keyAt = at + 3 * DIGITS;
      const valueAt = keyAt + hexAt(batch, at);
      const end = valueAt + hexAt(batch, at + DIGITS);
      const key = text.toString('utf8', keyAt, valueAt);
      const sum = hexAt(batch, at + 2 * DIGITS);
      // Store formats 1 to 3 wrote a checksum of 0 for a record with an empty value.
      const isOldEmpty = end === valueAt && sum === 0;
      if (isOldEmpty || crc32(new Uint8Array(buffer, byteOffset + keyAt, end - keyAt)) === sum) {
        records.set(key, new Uint8Array(buffer, byteOffset + valueAt, end - valueAt));
      } else {
        const message = `record ${JSON.stringify(key)} is corrupt (checksum mismatch)`;
        damages.push({ queue: undefined, first: 0, last: 0, message });
      }
      at = end;
    }
  }
  return { records, damages };
}
