import type { Commit } from '../../queues/storage/store.js';
import type { CommitRequest } from './messages.js';

/** Capacity of a slot: the number of its numeric fields, and the bytes of its chunks, keys and records. */
const NUMBERS = 1024;
const BYTES = 64 * 1024;
export const SLOT_BYTES = 8 * NUMBERS + BYTES;
/** The request's ID, its number of failures, and the lengths of three lists. */
const FIXED_NUMBERS = 5;
/** The length that stands for a deleted record. */
const DELETED = -1;

/** Whether a commit fits into a slot, and has only the kinds of changes that publishing and consuming in order cause. */
export function fitsSlot({ append, put, trim, drop, free, cut, split }: Commit): boolean {
  if (drop.length > 0 || free?.length || cut?.length || split?.length) return false;
  if (FIXED_NUMBERS + 4 * append.length + 2 * put.size + 2 * trim.length > NUMBERS) return false;
  let size = 0;
  for (const { bytes } of append) size += bytes.length;
  // A UTF-16 code unit takes at most three bytes.
  for (const [key, value] of put) size += 3 * key.length + (value?.length ?? 0);
  return size <= BYTES;
}

/** Shared memory that holds one small commit, from its submission until the reply. */
export class CommitSlot {
  private readonly numbers: Float64Array;
  private readonly bytes: Uint8Array;
  private readonly text: Buffer;

  constructor(memory: SharedArrayBuffer, offset: number) {
    this.numbers = new Float64Array(memory, offset, NUMBERS);
    this.bytes = new Uint8Array(memory, offset + 8 * NUMBERS, BYTES);
    this.text = Buffer.from(memory, offset + 8 * NUMBERS, BYTES);
  }

  /** ID of the request that was written last. */
  get id(): number {
    return this.numbers[0]!;
  }

  /** Check `fitsSlot` first. */
  write(id: number, failures: number, { append, put, trim }: Commit): void {
    const { numbers, bytes } = this;
    let field = 1;
    let at = 0;
    numbers[field++] = failures;
    numbers[field++] = append.length;
    for (const chunk of append) {
      numbers[field++] = chunk.queue;
      numbers[field++] = chunk.first;
      numbers[field++] = chunk.last;
      numbers[field++] = chunk.bytes.length;
      bytes.set(chunk.bytes, at);
      at += chunk.bytes.length;
    }
    numbers[field++] = put.size;
    for (const [key, value] of put) {
      const keyLength = this.text.write(key, at);
      at += keyLength;
      numbers[field++] = keyLength;
      numbers[field++] = value?.length ?? DELETED;
      if (value === null) continue;
      bytes.set(value, at);
      at += value.length;
    }
    numbers[field++] = trim.length;
    for (const { queue, upTo } of trim) {
      numbers[field++] = queue;
      numbers[field++] = upTo;
    }
    // After an exception, the next request gets the same ID, and must not be mistaken for this one.
    numbers[0] = id;
  }

  /** The bytes of the result are views of the slot, so they are valid only until the reply is sent. */
  read(): CommitRequest {
    let field = 0;
    let at = 0;
    const number = () => this.numbers[field++]!;
    const block = (length: number) => {
      at += length;
      return this.bytes.subarray(at - length, at);
    };
    const id = number();
    const failures = number();
    const append = [];
    for (let left = number(); left > 0; left--)
      append.push({ queue: number(), first: number(), last: number(), bytes: block(number()) });
    const put = new Map<Uint8Array, Uint8Array | null>();
    for (let left = number(); left > 0; left--) {
      const key = block(number());
      const length = number();
      put.set(key, length === DELETED ? null : block(length));
    }
    const trim = [];
    for (let left = number(); left > 0; left--) trim.push({ queue: number(), upTo: number() });
    return { id, kind: 'commit', failures, commit: { append, put, trim, drop: [] } };
  }
}
