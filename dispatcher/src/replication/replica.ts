import type { Log } from '@trunkline/proto';
import { TrunklineError } from '@trunkline/proto/errors';
import type { Claim, CopyStatus, HomeStore, QueueReplica } from '../cluster/queues/replica.js';
import { SerialQueue } from '../core/serial-queue.js';
import type { StoreSnapshot } from '../queues/storage/store.js';
import { EMPTY_COMMIT } from './commit-codec.js';
import { Copy, type CopyLocation } from './copy.js';
import { DiskWatch, STALL_TICKS } from './disk-watch.js';
import { type ClaimPayload, damaged, encodeJson, Kind, type Position, START } from './entry.js';
import { Follower, type Progress } from './follower.js';
import { Diverged, hasDeletionsFrom, IF_RENAMED, RECOVERY } from './lineage.js';
import { LogRejection, type LogState, LogUnavailable } from './log.js';
import { capacityOf, diskRoomOf, PROBE_BYTES } from './log-space.js';
import { LogStore } from './log-store.js';
import { LogWriter, type LogWriterOptions } from './log-writer.js';

/** Interval at which a standby reads new entries, in ms. It applies them in one transaction. */
const FOLLOW_MS = 100;
/** Interval at which the log is measured, in ms. */
const MEASURE_MS = 1000;
/** Delay before a node retries after a failure of its copy, in ms. */
const RETRY_MS = 5000;
/** Number of consecutive measurements that must find the log too short. A single one may come from a stale server. */
const SHORT_MEASUREMENTS = 3;
/** Number of attempts to reach the end of the log for a backup. */
const BACKUP_ATTEMPTS = 10;
/** Time for which a node counts as unable to write after NATS has rejected its entry, in multiples of `patience`. */
const REJECTED_FOR = 6;
/** Time for which a claim that failed for another reason is reported, in ms. */
const SETBACK_MS = 2000;
const STALLED = 'the disk does not answer: repair it, or stop the node';
const INCOMPLETE =
  'entries were deleted from the log, so only the copies are complete until the home has written a base';

export interface ReplicaOptions extends LogWriterOptions {
  readonly node: string;
  readonly location: CopyLocation;
  /** Time for which a home bears a stalled disk or a log that rejects its entries, in ms. */
  readonly patience: number;
  readonly logger: Log;
  /** Returns a random ID. */
  readonly newId: () => string;
  /** Size of the log that never needs trimming, in bytes. */
  readonly slack?: number;
  readonly confirmAfter?: 'copy' | 'log' | undefined;
}

/** One node's copy of the replicated store. It follows the log, except while this node is the home and writes the log. */
export class Replica implements QueueReplica {
  readonly run: string;
  /** Serializes everything that uses or replaces the follower. */
  private readonly turns = new SerialQueue();
  private readonly disk: DiskWatch;
  private follower: Follower | undefined = undefined;
  private home: LogStore | undefined = undefined;
  private claiming: LogWriter | undefined = undefined;
  /** The position of the last follower, which stays valid while no follower is open. */
  private lastPosition = START;
  private logState: LogState | undefined = undefined;
  private isCurrent = false;
  /** Whether the log may have been replaced or purged since the copy last proved its lineage. */
  private isSuspect = false;
  /** Set once the copy is known to have entries that the log lost. No base may then replace the copy. */
  private divergence: Diverged | undefined = undefined;
  /** Size of the messages that fit on the disk, in bytes, and whether it should be measured again. */
  private room = { bytes: Number.MAX_SAFE_INTEGER, isOutdated: true };
  /** Why this node's latest attempt to claim or write the log failed, and until when that is reported. */
  private setback: { readonly error: LogUnavailable; readonly until: number } | undefined = undefined;
  /** Number of consecutive ticks at which NATS has been rejecting the home's requests. */
  private rejectedTicks = 0;
  private isBackingOff = false;
  private backups = 0;
  private lag = 0;
  /** Why the log cannot be measured, why it cannot be followed, and why the copy has failed. */
  private outage: LogUnavailable | undefined = undefined;
  private obstacle = '';
  private failure = '';
  private shortMeasurements = 0;
  /** A damaged copy is rebuilt only once, because the log may have the same damage. */
  private repair: 'unneeded' | 'due' | 'done' = 'unneeded';
  private closed = false;

  constructor(private readonly options: ReplicaOptions) {
    this.run = options.newId();
    this.disk = new DiskWatch(options.location);
  }

  get position(): Position {
    return this.home?.position() ?? this.follower?.position ?? this.lastPosition;
  }

  get claim(): Claim | undefined {
    return this.position.claim;
  }

  get linkBusyFor(): number {
    return this.options.log.busyFor ?? 0;
  }

  get sinceSlowLink(): number | undefined {
    return this.options.log.sinceSlow;
  }

  get status(): CopyStatus {
    const { position, logState, lag, home, room } = this;
    const failure = this.disk.isStalled ? STALLED : this.failure || (this.shortness?.message ?? '');
    const setback = this.setback && this.options.now() < this.setback.until ? this.setback.error : undefined;
    const delay = (home ?? this.claiming)?.delay ?? this.outage;
    const isFull = home === undefined && room.bytes < PROBE_BYTES;
    const warnings = logState?.warnings ?? [];
    return {
      state: failure !== '' ? 'failed' : this.isCurrent ? 'standby' : 'loading',
      log: position.log,
      position: position.sequence,
      importing: position.importing,
      lag: home === undefined ? lag : 0,
      error: failure || delay?.message || this.obstacle || (setback?.message ?? ''),
      handicap: isFull ? 'its disk is full' : setback instanceof LogRejection ? 'NATS rejects its requests' : '',
      room: room.bytes,
      logBytes: logState?.bytes ?? 0,
      maxLogBytes: logState?.maxBytes ?? 0,
      warnings: home?.needsBase ? [...warnings, INCOMPLETE] : warnings,
    };
  }

  private get shortness(): TrunklineError | undefined {
    if (this.shortMeasurements < SHORT_MEASUREMENTS) return undefined;
    const last = this.logState?.last ?? 0;
    const ends = `the log ends at entry ${last}, but this node's copy has entry ${this.position.sequence}`;
    return damaged(`${ends}: ${last === 0 ? `${IF_RENAMED}; otherwise ` : ''}NATS has lost data, so ${RECOVERY}`);
  }

  /**
   * Opens the copy.
   * @throws TrunklineError STORE_DAMAGED, STORE_LOCKED, STORE_FULL or STORE_FAILED.
   */
  async open(): Promise<void> {
    await this.turns.run(() => this.openFollower());
  }

  /**
   * Checks that a store that has never been replicated can be moved in.
   * @throws TrunklineError STORE_DAMAGED if the log holds a different store, or LogUnavailable.
   */
  checkImport(): Promise<void> {
    return this.turns.run(async () => {
      const follower = await this.openFollower();
      if ((await this.options.log.state()) === undefined) return;
      if ((await follower.follow()) === 'trimmed') await follower.newestBase();
    });
  }

  /** Starts following and measuring the log. */
  start(): void {
    void this.repeat(() => this.measure().then(() => (this.outage === undefined ? MEASURE_MS : MEASURE_MS / 4)));
    void this.repeat(() => this.turns.run(() => this.step()));
    void this.repeat(async () => this.watchHome());
  }

  /** Tells a home that cannot commit to make way. Returns the delay before the next tick, in ms. */
  private watchHome(): number {
    const { home, disk } = this;
    disk.tick();
    const rejection = home && [home.delay, this.outage].find((error) => error instanceof LogRejection);
    this.rejectedTicks = rejection === undefined ? 0 : this.rejectedTicks + 1;
    if (disk.isStalled) home?.onHindered(new TrunklineError('STORE_FAILED', STALLED), 0);
    else if (rejection !== undefined && this.rejectedTicks > STALL_TICKS) {
      this.noteSetback(rejection);
      home?.onHindered(new TrunklineError('STORE_FAILED', rejection.message), 0);
    } else if (home !== undefined) this.setback = undefined;
    return this.options.patience / STALL_TICKS;
  }

  private noteSetback(error: LogUnavailable): void {
    const { now, patience, logger } = this.options;
    const isRepeated = this.setback?.error.message === error.message && now() < this.setback.until;
    if (!isRepeated && !this.closed)
      logger.warn({ failure: 'replication', error: error.message }, 'this node cannot write the log of the queues');
    this.setback = { error, until: now() + (error instanceof LogRejection ? REJECTED_FOR * patience : SETBACK_MS) };
  }

  /** @param task Resolves with the delay before its next run, in ms. */
  private async repeat(task: () => Promise<number>): Promise<void> {
    while (!this.closed) await this.options.pause(await task());
  }

  private async openFollower(): Promise<Follower> {
    if (this.follower !== undefined) return this.follower;
    const { log, newId } = this.options;
    this.follower = await Follower.open(log, this.disk, newId);
    if (this.follower.isDamaged) this.noteDamage();
    return this.follower;
  }

  private async closeFollower(): Promise<void> {
    const { follower } = this;
    if (follower === undefined) return;
    this.lastPosition = follower.position;
    this.follower = undefined;
    await follower.close();
  }

  private noteDamage(): boolean {
    if (this.repair === 'unneeded' && !this.position.importing) this.repair = 'due';
    return this.repair === 'due';
  }

  // ---- Following ----

  private async measure(): Promise<void> {
    const { home } = this;
    const { sequence } = this.position;
    try {
      const state = await (home?.maintain() ?? this.options.log.state());
      const last = state?.last ?? 0;
      this.logState = state;
      this.isSuspect ||= this.outage !== undefined || !state || last < sequence || hasDeletionsFrom(state, sequence);
      this.room.isOutdated = true;
      this.outage = undefined;
      this.lag = Math.max(0, last - this.position.sequence);
      this.shortMeasurements = last < sequence ? this.shortMeasurements + 1 : 0;
      const { shortness } = this;
      if (shortness === undefined) return;
      if (this.shortMeasurements === SHORT_MEASUREMENTS) this.logFailure(shortness);
      home?.abandon(shortness);
    } catch (error) {
      if (error instanceof LogUnavailable) this.outage = error;
      else home?.abandon(error);
    }
  }

  /** Returns the delay before the next step, in ms. */
  private async step(): Promise<number> {
    if (this.isBackingOff) {
      this.isBackingOff = false;
      return RETRY_MS;
    }
    // Retrying a failed copy would close it under a backup.
    if (this.home !== undefined || this.closed || (this.failure !== '' && this.backups > 0)) return FOLLOW_MS;
    if (this.logState === undefined && !this.isSuspect) return FOLLOW_MS;
    try {
      const follower = await this.openFollower();
      const { sequence } = follower.position;
      if (this.room.isOutdated) await this.measureRoom(follower.copy);
      const progress = await this.follow(follower);
      const isRepairable = this.repair === 'due' && progress === 'end';
      if (progress === 'trimmed' || isRepairable) await this.rebuild(follower, isRepairable);
      else if (progress === 'end') [this.isCurrent, this.lag, this.failure, this.obstacle] = [true, 0, '', ''];
      const hasMore = this.follower !== follower || (progress === 'more' && follower.position.sequence > sequence);
      return hasMore ? 0 : FOLLOW_MS;
    } catch (error) {
      if (error instanceof LogUnavailable) {
        this.noteObstacle(error);
        return FOLLOW_MS;
      }
      await this.fail(error);
      return 0;
    }
  }

  /** Follows the log. A copy reaches the `end` for the first time, or after a doubt, only by proving its lineage. */
  private async follow(follower: Follower): Promise<Progress> {
    if (this.isCurrent && !this.isSuspect) return follower.follow();
    const end = await follower.catchUp();
    if (typeof end !== 'number') {
      if (this.shortMeasurements > 0) this.isCurrent = false;
      return end;
    }
    this.isSuspect = false;
    this.divergence = undefined;
    return 'end';
  }

  private async measureRoom({ store }: Copy): Promise<void> {
    const { free = Number.MAX_SAFE_INTEGER } = await store.usage();
    this.room = { bytes: Math.max(0, Math.floor(diskRoomOf(free))), isOutdated: false };
  }

  private async rebuild(follower: Follower, isRepair: boolean): Promise<void> {
    const { logger, log } = this.options;
    const location = this.disk;
    this.isCurrent = false;
    if (this.divergence !== undefined) throw this.divergence;
    if (isRepair) {
      // Discard a damaged copy only if the log has everything that the copy has.
      const { sequence, sealed } = follower.position;
      const { first = 0, last = 0 } = (await log.state()) ?? {};
      const base = await follower.newestBase();
      const begin = base?.begin ?? 0;
      if (last < sequence || begin < sealed || first > Math.max(1, begin))
        throw new LogUnavailable(
          `it lacks entries of the damaged copy that it should replace; if there is no home, ${RECOVERY}`,
        );
      await follower.replace(location, base);
    } else await follower.rebuild(location);
    await this.closeFollower();
    if (this.repair === 'due') this.repair = 'done';
    const { position } = await this.openFollower();
    logger.info({ position: position.sequence, damaged: isRepair }, 'rebuilt the copy of the queues from the log');
  }

  private noteObstacle({ message }: LogUnavailable): void {
    if (this.obstacle === '' && !this.closed)
      this.options.logger.warn({ error: message }, 'waiting for the log of the queues');
    this.obstacle = message;
  }

  private async fail(error: unknown): Promise<void> {
    const { message } = error as Error;
    if (message !== this.failure && !this.closed) this.logFailure(error);
    if (error instanceof Diverged) this.divergence = error;
    this.failure = message;
    this.isBackingOff = true;
    this.isCurrent = false;
    await this.closeFollower();
  }

  private logFailure(error: unknown): void {
    const { code = 'STORE_FAILED', message } = error as Partial<TrunklineError>;
    this.options.logger.error(
      { failure: 'replication', code, error: message },
      'this node cannot keep its copy of the queues',
    );
  }

  // ---- Taking over ----

  takeOver(known: number, minimum: number): Promise<HomeStore | undefined> {
    return this.turns.run(async () => {
      if (this.home !== undefined || this.closed) return undefined;
      try {
        const writer = await this.appendClaim(known, minimum);
        return writer && (await this.openHome(writer));
      } catch (error) {
        if (error instanceof LogUnavailable) this.noteSetback(error);
        else await this.fail(error);
        return undefined;
      } finally {
        this.claiming = undefined;
      }
    });
  }

  private async appendClaim(known: number, minimum: number): Promise<LogWriter | undefined> {
    const { log, node, newId } = this.options;
    const follower = await this.openFollower();
    if (follower.position.sequence === 0 && minimum === 0) await log.create();
    const end = await follower.catchUp();
    const { position } = follower;
    if (typeof end !== 'number' || end < minimum || (position.claim?.sequence ?? 0) > known) return undefined;
    if (this.repair === 'due' || this.closed) return undefined;
    if (position.importing) await this.checkCapacity(follower.copy);
    // A node whose disk has stalled while the log was idle must find out before the others wait for its claim.
    await follower.copy.store.commit(EMPTY_COMMIT);
    if (this.closed) return undefined;
    const { importing } = position;
    const claim: ClaimPayload = { log: position.log || newId(), node, run: this.run, importing };
    this.claiming = new LogWriter(this.options, position, end);
    return (await this.claiming.append(Kind.CLAIM, encodeJson(claim))) ? this.claiming : undefined;
  }

  private async checkCapacity({ store }: Copy): Promise<void> {
    const [{ bytes }, state] = await Promise.all([store.usage(), this.options.log.state()]);
    if (state === undefined || bytes <= capacityOf(state.maxBytes)) return;
    const sizes = `a store of ${bytes} bytes does not fit into a log of ${state.maxBytes} bytes`;
    throw new TrunklineError(
      'STORE_FULL',
      `${sizes}: set "cluster.maxLogBytes" to at least three times the store's size`,
    );
  }

  private async openHome(writer: LogWriter): Promise<LogStore> {
    const { log, pause, logger, slack, confirmAfter } = this.options;
    const waitsForCopy = confirmAfter !== 'log';
    [this.failure, this.obstacle, this.setback] = ['', '', undefined];
    // Reopen the copy, because a store lists its contents only when it is opened.
    await this.closeFollower();
    const { copy, contents } = await Copy.open(this.disk);
    const onDamage = () => this.noteDamage();
    const onClosed = () => {
      this.lastPosition = writer.position;
      this.home = undefined;
      this.isCurrent = false;
    };
    const home = new LogStore({ log, writer, copy, pause, logger, slack, waitsForCopy, onDamage, onClosed }, contents);
    this.home = home;
    if (contents.damages.length > 0 && this.noteDamage())
      home.abandon(damaged(`this node's copy is damaged: ${contents.damages[0]!.message}`));
    return home;
  }

  // ---- Backups and closing ----

  snapshot(): Promise<StoreSnapshot> {
    return this.turns.run(async () => {
      const locked = (state: string) =>
        new TrunklineError('STORE_LOCKED', `the copy at node ${this.options.node} ${state}: back up another node`, {
          retryable: true,
        });
      if (this.home !== undefined || this.closed) throw locked('is changing its role');
      const behind = await this.catchUpForBackup();
      const { copy, position } = await this.openFollower();
      if (behind !== '' && position.log === '') throw locked('is empty');
      const snapshot = await copy.store.snapshot();
      this.backups++;
      const release = () => {
        snapshot.release();
        this.backups--;
      };
      return {
        ...snapshot,
        release,
        ...(behind !== '' && { behind: `it ends at entry ${position.sequence}, and ${behind}` }),
      };
    });
  }

  /** Returns why the copy may lack confirmed commits, or an empty string if it has all of them. */
  private async catchUpForBackup(): Promise<string> {
    try {
      for (let attempt = 0; attempt < BACKUP_ATTEMPTS && this.status.state !== 'failed'; attempt++)
        if (typeof (await (await this.openFollower()).catchUp()) === 'number') return '';
      return this.status.error || 'it has not reached the end of the log';
    } catch (error) {
      if (!(error instanceof LogUnavailable)) await this.fail(error);
      return (error as Error).message;
    }
  }

  /** Closes the copy. The home's store must be closed first. */
  async close(): Promise<void> {
    this.closed = true;
    this.claiming?.stop();
    await this.turns.run(async () => {
      await this.closeFollower();
      await this.home?.close();
    });
  }
}
