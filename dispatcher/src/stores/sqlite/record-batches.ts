import { crc32 } from 'node:zlib';
import type { RecordSet } from '../../queues/storage/record-set.js';
import type { Damage } from '../../queues/storage/store.js';

/**
 * SQL aggregate that packs many key-value records into one blob, which avoids allocating two buffers per record. Each
 * record is encoded as key length, value length and checksum (8 hexadecimal digits each), then key and value.
 */
export const PACK_RECORDS = `CAST(group_concat(
  printf('%08x%08x%08x', length(CAST(key AS BLOB)), length(CAST(value AS BLOB)), sum & 4294967295)
    || ifnull(key, '') || ifnull(value, ''), '') AS BLOB)`;
const DIGITS = 8;
/** Offset of the key in a packed record. */
const HEAD = 3 * DIGITS;

function hexAt(bytes: Uint8Array, offset: number): number {
  let value = 0;
  for (let at = offset; at < offset + DIGITS; at++) {
    const digit = bytes[at]!;
    value = value * 16 + (digit & 15) + (digit > 0x39 ? 9 : 0);
  }
  return value;
}

/** A blob of packed key-value records, and the offsets of the selected records in it. */
interface Part {
  readonly batch: Buffer;
  readonly offsets: readonly number[];
  /** The first bytes of the keys in the blob, which let a search skip most blobs. */
  readonly initials: ReadonlySet<number>;
}

/** Records that stay packed in the blobs read at startup. The values that the set yields share memory with the blobs. */
export class PackedRecords implements RecordSet {
  constructor(private parts: readonly Part[]) {}

  copy(): PackedRecords {
    return new PackedRecords(this.parts);
  }

  take(prefix: string): PackedRecords {
    const wanted = Buffer.from(prefix);
    const taken: Part[] = [];
    const left: Part[] = [];
    for (const part of this.parts) {
      const { batch, offsets, initials } = part;
      if (wanted.length > 0 && !initials.has(wanted[0]!)) {
        left.push(part);
        continue;
      }
      const matching: number[] = [];
      const others: number[] = [];
      for (const at of offsets) (hasPrefix(batch, at, wanted) ? matching : others).push(at);
      if (matching.length === 0) left.push(part);
      else if (matching.length === offsets.length) taken.push(part);
      else {
        // A copy has no spare capacity.
        taken.push({ ...part, offsets: matching.slice() });
        left.push({ ...part, offsets: others.slice() });
      }
    }
    this.parts = left;
    return new PackedRecords(taken);
  }

  *[Symbol.iterator](): Generator<readonly [key: string, value: Uint8Array]> {
    for (const { batch, offsets } of this.parts) {
      const { buffer, byteOffset } = batch;
      for (const at of offsets) {
        const valueAt = at + HEAD + hexAt(batch, at);
        const value = new Uint8Array(buffer, byteOffset + valueAt, hexAt(batch, at + DIGITS));
        yield [batch.toString('utf8', at + HEAD, valueAt), value];
      }
    }
  }
}

function hasPrefix(batch: Uint8Array, at: number, prefix: Uint8Array): boolean {
  for (let index = 0; index < prefix.length; index++) if (batch[at + HEAD + index] !== prefix[index]) return false;
  return hexAt(batch, at) >= prefix.length;
}

/** Finds the key-value records in the blobs read at startup, and verifies their checksums. */
export function unpackRecords(batches: readonly Uint8Array[]): { records: PackedRecords; damages: Damage[] } {
  const parts: Part[] = [];
  const damages: Damage[] = [];
  for (const { buffer, byteOffset, byteLength } of batches) {
    const batch = Buffer.from(buffer, byteOffset, byteLength);
    const offsets: number[] = [];
    for (let at = 0; at < byteLength;) {
      const keyAt = at + HEAD;
      const valueAt = keyAt + hexAt(batch, at);
      const end = valueAt + hexAt(batch, at + DIGITS);
      const sum = hexAt(batch, at + 2 * DIGITS);
      // Store formats 1 to 3 wrote a checksum of 0 for a record with an empty value.
      const isOldEmpty = end === valueAt && sum === 0;
      if (isOldEmpty || crc32(new Uint8Array(buffer, byteOffset + keyAt, end - keyAt)) === sum) offsets.push(at);
      else {
        const key = JSON.stringify(batch.toString('utf8', keyAt, valueAt));
        damages.push({ queue: undefined, first: 0, last: 0, message: `record ${key} is corrupt (checksum mismatch)` });
      }
      at = end;
    }
    parts.push({ batch, offsets, initials: new Set(offsets.map((at) => batch[at + HEAD]!)) });
  }
  return { records: new PackedRecords(parts), damages };
}
