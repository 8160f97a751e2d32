import { crc32 } from 'node:zlib';
import { continues, damaged, decodeEntry, type Entry, type SealPayload } from './entry.js';
import { LogUnavailable, type ReplicationLog, type TopicFilter } from './log.js';

/** Maximum number of concurrent reads, and the bytes that they should return together. */
const MAX_READS = 64;
const READ_BYTES = 4 * 1024 * 1024;
/** Maximum number of concurrent reads unless the preceding entries were small. */
const MIN_READS = 4;
/** Entries below this size are followed by a read of several, because a request would cost more than each, in bytes. */
const SMALL_ENTRY = 4096;

/** Yields the matching entries from `sequence` on, in order, until a read finds none. */
async function* readEntries(log: ReplicationLog, sequence: number, filter: TopicFilter): AsyncGenerator<Entry> {
  let next = sequence;
  for (let reads = 1; ;) {
    const start = next;
    const found = await Promise.all(Array.from({ length: reads }, (_, index) => log.from(start + index, filter)));
    let [count, bytes] = [0, 0];
    for (const [index, entry] of found.entries()) {
      // After a hole in the selected sequences, several reads return the same entry.
      if (start + index < next) continue;
      if (entry === undefined) return;
      next = entry.sequence + 1;
      count++;
      bytes += entry.bytes.length;
      yield decodeEntry(entry);
    }
    const several = bytes < count * SMALL_ENTRY ? ((await log.several?.(next, filter)) ?? []) : [];
    for (const entry of several) {
      next = entry.sequence + 1;
      yield decodeEntry(entry);
    }
    const fitting = Math.max(MIN_READS, Math.floor((READ_BYTES * count) / bytes));
    // Several reads notice the end of a log that keeps growing, whereas a single one could always find another entry.
    if (several.length > 0) reads = MIN_READS;
    else reads = count < reads ? count : Math.min(MAX_READS, 2 * reads, fitting);
  }
}

/**
 * Yields the entries of the chain from `sequence` on. Each waits until the next has been read, because a NATS server
 * can have an entry that was never confirmed, and a copy cannot take an entry back.
 * @throws TrunklineError STORE_DAMAGED if an entry contradicts the one before it. Another server may have the right one.
 */
export async function* readChain(log: ReplicationLog, sequence: number): AsyncGenerator<Entry> {
  let held: Entry | undefined;
  for await (const entry of readEntries(log, sequence, 'chain')) {
    if (held !== undefined) {
      if (entry.previous <= held.sequence && !continues(held, entry))
        throw damaged(
          `entries ${held.sequence} and ${entry.sequence} of the log contradict each other: a NATS server has a damaged replica of the stream`,
        );
      yield held;
    }
    held = entry;
  }
  if (held !== undefined) yield held;
}

/**
 * Yields the database file of a sealed base.
 * @throws LogUnavailable at the end if the file is incomplete, as when a newer base has replaced it meanwhile.
 */
export async function* readBase(log: ReplicationLog, seal: SealPayload): AsyncGenerator<Uint8Array> {
  let [bytes, sum] = [0, 0];
  for await (const { payload } of readEntries(log, seal.begin + 1, `base.${seal.begin}`)) {
    bytes += payload.length;
    sum = crc32(payload, sum);
    yield payload;
  }
  if (bytes !== seal.bytes || sum !== seal.sum)
    throw new LogUnavailable(`the base at entry ${seal.begin} is incomplete or does not match its checksum`);
}
