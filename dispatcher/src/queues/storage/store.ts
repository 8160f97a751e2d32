import { TrunklineError } from '@trunkline/proto/errors';

/**
 * The interface of stores for queues. A store knows chunks of messages and small named records; only the queue engine
 * knows what they mean. Every implementation passes the same contract tests.
 */

/**
 * Messages of one queue that one commit stored, back to back as on the wire.
 * @internal
 */
export interface Chunk {
  /** Sequences of the first and the last message. There are `last - first + 1` messages, without a gap. */
  readonly first: number;
  readonly last: number;
  readonly bytes: Uint8Array;
}

/**
 * Changes that are stored together or not at all. They are applied in the order of the fields.
 * @internal
 */
export interface Commit {
  /**
   * New chunks; `first` continues where the queue ends, or is any number where the queue has no chunk. The bytes
   * belong to the store from now on, and an ArrayBuffer that they fill wholly may be detached: whoever wants to go on
   * reading them gives a copy, a view of a larger buffer, or a view of a SharedArrayBuffer.
   */
  readonly append: readonly (Chunk & { readonly queue: number })[];
  /** Records to write, or with `null` to delete: declarations, groups, publishers. */
  readonly put: ReadonlyMap<string, Uint8Array | null>;
  /** Deletes chunks that end at or below `upTo`. A chunk that reaches beyond it stays whole. */
  readonly trim: readonly { readonly queue: number; readonly upTo: number }[];
  /** Deletes all chunks of these queues. */
  readonly drop: readonly number[];
  /**
   * Deletes chunks in the middle of queues: those that lie wholly within a range. The newest chunk of a queue stays, as the
   * next one continues it.
   */
  readonly free?: readonly { readonly queue: number; readonly first: number; readonly last: number }[];
}

/**
 * The chunks of a queue that a store has when it is opened.
 * @internal
 */
export interface StoredQueue {
  readonly queue: number;
  readonly first: number;
  readonly last: number;
  /** From the beginning of the first chunk to the end of the last; those that were deleted in between are counted. */
  readonly bytes: number;
}

/**
 * A part of a store that cannot be read.
 * @internal
 */
export interface Damage {
  /** Undefined if the damage is in a record, or in the store as a whole. */
  readonly queue: number | undefined;
  readonly first: number;
  /** 2^53-1 where it is not known how far the queue reached. */
  readonly last: number;
  readonly message: string;
}

/**
 * Rejection of `read` for a damaged range. The chunks on both sides of the range can still be read.
 * @internal
 */
export class StoreDamage extends TrunklineError {
  constructor(readonly damage: Damage) {
    super('STORE_DAMAGED', damage.message);
  }
}

/** @internal */
export interface StoreContents {
  readonly records: ReadonlyMap<string, Uint8Array>;
  /** Queues that have chunks and can be written and read. */
  readonly queues: readonly StoredQueue[];
  /**
   * Damaged parts. A queue that is named here and not in `queues` takes no chunk until it is dropped; its chunks that are
   * not damaged can be read.
   */
  readonly damages: readonly Damage[];
}

/** @internal */
export interface Store {
  /** @throws TrunklineError STORE_DAMAGED, STORE_LOCKED, STORE_FULL, STORE_FAILED; nothing stored was changed then */
  open(): Promise<StoreContents>;
  /**
   * Resolves when everything is on the device. Commits are applied in the order of the calls; several may be under
   * way. @throws TrunklineError STORE_FULL, STORE_FAILED; nothing of this commit, or of a later one that was already
   * under way, was applied then
   */
  commit(commit: Commit): Promise<void>;
  /**
   * Chunks from the one that holds `from`, or the first above it, up to about `maxBytes`, at least one if there is
   * any. @throws StoreDamage; TrunklineError STORE_FAILED
   */
  read(queue: number, from: number, maxBytes: number): Promise<readonly Chunk[]>;
  /** Bytes on the device, and what may still be written before it is full, where that is known. */
  usage(): Promise<{ readonly bytes: number; readonly free: number | undefined }>;
  /** Finishes the commits under way and closes the store. Always resolves. */
  close(): Promise<void>;
}
