import type { Commit } from '../queues/storage/store.js';
import { damaged } from './entry.js';

/** The length that marks a deleted record. */
const DELETED = 0xffff_ffff;

export const EMPTY_COMMIT: Commit = { append: [], put: new Map(), trim: [], drop: [], free: [] };

/**
 * Encodes a commit as five counted lists: chunks, records, trims, frees and drops. A cut is a free with a negated queue
 * ID, which release 1.0.0 ignores. A split is a free with swapped ends, which is an empty range for releases before 1.4.0.
 */
export function encodeCommit({ append, put, trim, drop, free = [], cut = [], split = [] }: Commit): Uint8Array {
  const ranges = free.length + cut.length + split.length;
  let size = 5 * 4 + 16 * trim.length + 24 * ranges + 8 * drop.length;
  for (const { bytes } of append) size += 28 + bytes.length;
  for (const [key, value] of put) size += 8 + Buffer.byteLength(key) + (value?.length ?? 0);
  const out = Buffer.allocUnsafe(size);
  let at = 0;
  const count = (value: number) => {
    at = out.writeUInt32LE(value, at);
  };
  const numbers = (...values: number[]) => {
    for (const value of values) at = out.writeDoubleLE(value, at);
  };
  const block = (bytes: Uint8Array) => {
    count(bytes.length);
    out.set(bytes, at);
    at += bytes.length;
  };
  count(append.length);
  for (const { queue, first, last, bytes } of append) {
    numbers(queue, first, last);
    block(bytes);
  }
  count(put.size);
  for (const [key, value] of put) {
    count(Buffer.byteLength(key));
    at += out.write(key, at);
    if (value === null) count(DELETED);
    else block(value);
  }
  count(trim.length);
  for (const { queue, upTo } of trim) numbers(queue, upTo);
  count(ranges);
  for (const { queue, first, last } of free) numbers(queue, first, last);
  for (const { queue, first, last } of cut) numbers(-queue, first, last);
  for (const { queue, first, last } of split) numbers(queue, last, first);
  count(drop.length);
  for (const queue of drop) numbers(queue);
  return out;
}

/**
 * Decodes a commit. Its chunks and records are views of `bytes`.
 * @throws TrunklineError STORE_DAMAGED if the bytes are malformed.
 */
export function decodeCommit({ buffer, byteOffset, length }: Uint8Array): Required<Commit> {
  const input = Buffer.from(buffer, byteOffset, length);
  const malformed = () => damaged('a commit in the log is malformed');
  let at = 0;
  const take = (size: number) => {
    if (at + size > length) throw malformed();
    at += size;
    return at - size;
  };
  const count = () => input.readUInt32LE(take(4));
  const number = () => input.readDoubleLE(take(8));
  const block = (size: number) => new Uint8Array(buffer, byteOffset + take(size), size);
  const list = <T>(read: () => T): T[] => {
    const items: T[] = [];
    for (let left = count(); left > 0; left--) items.push(read());
    return items;
  };
  const record = (): [string, Uint8Array | null] => {
    const start = take(count());
    const key = input.toString('utf8', start, at);
    const size = count();
    return [key, size === DELETED ? null : block(size)];
  };
  const commit = {
    append: list(() => ({ queue: number(), first: number(), last: number(), bytes: block(count()) })),
    put: new Map(list(record)),
    trim: list(() => ({ queue: number(), upTo: number() })),
    free: list(() => ({ queue: number(), first: number(), last: number() })),
    drop: list(number),
  };
  if (at !== length) throw malformed();
  const cut = commit.free.filter(({ queue }) => queue < 0).map((each) => ({ ...each, queue: -each.queue }));
  const others = commit.free.filter(({ queue }) => queue >= 0);
  const split = others.flatMap(({ queue, first, last }) => (first > last ? { queue, first: last, last: first } : []));
  return { ...commit, free: others.filter(({ first, last }) => first <= last), cut, split };
}
