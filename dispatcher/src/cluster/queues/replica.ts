import type { TrunklineError } from '@trunkline/proto';
import type { Store, StoreSnapshot } from '../../queues/storage/store.js';

/** A log entry with which a node made itself the home. The log rejects all later appends of earlier homes. */
export interface Claim {
  readonly sequence: number;
  readonly node: string;
  /** Random ID of the process that appended the claim. */
  readonly run: string;
}

/** The state of a node's copy of the replicated store, and of the log as that node sees it. */
export interface CopyStatus {
  /** A `standby` has caught up with the log, a `loading` copy has not yet, and a `failed` copy cannot. */
  readonly state: 'loading' | 'standby' | 'failed';
  /** ID of the log that the copy belongs to. Empty if the copy is empty. */
  readonly log: string;
  /** Sequence of the last log entry that the node has read. */
  readonly position: number;
  /** Whether the copy is a store that the log does not contain yet. */
  readonly importing: boolean;
  /** Number of log entries that the copy lacks. */
  readonly lag: number;
  /** Why the copy has failed or the log is unavailable. Empty if neither is the case. */
  readonly error: string;
  /** Why the node should take over only if no other node can. Empty if there is no such reason. */
  readonly handicap: string;
  /** Size of the messages that fit on a standby's disk, in bytes. */
  readonly room: number;
  readonly logBytes: number;
  readonly maxLogBytes: number;
  /** Conditions that weaken the log's durability. */
  readonly warnings: readonly string[];
}

/** What a node that is listed in `cluster.home` publishes in its lease. */
export interface ReplicaStatus extends Omit<CopyStatus, 'state'> {
  /** An `opening` node has appended a claim and is loading the queues. A `leaving` node will not take over again. */
  readonly state: CopyStatus['state'] | 'opening' | 'home' | 'leaving';
  readonly run: string;
  /** Sequence of the process's latest claim, or 0. */
  readonly claim: number;
  /** The listed nodes that may have a store to move in, while this node knows of no log. */
  readonly awaited?: readonly string[];
  /** The codes of the configured in-memory queues that move with the home, unless there are too many to list. */
  readonly inMemory?: readonly number[];
}

export function isReplicaStatus(value: unknown): value is ReplicaStatus {
  const { state, run, log, error, claim, position, lag, logBytes, maxLogBytes, importing, warnings } = Object(value);
  const { handicap, room, awaited = [], inMemory = [] } = Object(value);
  return (
    Array.isArray(warnings) &&
    Array.isArray(awaited) &&
    Array.isArray(inMemory) &&
    [state, run, log, error, handicap, ...warnings, ...awaited].every((text) => typeof text === 'string') &&
    [claim, position, lag, logBytes, maxLogBytes, room, ...inMemory].every(Number.isSafeInteger) &&
    typeof importing === 'boolean'
  );
}

/** The store of the node that has appended the latest claim. */
export interface HomeStore extends Store {
  /** Sequence of the claim. */
  readonly claim: number;
  /**
   * Called once when the store can no longer commit, before it rejects any commit. The log may have a rejected commit,
   * so the callback must disconnect the publishers, which then resend their messages to the next home.
   */
  onLost: (error: TrunklineError) => void;
  /**
   * Called repeatedly while this node cannot commit for a reason that another node may not have. The callback may call
   * `abandon`. `bytes` is the size of the messages that did not fit on the disk, or 0.
   */
  onHindered: (reason: TrunklineError, bytes: number) => void;
  /** Gives up the claim without waiting for the log, and calls `onLost`. */
  abandon(reason: TrunklineError): unknown;
}

/** This node's copy of the replicated store. */
export interface QueueReplica {
  /** Random ID of this process. */
  readonly run: string;
  readonly status: CopyStatus;
  /** Time for which large entries have kept the link to the log busy, in ms, or 0. */
  readonly linkBusyFor?: number;
  /** Time since that link was last slow to carry an entry, in ms. */
  readonly sinceSlowLink?: number | undefined;
  /** The latest claim that this node has read. */
  readonly claim: Claim | undefined;
  /**
   * Reads the log to its end and appends a claim. Resolves with undefined if that fails, if the log has a newer claim
   * than `known`, or if the log ends before `minimum`. The copy follows the log again once the returned store is closed.
   */
  takeOver(known: number, minimum: number): Promise<HomeStore | undefined>;
  /**
   * Takes a snapshot of a standby's copy, with everything that the home has confirmed so far. If the copy cannot catch
   * up, the snapshot says so in `behind`.
   * @throws TrunklineError STORE_LOCKED, STORE_FULL or STORE_FAILED.
   */
  snapshot(): Promise<StoreSnapshot>;
}
