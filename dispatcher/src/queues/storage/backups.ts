import { type Clock, type Log, Timer, type Timers, TrunklineError } from '@trunkline/proto/internal';
import type { Committer } from './committer.js';
import type { Store, StoreSnapshot } from './store.js';

/**
 * Time without a read after which a backup is abandoned, in ms.
 * @limit Time between the reads of a backup | {ms} | The backup is cancelled.
 */
const ABANDON_AFTER = 30_000;
/** Time without a read after which a new backup may replace the running one, in ms. */
const REPLACE_AFTER = 5000;
/** Time for which a backup waits for unconfirmed changes, in ms. */
const FLUSH_TIMEOUT = 2000;
/**
 * Maximum number of reads in progress. Together with the size limit of a read, it bounds the memory of a backup.
 * @limit Concurrent reads of a backup | {count} | Rejected
 */
const MAX_READS = 4;

interface BackupsOptions {
  readonly store?: Store | undefined;
  readonly standbyCopy?: Pick<Store, 'snapshot'> | undefined;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly log: Log;
  readonly date: () => number;
}

interface RunningBackup {
  readonly id: string;
  readonly date: number;
  readonly snapshot: StoreSnapshot;
  lastRead: number;
}

/**
 * Online backups, one at a time. The client pulls a snapshot of the store in parts, so the dispatcher writes no file and
 * buffers almost nothing. A backup whose client stops reading is abandoned.
 */
export class Backups {
  /** Number of backups that have ended since startup, by result. */
  readonly results = { completed: 0, failed: 0 };
  /** Start of the latest completed backup, as Unix time in ms. */
  lastCompleted: number | undefined = undefined;
  private running: RunningBackup | undefined = undefined;
  private starting = false;
  private reads = 0;
  private readonly idle = new Timer({ onTimer: () => this.finish('the client stopped reading') });

  constructor(
    private readonly options: BackupsOptions,
    private readonly committer: Committer,
  ) {}

  get inProgress(): boolean {
    return this.running !== undefined;
  }

  /**
   * Takes a snapshot that contains everything confirmed so far.
   * @throws TrunklineError OPTION_INVALID without a store on disk, STORE_LOCKED during another backup, STORE_FULL or
   * STORE_FAILED.
   */
  async start(id: string): Promise<Pick<StoreSnapshot, 'bytes' | 'behind'> & { readonly date: number }> {
    const { clock, timers, log } = this.options;
    const store = this.options.store ?? this.options.standbyCopy;
    if (store?.snapshot === undefined)
      throw new TrunklineError('OPTION_INVALID', 'there is no store to back up: "dataDirectory" is not configured');
    if (this.running !== undefined && this.reads === 0 && clock.now() - this.running.lastRead >= REPLACE_AFTER)
      this.finish('the client stopped reading, and another backup started');
    if (this.running !== undefined || this.starting)
      throw new TrunklineError('STORE_LOCKED', 'another backup is in progress', { retryable: true });
    this.starting = true;
    try {
      const date = this.options.date();
      await this.flush();
      const snapshot = await store.snapshot();
      this.running = { id, date, snapshot, lastRead: clock.now() };
      timers.start(this.idle, ABANDON_AFTER);
      log.info({ bytes: snapshot.bytes }, 'backup started');
      const { bytes, behind } = snapshot;
      return { bytes, date, ...(behind !== undefined && { behind }) };
    } catch (error) {
      this.countFailure((error as Error).message);
      throw error;
    } finally {
      this.starting = false;
    }
  }

  /** Stores the acknowledgements that are waiting for a commit. A store that cannot commit can still be backed up. */
  private flush(): Promise<void> {
    const { timers } = this.options;
    return new Promise((resolve) => {
      const end = () => {
        timers.stop(limit);
        resolve();
      };
      const limit = new Timer({ onTimer: end });
      timers.start(limit, FLUSH_TIMEOUT);
      this.committer.flushed().then(end, end);
    });
  }

  /**
   * Returns a part of the snapshot in Base64.
   * @throws TrunklineError CLOSED if the backup has ended, LIMIT_EXCEEDED, STORE_FULL or STORE_FAILED.
   */
  async read(id: string, offset: number, length: number): Promise<string> {
    const { running } = this;
    if (running?.id !== id) {
      const causes = 'the dispatcher restarted or cancelled it, or the client stopped reading for too long';
      throw new TrunklineError('CLOSED', `the backup is no longer in progress: ${causes}`);
    }
    if (this.reads >= MAX_READS)
      throw new TrunklineError('LIMIT_EXCEEDED', `more than ${MAX_READS} concurrent reads of a backup`, {
        retryable: true,
      });
    this.reads++;
    this.options.timers.start(this.idle, ABANDON_AFTER);
    try {
      return await running.snapshot.read(offset, length);
    } catch (error) {
      if (this.running === running) this.finish((error as Error).message);
      throw error;
    } finally {
      this.reads--;
      running.lastRead = this.options.clock.now();
    }
  }

  /** Releases the snapshot. Returns false if the backup had already ended. */
  end(id: string, completed: boolean): boolean {
    if (this.running?.id !== id) return false;
    this.finish(completed ? undefined : 'the client cancelled the backup');
    return true;
  }

  close(): void {
    this.finish('the dispatcher is stopping');
  }

  private finish(failure: string | undefined): void {
    const { running } = this;
    if (running === undefined) return;
    this.running = undefined;
    this.options.timers.stop(this.idle);
    running.snapshot.release();
    if (failure !== undefined) {
      this.countFailure(failure);
      return;
    }
    this.results.completed++;
    this.lastCompleted = running.date;
    this.options.log.info({ bytes: running.snapshot.bytes }, 'backup completed');
  }

  private countFailure(reason: string): void {
    this.results.failed++;
    this.options.log.warn({ failure: 'backup', reason }, 'backup failed');
  }
}
