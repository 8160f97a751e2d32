import { TrunklineError } from '@trunkline/proto/errors';
import type { Range } from '../ranges.js';
import type { RecordSet } from './record-set.js';

/**
 * The storage interface for queues. A store holds chunks of messages and small key-value records, and interprets
 * only the lengths of the messages. All implementations pass the same contract tests.
 */

/** The record in which a copy of a replicated store keeps its position in the log. */
export const POSITION_RECORD = 'log';
/** The record with the random ID that a store gets when it is restored from a backup. */
export const RESTORE_RECORD = 'restore';
/** The record with the random ID by which a cluster recognizes the store of a home. Backups keep it. */
export const IDENTITY_RECORD = 'identity';
/** Maximum size of the parts of a split chunk, in bytes, unless a message is larger. Two fill a page of SQLite. */
export const SPLIT_BYTES = 4000;

/** Maximum size of the chunks in which an ordered queue is written, because its keys read them a few messages at a time. */
export const ORDERED_CHUNK_BYTES = 4 * SPLIT_BYTES;

/** The messages of one queue that were stored by one commit, or a part of them, concatenated in wire format. */
export interface Chunk {
  /** Sequence number of the first message. The chunk contains every message from `first` to `last`. */
  readonly first: number;
  readonly last: number;
  readonly bytes: Uint8Array;
}

/** A set of changes that is stored atomically. The changes are applied in the order of the fields. */
export interface Commit {
  /**
   * New chunks. Each must continue its queue's sequence, unless the queue has no chunks. The store takes ownership of
   * the bytes and may detach an ArrayBuffer that they fill completely. To keep reading them, pass a copy, a view of a
   * larger buffer, or a view of a SharedArrayBuffer.
   */
  readonly append: readonly (Chunk & { readonly queue: number })[];
  /** Records to write, such as declarations, groups and publishers. A `null` value deletes the record. */
  readonly put: ReadonlyMap<string, Uint8Array | null>;
  /** Deletes the chunks that end at or below `upTo`. A chunk that extends past `upTo` is kept whole. */
  readonly trim: readonly { readonly queue: number; readonly upTo: number }[];
  /** IDs of the queues whose chunks are all deleted. */
  readonly drop: readonly number[];
  /**
   * Deletes the chunks that lie entirely within a range. A queue's newest chunk is always kept, because it determines
   * the next sequence number.
   */
  readonly free?: readonly { readonly queue: number; readonly first: number; readonly last: number }[];
  /**
   * Deletes the messages of a range, and keeps the other messages of their chunks as smaller chunks. A queue's newest
   * message is always kept. The store may do this later or not at all, so the records must already mark the messages as
   * deleted.
   */
  readonly cut?: readonly { readonly queue: number; readonly first: number; readonly last: number }[];
  /**
   * Divides the chunks of a range of at least two messages into small ones, so that single messages are cheap to read. The
   * store may do this later or not at all.
   */
  readonly split?: readonly { readonly queue: number; readonly first: number; readonly last: number }[];
}

/** The range of messages that a store holds for one queue when the store is opened. */
export interface StoredQueue {
  readonly queue: number;
  readonly first: number;
  readonly last: number;
  /** Total size from the first chunk to the last in bytes, including chunks deleted in between. */
  readonly bytes: number;
}

/** A part of a store that cannot be read. */
export interface Damage {
  /** ID of the affected queue. Undefined if the damage affects a record or the whole store. */
  readonly queue: number | undefined;
  readonly first: number;
  /** Last affected sequence number, or 2^53-1 if the end of the queue is unknown. */
  readonly last: number;
  readonly message: string;
}

/** The error with which `Store.read` rejects for a damaged range. Chunks outside the range remain readable. */
export class StoreDamage extends TrunklineError {
  constructor(readonly damage: Damage) {
    super('STORE_DAMAGED', damage.message);
  }
}

export interface StoreContents {
  readonly records: ReadonlyMap<string, Uint8Array>;
  /** Returns the same records without building the Map, which takes 200 bytes of heap per record. */
  recordSet?(): RecordSet;
  /** The queues that have chunks and are readable and writable. */
  readonly queues: readonly StoredQueue[];
  /**
   * The damaged parts of the store. A damaged queue that is missing from `queues` accepts no new chunks until all its
   * chunks are deleted. Its undamaged chunks remain readable.
   */
  readonly damages: readonly Damage[];
}

/** An unchanging image of a store's database, for an online backup. */
export interface StoreSnapshot {
  readonly bytes: number;
  /** Why the image may lack confirmed commits. Set only for a copy of replicated queues that cannot catch up. */
  readonly behind?: string;
  /**
   * Returns a part of the image in Base64.
   * @throws TrunklineError STORE_FULL if the store gave up the snapshot in order to keep committing, or STORE_FAILED.
   */
  read(offset: number, length: number): Promise<string>;
  release(): void;
}

export interface Store {
  /** Size of the messages that one commit should not exceed, in bytes, if the store has a preference. */
  readonly commitBytes?: number;
  /**
   * Opens the store and returns its contents. A failure leaves the stored data unchanged.
   * @throws TrunklineError STORE_DAMAGED, STORE_LOCKED, STORE_FULL or STORE_FAILED.
   */
  open(): Promise<StoreContents>;
  /**
   * Resolves when the changes have been flushed to disk. Several commits may be in flight, and they are applied in call
   * order. If a commit fails, neither that commit nor any later in-flight commit is applied.
   * @throws TrunklineError STORE_FULL or STORE_FAILED.
   */
  commit(commit: Commit): Promise<void>;
  /**
   * Reads about `maxBytes` of chunks, starting with the first chunk that ends at or above `from`. Returns at least one
   * chunk if any exists.
   * @param only Limits the further chunks to those with messages in these ranges, in the order of the ranges. A store that
   * ignores it is slower, but correct.
   * @throws StoreDamage if the range is damaged, or TrunklineError STORE_FAILED.
   */
  read(queue: number, from: number, maxBytes: number, only?: readonly Range[]): Promise<readonly Chunk[]>;
  /** Returns the store's size on disk and, if known, the remaining free space, in bytes. */
  usage(): Promise<{ readonly bytes: number; readonly free: number | undefined }>;
  /**
   * Checks that the store could commit new messages now, without changing its contents.
   * @throws TrunklineError STORE_FULL or STORE_FAILED.
   */
  probe?(): Promise<void>;
  /**
   * Takes a snapshot with exactly the commits submitted so far. Only one snapshot can exist at a time.
   * @throws TrunklineError STORE_LOCKED, STORE_FULL or STORE_FAILED.
   */
  snapshot?(): Promise<StoreSnapshot>;
  /** Waits for in-flight commits and closes the store. Never rejects. */
  close(): Promise<void>;
}
