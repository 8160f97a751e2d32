import { TrunklineError } from '@trunkline/proto/errors';
import { advance, continues, decodeEntry, encodeEntry, Kind, type Position } from './entry.js';
import { hasDeletionsFrom, proves } from './lineage.js';
import { LogRejection, LogUnavailable, type Pause, type ReplicationLog, type StoredEntry, type Topic } from './log.js';

/** Delay before an operation on the log is repeated, in ms. */
export const RETRY_MS = 100;
/** Time after a stored entry for which the writer assumes that nobody has replaced the log, in ms. */
const TRUST_MS = 1000;

export interface LogWriterOptions {
  readonly log: ReplicationLog;
  readonly pause: Pause;
  /** Returns a monotonic time in ms. */
  readonly now: () => number;
}

/**
 * Appends entries to the log, each on the condition that the log ends with this writer's previous entry. Only one append
 * may be in progress: if two were, another node's claim could take the first one's place and so admit the second.
 */
export class LogWriter {
  /** Why the current append has not succeeded yet. Undefined if no attempt has failed. */
  delay: LogUnavailable | undefined = undefined;
  private readonly log: ReplicationLog;
  private trustedUntil = Number.NEGATIVE_INFINITY;
  private isAppending = false;
  private stopped = false;

  /** @param end Sequence of the log's last entry, which is after `position` if that entry is a piece. */
  constructor(
    private readonly options: LogWriterOptions,
    public position: Position,
    public end: number,
  ) {
    this.log = options.log;
  }

  /**
   * Appends an entry, and repeats the attempt until its outcome is known. A timeout must never count as a failure,
   * because the entry may have been stored. Resolves with false if another writer's entry has taken the place.
   * @throws TrunklineError STORE_FAILED after `stop` or if the entry no longer fits, or LogRejection for a claim.
   */
  async append(kind: Kind, payload: Uint8Array): Promise<boolean> {
    const { pause, now } = this.options;
    const bytes = encodeEntry(this.position, kind, payload);
    const topic =
      kind === Kind.PIECE ? (`base.${this.position.unsealed}` as const) : kind === Kind.SEAL ? 'seal' : 'entry';
    this.isAppending = true;
    for (; !this.stopped; await pause(RETRY_MS)) {
      const sentAt = now();
      const isStored = await this.attempt(topic, bytes);
      if (isStored === undefined) {
        this.trustedUntil = Number.NEGATIVE_INFINITY;
        this.checkRepeatable(kind, bytes);
        continue;
      }
      this.delay = undefined;
      this.isAppending = false;
      this.trustedUntil = sentAt + TRUST_MS;
      if (isStored) this.position = advance(this.position, decodeEntry({ sequence: ++this.end, bytes }));
      return isStored;
    }
    throw new TrunklineError('STORE_FAILED', 'this node no longer writes to the log');
  }

  private checkRepeatable(kind: Kind, { length }: Uint8Array): void {
    if (kind === Kind.CLAIM && this.delay instanceof LogRejection) throw this.delay;
    const { maxEntry } = this.log;
    // The entry cannot be split now, because an earlier attempt may have stored it whole.
    if (length > maxEntry)
      throw new TrunklineError('STORE_FAILED', `an entry of ${length} bytes exceeds the new NATS limit of ${maxEntry}`);
  }

  /** Resolves with undefined if the outcome is unknown. */
  private async attempt(topic: Topic, bytes: Uint8Array): Promise<boolean | undefined> {
    const { log, end } = this;
    try {
      if (this.options.now() > this.trustedUntil) {
        const isSame = await this.isSameLog();
        if (isSame !== true) return isSame;
      }
      if (await log.append(end, topic, bytes)) return true;
      // The entry in the way may be this one, stored by an earlier attempt whose reply was lost.
      const found = await log.from(end + 1, 'all');
      if (found !== undefined) return await this.isOwn(found, bytes);
      const state = await log.state();
      return state !== undefined && state.first > end + 1 ? false : undefined;
    } catch (error) {
      if (!(error instanceof LogUnavailable)) throw error;
      this.delay = error;
      return undefined;
    }
  }

  /** Whether an entry is the one being appended. One server may have it although the log has continued without it. */
  private async isOwn(found: StoredEntry, bytes: Uint8Array): Promise<boolean> {
    const { sequence } = found;
    if (sequence !== this.end + 1 || Buffer.compare(found.bytes, bytes) !== 0) return false;
    const next = await this.log.from(sequence + 1, 'all');
    return next?.sequence !== sequence + 1 || continues(advance(this.position, decodeEntry(found)), decodeEntry(next));
  }

  /**
   * Whether the log still has this writer's history, or undefined if that is unknown. The condition of an append covers
   * only the length, which a replaced log can reach too.
   */
  private async isSameLog(): Promise<boolean | undefined> {
    const { log, end } = this;
    if (end === 0) return true;
    const found = await log.from(end, 'all');
    // If the log is already longer, the append fails and examines the entry in its way.
    if (found !== undefined) return found.sequence > end || proves(decodeEntry(found), this.position);
    const state = await log.state();
    return state !== undefined && state.last >= end && hasDeletionsFrom(state, end) ? true : undefined;
  }

  /** Whether a log that ends at `last` has an entry of another writer. */
  isOvertaken(last: number): boolean {
    return last > this.end + Number(this.isAppending);
  }

  stop(): void {
    this.stopped = true;
  }
}
