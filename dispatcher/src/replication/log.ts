import { TrunklineError } from '@trunkline/proto/errors';

/** The topic under which an entry is stored. The pieces of a base carry the sequence of the base's BEGIN entry. */
export type Topic = 'entry' | 'seal' | `base.${number}`;

/** Selects entries to read. `chain` selects the topics `entry` and `seal`, and so skips the pieces of bases. */
export type TopicFilter = 'all' | 'chain' | `base.${number}`;

export interface StoredEntry {
  readonly sequence: number;
  readonly bytes: Uint8Array;
}

export interface LogState {
  /** Sequence of the oldest entry. */
  readonly first: number;
  /** Sequence of the newest entry, or 0 if nothing was ever appended. */
  readonly last: number;
  readonly entries: number;
  readonly bytes: number;
  /** Size at which the log rejects entries, in bytes. */
  readonly maxBytes: number;
  /** Conditions that weaken the log's durability, such as a server that is down. */
  readonly warnings: readonly string[];
}

/** The error of a log operation that may succeed when it is retried. The operation may still take effect later. */
export class LogUnavailable extends TrunklineError {
  constructor(reason: string) {
    super('DISCONNECTED', `the log is unavailable: ${reason}`, { retryable: true });
  }
}

/** An answer of NATS that retrying does not change, such as a denied permission or exhausted storage. */
export class LogRejection extends LogUnavailable {}

/**
 * An ordered, replicated log with conditional appends. Every method makes one attempt, and rejects with
 * `LogUnavailable` if the outcome is unknown.
 */
export interface ReplicationLog {
  /** Maximum size of an entry, in bytes. It shrinks if an operator lowers a limit of NATS. */
  readonly maxEntry: number;
  /** Size of an entry that the link to the log carries promptly, in bytes. */
  readonly pacedEntry?: number;
  /** Time for which large entries have kept the link to the log busy, in ms, or 0. */
  readonly busyFor?: number;
  /** Time since that link was last slow to carry an entry, in ms. */
  readonly sinceSlow?: number;
  /** Creates the log, unless it exists. */
  create(): Promise<void>;
  /** Resolves with undefined if the log does not exist. */
  state(): Promise<LogState | undefined>;
  /** Stores an entry with the sequence `after + 1`. Resolves with false if the log does not end at `after`. */
  append(after: number, topic: Topic, bytes: Uint8Array): Promise<boolean>;
  /**
   * Returns the first matching entry at or after `sequence`. A server that is behind may answer, so undefined does not
   * prove that there is no such entry.
   */
  from(sequence: number, filter: TopicFilter): Promise<StoredEntry | undefined>;
  /**
   * Returns several of the matching entries from `sequence` on, in order, with one request. The list can end anywhere, and
   * is empty if the log cannot be read that way.
   */
  several?(sequence: number, filter: TopicFilter): Promise<StoredEntry[]>;
  newestSeal(): Promise<StoredEntry | undefined>;
  /** Deletes all entries with a lower sequence. */
  purgeBefore(sequence: number): Promise<void>;
  /** Deletes the pieces of one base. */
  purgeBase(begin: number): Promise<void>;
}

/** Resolves after the given time in ms. The simulator substitutes virtual time. */
export type Pause = (ms: number) => Promise<void>;

/** Returns the size that the next entry should not exceed, in bytes. */
export const entrySize = ({ maxEntry, pacedEntry = maxEntry }: ReplicationLog): number =>
  Math.min(maxEntry, pacedEntry);
