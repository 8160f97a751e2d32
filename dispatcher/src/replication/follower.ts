import { TrunklineError } from '@trunkline/proto/errors';
import { CommitBatch } from './commit-batch.js';
import { decodeCommit, EMPTY_COMMIT } from './commit-codec.js';
import { Copy, type CopyLocation } from './copy.js';
import {
  advance,
  type ClaimPayload,
  continues,
  decodeEntry,
  decodeJson,
  type Entry,
  Kind,
  type Position,
  type SealPayload,
  START,
} from './entry.js';
import { checkLogId, Diverged, hasDeletionsFrom, proves, RECOVERY } from './lineage.js';
import { LogUnavailable, type ReplicationLog } from './log.js';
import { readBase, readChain } from './log-reader.js';

/** Size of the commits that are merged into one transaction, in bytes. Each entry counts as `ENTRY_COST` more. */
const BATCH_BYTES = 4 * 1024 * 1024;
const ENTRY_COST = 2048;
/** Number of full transactions after which `follow` returns, so that a backup or a shutdown need not wait for more. */
const MAX_BATCHES = 8;

/**
 * The result of following the log. `more`: entries remain. `trimmed`: the log no longer has the entries that the copy
 * lacks, so the copy must be rebuilt from a base.
 */
export type Progress = 'end' | 'more' | 'trimmed';

/** Applies the entries of the log to a copy. After an error other than `LogUnavailable`, open a new follower. */
export class Follower {
  /** The parts of a commit whose last entry has not been read yet. */
  private parts: Uint8Array[] = [];

  private constructor(
    private readonly log: ReplicationLog,
    readonly copy: Copy,
    /** The last entry that was read. */
    public position: Position,
    readonly isDamaged: boolean,
  ) {}

  /**
   * Opens the copy. An ordinary store with contents is marked as the start of a new log.
   * @throws TrunklineError STORE_DAMAGED, STORE_LOCKED, STORE_FULL or STORE_FAILED.
   */
  static async open(log: ReplicationLog, location: CopyLocation, newId: () => string): Promise<Follower> {
    const { copy, contents, isEmpty, position } = await Copy.open(location);
    const at = position ?? (isEmpty ? START : { ...START, log: newId(), importing: true });
    try {
      if (position === undefined && !isEmpty) await copy.apply(EMPTY_COMMIT, at);
    } catch (error) {
      await copy.store.close();
      throw error;
    }
    return new Follower(log, copy, at, contents.damages.length > 0);
  }

  /** Reads entries and applies them. Everything that was read is in the copy when the promise settles. */
  async follow(): Promise<Progress> {
    let batch = new CommitBatch();
    /** The position that the copy has after `batch`. A position inside a commit is never stored. */
    let reached: Position | undefined;
    let [bytes, batches] = [0, 0];
    let applying: Promise<void> | undefined;
    const flush = async () => {
      await applying;
      applying = reached && this.copy.apply(batch, reached);
      // The next flush reports the failure.
      applying?.catch(() => {});
      [batch, reached, bytes] = [new CommitBatch(), undefined, 0];
    };
    try {
      for await (const entry of readChain(this.log, this.position.sequence + 1)) {
        if (!this.isNext(entry)) return 'trimmed';
        const commit = this.commitOf(entry);
        if (commit !== undefined && !batch.accepts(commit)) await flush();
        if (commit !== undefined) batch.add(commit);
        this.position = advance(this.position, entry);
        if (entry.kind !== Kind.PART) reached = this.position;
        bytes += entry.bytes.length + ENTRY_COST;
        if (bytes < BATCH_BYTES) continue;
        if (++batches === MAX_BATCHES) return 'more';
        await flush();
      }
      return 'end';
    } catch (error) {
      if (error instanceof Diverged) await this.checkIdentity();
      throw error;
    } finally {
      await flush();
      await applying;
    }
  }

  /** @throws TrunklineError STORE_DAMAGED if the entry belongs to another history than the copy. */
  private isNext(entry: Entry): boolean {
    const { position } = this;
    if (entry.previous > position.sequence) return false;
    if (!continues(position, entry)) throw new Diverged(entry.sequence, position);
    if (entry.previous > 0) return true;
    const { log, importing } = decodeJson<ClaimPayload>(entry.payload);
    checkLogId(log, position);
    return !importing || position.importing;
  }

  /** @throws TrunklineError STORE_DAMAGED if the log names another ID than the copy's. */
  private async checkIdentity(): Promise<void> {
    if ((await this.newestBase()) !== undefined) return;
    const found = await this.log.from(1, 'chain');
    const first = found && decodeEntry(found);
    if (first?.kind === Kind.CLAIM) checkLogId(decodeJson<ClaimPayload>(first.payload).log, this.position);
  }

  private commitOf({ kind, payload }: Entry): ReturnType<typeof decodeCommit> | undefined {
    // A claim voids the commit that the previous home left unfinished.
    if (kind === Kind.CLAIM) this.parts = [];
    if (kind === Kind.PART) this.parts.push(payload);
    if (kind !== Kind.COMMIT) return undefined;
    return decodeCommit(this.parts.length === 0 ? payload : Buffer.concat([...this.parts.splice(0), payload]));
  }

  /**
   * Follows the log up to an end that it had after the call began, and proves that the log contains the copy's last
   * entry. Resolves with the sequence of that end, or with `more` if the outcome is open, as for a log that is too short.
   * @throws TrunklineError STORE_DAMAGED if the copy belongs to another log or another history.
   */
  async catchUp(): Promise<number | Exclude<Progress, 'end'>> {
    const state = await this.log.state();
    if (state === undefined) return this.position.sequence === 0 ? 0 : 'more';
    if ((await this.follow()) === 'trimmed') return 'trimmed';
    const { position } = this;
    const end = Math.max(state.last, position.sequence);
    if (end === 0) return 0;
    const found = await this.log.from(end, 'all');
    const last = found?.sequence === end ? decodeEntry(found) : undefined;
    // The log may end with pieces, which are not part of the chain. Each piece continues the chain's last entry.
    const isRead = end === position.sequence || last?.kind === Kind.PIECE;
    if (last !== undefined && isRead && proves(last, position)) return end;
    await this.checkIdentity();
    if (last !== undefined && end === position.sequence) throw new Diverged(end, position);
    return state.last >= position.sequence && hasDeletionsFrom(state, position.sequence) ? 'trimmed' : 'more';
  }

  /**
   * Returns the newest complete base, or undefined if there is none.
   * @throws TrunklineError STORE_DAMAGED if the base belongs to another log than the copy.
   */
  async newestBase(): Promise<SealPayload | undefined> {
    const found = await this.log.newestSeal();
    const seal = found && decodeJson<SealPayload>(decodeEntry(found).payload);
    if (seal !== undefined) checkLogId(seal.log, this.position);
    return seal;
  }

  /** Replaces the copy with a base, or with an empty store, and closes this follower. */
  async replace(location: CopyLocation, base: SealPayload | undefined): Promise<void> {
    try {
      await location.stage(base === undefined ? [] : readBase(this.log, base));
    } catch (error) {
      if (error instanceof TrunklineError) throw error;
      const { code, message } = error as NodeJS.ErrnoException;
      throw new TrunklineError(code === 'ENOSPC' ? 'STORE_FULL' : 'STORE_FAILED', `loading a base: ${message}`);
    }
    await this.close();
    await location.install();
  }

  /** Replaces a copy that is too far behind with the newest base, and closes this follower. */
  async rebuild(location: CopyLocation): Promise<void> {
    const base = await this.newestBase();
    if (base === undefined || base.begin <= this.position.sequence) {
      const lack = `it has no complete base after entry ${this.position.sequence}, as after a purge or while a store is moved in`;
      throw new LogUnavailable(`${lack}. The home writes one; if there is no home, ${RECOVERY}`);
    }
    // The copy's last entry is gone, but a claim that it has passed without seeing shows that the log was rolled back.
    const { sequence, claim } = this.position;
    if (base.claim !== undefined && base.claim <= sequence && base.claim !== claim?.sequence)
      throw new Diverged(base.claim, this.position);
    await this.replace(location, base);
  }

  close(): Promise<void> {
    return this.copy.store.close();
  }
}
