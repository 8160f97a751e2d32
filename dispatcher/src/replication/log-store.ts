import type { Log } from '@trunkline/proto';
import { TrunklineError } from '@trunkline/proto/errors';
import type { HomeStore } from '../cluster/queues/replica.js';
import { SerialQueue } from '../core/serial-queue.js';
import type { Range } from '../queues/ranges.js';
import {
  type Chunk,
  type Commit,
  type StoreContents,
  StoreDamage,
  type StoreSnapshot,
} from '../queues/storage/store.js';
import { type BaseHost, purgeUnsealed, writeBase } from './base-writer.js';
import { decodeCommit, EMPTY_COMMIT, encodeCommit } from './commit-codec.js';
import type { Copy, CopyStore } from './copy.js';
import { CopyWriter } from './copy-writer.js';
import { decodeEntry, decodeJson, HEADER_BYTES, Kind, type Position, type SealPayload } from './entry.js';
import { hasDeletionsFrom } from './lineage.js';
import { entrySize, type LogState, LogUnavailable, type Pause, type ReplicationLog } from './log.js';
import { LogSpace, PROBE_BYTES } from './log-space.js';
import { type LogWriter, RETRY_MS } from './log-writer.js';
import { QueueEnds } from './queue-ends.js';

/** Delay before another base is attempted after a failure, in ms. */
const BASE_RETRY_MS = 5000;
/** Fraction of an entry that a commit's messages may fill. The rest is left for its records. */
const MESSAGE_SHARE = 15 / 16;

export interface LogStoreOptions {
  readonly log: ReplicationLog;
  /** The writer that has appended this node's claim. */
  readonly writer: LogWriter;
  readonly copy: Copy;
  readonly pause: Pause;
  readonly logger: Log;
  readonly slack: number | undefined;
  /** Whether a commit resolves only after the copy has flushed it too. */
  readonly waitsForCopy: boolean;
  /** Reports damage in the copy. Returns true if the copy will be rebuilt from the log. */
  onDamage(): boolean;

  onClosed(): void;
}

const deposed = () => new TrunklineError('STORE_FAILED', 'another node has taken over the queues');

interface PendingCommit {
  readonly bytes: Uint8Array;
  readonly hasMessages: boolean;
  resolve(applied: Promise<void>): void;
  reject(error: unknown): void;
}

/**
 * The store of the home node. Appends each commit to the log, then applies it to the local copy, and resolves when both
 * have it. The next entry is sent while the copy is being written.
 */
export class LogStore implements HomeStore, BaseHost {
  onLost: (error: TrunklineError) => void = () => {};
  onHindered: HomeStore['onHindered'] = () => {};
  /** Whether the log alone is no longer a complete store, as after a purge. */
  needsBase = false;
  readonly log: ReplicationLog;
  readonly copy: Copy;
  readonly space: LogSpace;
  readonly turns = new SerialQueue();
  readonly claim: number;
  private readonly queueEnds: QueueEnds;
  private contents: StoreContents | undefined = undefined;
  private state: 'new' | 'open' | 'closed' = 'new';
  private lost: TrunklineError | undefined = undefined;
  private readonly pending: PendingCommit[] = [];
  private writing: Promise<void> | undefined = undefined;
  private readonly copyWriter: CopyWriter;
  private basing: Promise<void> | undefined = undefined;
  private mayWriteBase = true;
  private backups = 0;
  private closing: Promise<void> | undefined = undefined;

  constructor(
    private readonly options: LogStoreOptions,
    contents: StoreContents,
  ) {
    this.log = options.log;
    this.copy = options.copy;
    this.copyWriter = new CopyWriter(options.copy, options.pause, (error) => this.abandon(error));
    this.contents = contents;
    this.space = new LogSpace(options.slack);
    this.queueEnds = new QueueEnds(contents.queues);
    this.claim = options.writer.position.claim!.sequence;
  }

  get commitBytes(): number {
    return Math.floor(entrySize(this.log) * MESSAGE_SHARE);
  }

  get ends(): ReadonlyMap<number, number> {
    return this.queueEnds.ends;
  }

  /** Why a commit is waiting for the log. Undefined if none is. */
  get delay(): LogUnavailable | undefined {
    return this.options.writer.delay;
  }

  position(): Position {
    return this.options.writer.position;
  }

  async open(): Promise<StoreContents> {
    const { contents, lost } = this;
    if (lost !== undefined) throw lost;
    if (contents === undefined || this.state !== 'new')
      throw new TrunklineError('STORE_FAILED', 'the store has already been opened');
    this.contents = undefined;
    this.state = 'open';
    try {
      await this.savePosition();
      // A store that is being moved in serves no client until the log has all of it.
      if (this.position().importing) await writeBase(this).finally(() => this.space.baseEnded());
      else await purgeUnsealed(this);
      await this.persist(() => this.measure());
    } catch (error) {
      throw this.abandon(error);
    }
    return contents;
  }

  // ---- Commits ----

  commit(commit: Commit): Promise<void> {
    return new Promise((resolve, reject) => {
      this.checkOpen();
      this.pending.push({ bytes: encodeCommit(commit), hasMessages: commit.append.length > 0, resolve, reject });
      this.writing ??= this.writePending();
    });
  }

  private async writePending(): Promise<void> {
    for (let next = this.pending[0]; next !== undefined; next = this.pending[0]) {
      try {
        await this.makeRoom(next.bytes.length, next.hasMessages);
        await this.turns.run(() => this.write(next));
      } catch (error) {
        // Report the outcomes in order. The later commits may depend on the failed one, so they fail too.
        await this.copyWriter.written;
        for (const { reject } of this.pending.splice(0)) reject(error);
      }
    }
    this.writing = undefined;
  }

  private async write({ bytes, resolve }: PendingCommit): Promise<void> {
    const commit = decodeCommit(bytes);
    this.queueEnds.accept(commit);
    for (let at = 0; at < bytes.length;) {
      const part = bytes.subarray(at, at + entrySize(this.log) - HEADER_BYTES);
      at += part.length;
      await this.append(at < bytes.length ? Kind.PART : Kind.COMMIT, part);
    }
    this.pending.shift();
    for (const chunk of commit.append) this.space.stored(chunk.bytes.length);
    const { copyWriter } = this;
    if (this.options.waitsForCopy) resolve(copyWriter.write(commit, this.position()));
    else {
      // Wait for the transaction before this commit's, so that a slow disk still causes backpressure.
      resolve(copyWriter.written.then(() => undefined));
      copyWriter.writeSoon(commit, this.position(), bytes.length);
    }
    this.startBase(0);
  }

  async append(kind: Kind, payload: Uint8Array): Promise<void> {
    try {
      if (!(await this.options.writer.append(kind, payload))) throw deposed();
    } catch (error) {
      throw this.abandon(error);
    }
    this.space.appended(payload.length);
  }

  async persist(operation: () => Promise<unknown>): Promise<void> {
    for (; ; await this.options.pause(RETRY_MS)) {
      try {
        await operation();
        return;
      } catch (error) {
        if (!(error instanceof LogUnavailable)) throw error;
        this.checkOpen();
      }
    }
  }

  savePosition(): Promise<void> {
    return this.copyWriter.write(EMPTY_COMMIT, this.position());
  }

  // ---- Space ----

  /** @throws TrunklineError STORE_FULL if new messages do not fit, even after trimming the log. */
  private async makeRoom(bytes: number, hasMessages: boolean): Promise<void> {
    const { space } = this;
    if (!hasMessages) {
      if (space.crowdsBase(bytes)) await this.basing;
      return;
    }
    // The first base may have started too early to free enough, so allow for a second one.
    for (let bases = 0; bytes > Math.min(space.logRoom, space.diskRoom); bases++) {
      await space.measureCopy(() => this.currentCopy.usage()).catch((error) => Promise.reject(this.abandon(error)));
      this.checkDisk(bytes);
      if (bytes <= space.logRoom) return;
      this.startBase(bytes);
      if (this.basing === undefined || bases === 2) throw this.fullError();
      await this.basing;
    }
  }

  private checkDisk(bytes: number): void {
    if (bytes <= this.space.diskRoom) return;
    const error = new TrunklineError('STORE_FULL', 'storing: the disk is full');
    this.onHindered(error, bytes);
    throw error;
  }

  private fullError(): TrunklineError {
    const remedy = 'consume messages or raise "cluster.maxLogBytes"';
    return new TrunklineError(
      'STORE_FULL',
      `storing: the log in NATS (${this.space.maxBytes} bytes) is full: ${remedy}`,
    );
  }

  /** Measures the log and the copy, and trims the log if that is due. Call it periodically. */
  async maintain(): Promise<LogState | undefined> {
    if (this.state !== 'open' || this.position().importing) return this.log.state();
    const state = await this.measure();
    this.startBase(0);
    return state;
  }

  private async measure(): Promise<LogState | undefined> {
    const { log, space } = this;
    await space.measureCopy(() => this.currentCopy.usage());
    const { sealed } = this.position();
    let state = await space.measureLog(() => log.state());
    // An idle home appends nothing, so it would not notice a claim otherwise.
    if (this.options.writer.isOvertaken(state?.last ?? 0)) throw this.abandon(deposed());
    if (state !== undefined && state.first < sealed && state.last >= sealed && (await this.hasBase(sealed))) {
      await log.purgeBefore(sealed);
      state = await space.measureLog(() => log.state());
    }
    if (state !== undefined && sealed === this.position().sealed) this.checkComplete(state, sealed);
    return state;
  }

  /** A purge has no condition, so make sure that the log has not been replaced by one that this home does not own. */
  private async hasBase(begin: number): Promise<boolean> {
    const found = await this.log.newestSeal();
    const seal = found && decodeJson<SealPayload>(decodeEntry(found).payload);
    return seal?.log === this.position().log && seal.begin === begin;
  }

  private checkComplete(state: LogState, sealed: number): void {
    const needsBase = hasDeletionsFrom(state, sealed);
    if (needsBase && !this.needsBase)
      this.options.logger.warn(
        { failure: 'replication', first: state.first },
        'entries were deleted from the log: writing a new base',
      );
    this.needsBase = needsBase;
  }

  private startBase(wanted: number): void {
    const { space } = this;
    if (this.basing !== undefined || !this.mayWriteBase || this.backups > 0 || this.state !== 'open') return;
    if (this.lost !== undefined || !space.hasRoomForBase) return;
    if (this.needsBase || space.isBaseDue(wanted)) this.basing = this.trim();
  }

  private async trim(): Promise<void> {
    try {
      await writeBase(this);
      await this.persist(() => this.measure());
    } catch (error) {
      if (this.lost === undefined && this.state === 'open')
        this.options.logger.warn({ failure: 'replication', error: (error as Error).message }, 'failed to trim the log');
      // Pieces that stay in the log would take the room that the next base needs.
      await purgeUnsealed(this).catch(() => undefined);
      this.mayWriteBase = false;
      void this.options.pause(BASE_RETRY_MS).then(() => {
        this.mayWriteBase = true;
      });
    }
    this.space.baseEnded();
    this.basing = undefined;
  }

  async usage(): Promise<{ readonly bytes: number; readonly free: number | undefined }> {
    this.checkOpen();
    const { space } = this;
    const bytes = await space.measureCopy(() => this.currentCopy.usage());
    return { bytes, free: Math.max(0, Math.floor(Math.min(space.logRoom, space.diskRoom))) };
  }

  async probe(): Promise<void> {
    this.checkOpen();
    this.checkDisk(PROBE_BYTES);
    if (this.space.logRoom < PROBE_BYTES && this.basing === undefined) throw this.fullError();
  }

  // ---- Reading ----

  /** The copy's store, on which further operations see every commit. */
  private get currentCopy(): CopyStore {
    this.copyWriter.flush();
    return this.copy.store;
  }

  async read(queue: number, from: number, maxBytes: number, only?: readonly Range[]): Promise<readonly Chunk[]> {
    this.checkOpen();
    try {
      return await this.currentCopy.read(queue, from, maxBytes, only);
    } catch (error) {
      if (!(error instanceof StoreDamage) || !this.options.onDamage()) throw error;
      // Hide the damage from the queue, which would skip the messages although the log still has them.
      throw this.abandon(new TrunklineError('STORE_FAILED', `this node's copy is damaged: ${error.message}`));
    }
  }

  async snapshot(): Promise<StoreSnapshot> {
    this.checkOpen();
    if (this.basing !== undefined)
      throw new TrunklineError('STORE_LOCKED', 'the log is being trimmed: back up a standby instead', {
        retryable: true,
      });
    this.backups++;
    try {
      const snapshot = await this.currentCopy.snapshot();
      const release = () => {
        snapshot.release();
        this.backups--;
      };
      return { ...snapshot, release };
    } catch (error) {
      this.backups--;
      throw error;
    }
  }

  // ---- Ending ----

  private checkOpen(): void {
    if (this.lost !== undefined) throw this.lost;
    if (this.state !== 'open') throw new TrunklineError('STORE_FAILED', 'the store is not open');
  }

  abandon(cause: unknown): TrunklineError {
    if (this.lost !== undefined) return this.lost;
    const isKnown = cause instanceof TrunklineError && !(cause instanceof LogUnavailable);
    this.lost = isKnown ? cause : new TrunklineError('STORE_FAILED', (cause as Error).message, { cause });
    this.options.writer.stop();
    this.onLost(this.lost);
    return this.lost;
  }

  close(): Promise<void> {
    this.closing ??= this.shutDown();
    return this.closing;
  }

  private async shutDown(): Promise<void> {
    this.state = 'closed';
    await this.writing;
    this.copyWriter.flush();
    await this.copyWriter.written;
    this.onLost = () => {};
    this.onHindered = () => {};
    this.options.writer.stop();
    await this.basing;
    await this.copy.store.close();
    this.options.onClosed();
  }
}
