import type { ErrorCode } from '@trunkline/proto/errors';
import type { Range } from '../../queues/ranges.js';
import type { Commit, Damage, StoreContents } from '../../queues/storage/store.js';

/** Options of the SQLite store. The defaults depend on the size of the disk. */
export interface SqliteOptions {
  /** Data directory, created if missing. A directory holds one store, which only one process can open. */
  readonly directory: string;
  /**
   * Size of the write-ahead log that triggers a checkpoint, in bytes. Defaults to 1/16 of the disk, clamped to 1 to 8
   * MiB.
   */
  readonly logBytes?: number;
  /**
   * Disk space held in reserve, in bytes, so that deletions and metadata updates still succeed on a full disk. Defaults
   * to `logBytes` plus 1 MiB.
   */
  readonly reserveBytes?: number;
  /** Opens an existing store for inspection. The store rejects commits and performs no maintenance. */
  readonly readOnly?: boolean;
}

export interface WorkerData extends SqliteOptions {
  /** The memory of the `Mailbox`. */
  readonly memory: SharedArrayBuffer;
}

/** A request from the store to its worker thread. The worker replies in request order. */
export type StoreRequest =
  | { readonly id: number; readonly kind: 'open' | 'usage' | 'probe' | 'pin' | 'unpin' | 'close' }
  | { readonly id: number; readonly kind: 'readPinned'; readonly offset: number; readonly length: number }
  | {
      readonly id: number;
      readonly kind: 'read';
      readonly queue: number;
      readonly from: number;
      readonly max: number;
      readonly only: readonly Range[] | undefined;
    }
  | CommitRequest;

export interface CommitRequest {
  readonly id: number;
  readonly kind: 'commit';
  /**
   * Number of failed commits that the main thread has seen. If the worker has counted more, it rejects this commit,
   * which may depend on a failed one.
   */
  readonly failures: number;
  readonly commit: ReceivedCommit;
}

/** A commit whose record keys may already be encoded in UTF-8. */
export interface ReceivedCommit extends Omit<Commit, 'put'> {
  readonly put: ReadonlyMap<string | Uint8Array, Uint8Array | null>;
}

/**
 * The worker's reply when the store is opened. The key-value records are packed into a few large buffers (see
 * `unpackRecords`).
 */
export interface PackedContents extends Omit<StoreContents, 'records'> {
  readonly records: readonly Uint8Array[];
}

/** An error in serializable form, as sent by the worker thread. */
export interface Fault {
  readonly code: ErrorCode;
  readonly message: string;
  readonly damage?: Damage;
}

/** A successful commit is answered with its bare ID, which is cheaper to send than an object. */
export type StoreReply =
  | number
  | { readonly id: number; readonly value: unknown }
  | {
      readonly id: number;
      readonly fault: Fault;
      /** Total number of failed commits. Present only in replies to commits. */
      readonly failures?: number;
    };
