import { TrunklineError } from '@trunkline/proto/errors';
import { advance, decodeEntry, encodeEntry, Kind, type Position } from './entry.js';
import { LogUnavailable, type Pause, type ReplicationLog, type Topic } from './log.js';

/** Delay before an operation on the log is repeated, in ms. */
export const RETRY_MS = 100;

/**
 * Appends entries to the log, each on the condition that the log ends with this writer's previous entry. Only one append
 * may be in progress: if two were, another node's claim could take the first one's place and so admit the second.
 */
export class LogWriter {
  /** Why the current append has not succeeded yet. Empty if no attempt has failed. */
  delay = '';
  private isAppending = false;
  private stopped = false;

  /** @param end Sequence of the log's last entry, which is after `position` if that entry is a piece. */
  constructor(
    private readonly log: ReplicationLog,
    private readonly pause: Pause,
    public position: Position,
    public end: number,
  ) {}

  /**
   * Appends an entry, and repeats the attempt until its outcome is known. A timeout must never count as a failure,
   * because the entry may have been stored. Resolves with false if another writer's entry has taken the place.
   * @throws TrunklineError STORE_FAILED after `stop`.
   */
  async append(kind: Kind, payload: Uint8Array): Promise<boolean> {
    const bytes = encodeEntry(this.position, kind, payload);
    const topic =
      kind === Kind.PIECE ? (`base.${this.position.unsealed}` as const) : kind === Kind.SEAL ? 'seal' : 'entry';
    this.isAppending = true;
    for (; !this.stopped; await this.pause(RETRY_MS)) {
      const isStored = await this.attempt(topic, bytes);
      if (isStored === undefined) continue;
      this.delay = '';
      this.isAppending = false;
      if (isStored) this.position = advance(this.position, decodeEntry({ sequence: ++this.end, bytes }));
      return isStored;
    }
    throw new TrunklineError('STORE_FAILED', 'this node no longer writes to the log');
  }

  /** Resolves with undefined if the outcome is unknown. */
  private async attempt(topic: Topic, bytes: Uint8Array): Promise<boolean | undefined> {
    const { log, end } = this;
    try {
      if (await log.append(end, topic, bytes)) return true;
      // The entry in the way may be this one, stored by an earlier attempt whose reply was lost.
      const found = await log.from(end + 1, 'all');
      return found && found.sequence === end + 1 && Buffer.compare(found.bytes, bytes) === 0;
    } catch (error) {
      if (!(error instanceof LogUnavailable)) throw error;
      this.delay = error.message;
      return undefined;
    }
  }

  /** Whether a log that ends at `last` has an entry of another writer. */
  isOvertaken(last: number): boolean {
    return last > this.end + Number(this.isAppending);
  }

  stop(): void {
    this.stopped = true;
  }
}
