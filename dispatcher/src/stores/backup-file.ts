import { createHash } from 'node:crypto';
import { TrunklineError } from '@trunkline/proto/errors';

/**
 * The format of a backup file.
 *
 * | bytes | content |
 * |---|---|
 * | 1,024 | two lines of text, padded with spaces: `Trunkline backup 1`, and a `BackupHeader` as JSON |
 * | `bytes` | the SQLite database |
 * | 32 | SHA-256 of everything before it |
 */
const MAGIC = 'Trunkline backup ';
const FORMAT = 1;
const HEADER_BYTES = 1024;
const CHECKSUM_BYTES = 32;

export interface BackupHeader {
  /** Size of the database in bytes. */
  readonly bytes: number;
  /** Start of the backup, as Unix time in milliseconds. */
  readonly date: number;
  /** Version of the dispatcher. */
  readonly version: string;
  /** The cluster node whose store was backed up. */
  readonly node?: string | undefined;
}

/** Yields the contents of a backup file, given the parts of its database. */
export async function* encodeBackup(
  { bytes, date, version, node }: BackupHeader,
  database: AsyncIterable<Uint8Array>,
): AsyncGenerator<Uint8Array> {
  const header = Buffer.alloc(HEADER_BYTES, ' ');
  header.write(`${MAGIC}${FORMAT}\n${JSON.stringify({ bytes, date, version, node })}\n`);
  const hash = createHash('sha256').update(header);
  yield header;
  for await (const part of database) {
    hash.update(part);
    yield part;
  }
  yield hash.digest();
}

const rejected = (message: string) => new TrunklineError('STORE_DAMAGED', message);

/** Extracts the database from a backup file that arrives in parts. Methods throw STORE_DAMAGED for an invalid file. */
export class BackupDecoder {
  header: BackupHeader | undefined = undefined;
  private readonly hash = createHash('sha256');
  private readonly head = Buffer.alloc(HEADER_BYTES);
  private readonly checksum = Buffer.alloc(CHECKSUM_BYTES);
  private position = 0;

  /** Takes the next part of the file, and returns the bytes in it that belong to the database. */
  push(part: Uint8Array): Uint8Array {
    const start = this.position;
    this.position += part.length;
    const between = (from: number, to: number) => part.subarray(Math.max(0, from - start), Math.max(0, to - start));
    if (start < HEADER_BYTES) this.head.set(between(0, HEADER_BYTES), start);
    if (this.position >= HEADER_BYTES) this.header ??= this.parseHeader();
    const end = HEADER_BYTES + (this.header?.bytes ?? 0);
    if (this.position > end + CHECKSUM_BYTES)
      throw rejected(`the backup is damaged: the file is longer than the expected ${end + CHECKSUM_BYTES} bytes`);
    this.hash.update(between(0, end));
    this.checksum.set(between(end, end + CHECKSUM_BYTES), Math.max(0, start - end));
    return between(HEADER_BYTES, end);
  }

  /** Verifies the length and the checksum at the end of the file. */
  finish(): BackupHeader {
    const { header, position } = this;
    if (header === undefined) {
      this.checkMagic();
      throw rejected(`the backup is truncated: the file has only ${position} bytes`);
    }
    const expected = HEADER_BYTES + header.bytes + CHECKSUM_BYTES;
    if (position < expected) throw rejected(`the backup is truncated: the file has ${position} of ${expected} bytes`);
    if (!this.hash.digest().equals(this.checksum)) throw rejected('the backup is damaged: its checksum does not match');
    return header;
  }

  private checkMagic(): void {
    const text = this.head.toString('latin1');
    if (text.startsWith(MAGIC)) return;
    let found = 'it was not written by trunkline backup';
    if (this.position === 0) found = 'it is empty';
    else if (text.startsWith('SQLite format 3')) found = 'it is a plain SQLite database';
    else if (text.startsWith('\x1f\x8b')) found = 'it is compressed with gzip, so decompress it first';
    throw rejected(`the file is not a Trunkline backup: ${found}`);
  }

  private parseHeader(): BackupHeader {
    this.checkMagic();
    const [first = '', json = ''] = this.head.toString().split('\n');
    const format = Number(first.slice(MAGIC.length));
    if (format > FORMAT) {
      const message = `the backup has format ${format}, but this version supports formats up to ${FORMAT}`;
      throw new TrunklineError('STORE_FAILED', `${message}: restore it with a newer version of Trunkline`);
    }
    try {
      const header = JSON.parse(json) as BackupHeader;
      const isSound = Number.isSafeInteger(header.bytes) && header.bytes > 0;
      if (format === FORMAT && isSound && new Date(header.date).getTime() === header.date) return header;
    } catch {
      // Invalid JSON is reported like an invalid field.
    }
    throw rejected('the backup is damaged: its header cannot be read');
  }
}
