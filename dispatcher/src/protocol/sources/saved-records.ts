import { type payload, Timer } from '@trunkline/proto/internal';
import type { Core } from '../../core/core.js';
import {
  isRecord,
  type RecordBucket,
  type RecordEvents,
  type RecordFile,
  type SavedRecord,
} from '../../sources/records.js';

/**
 * Maximum number of records. The oldest one that no runner has asked for lately makes room.
 * @limit Records of saved state, and services with saved results | {count} each | The oldest unused record is dropped.
 */
const MAX_RECORDS = 2048;
/** Time for which a record counts as used after a runner has asked for it, in ms. */
const USED_FOR = 60_000;
/** Delay before a failed write is repeated, in ms. */
const RETRY_AFTER = 2000;
/** Bytes per ms that a node writes to the bucket, in which records must not displace the leases. */
const SHARING_RATE = 64;
/** The IDs that runners may use. The dispatcher's own records have other IDs. */
const RUNNER_ID = /^[\da-f]{32}$/;

class Entry {
  /** The highest version that the file has, or has failed to take. */
  written = 0;
  /** The version in the bucket, and the highest version that this node has tried to put there. */
  shared = 0;
  offered = 0;
  /** The version that the watch has reported last. The node has then seen every earlier change of the cluster. */
  seen = 0;
  askedAt = Number.NEGATIVE_INFINITY;

  constructor(public record: SavedRecord) {}
}

/** Keeps the newest version of each record in memory, in a file and in the cluster's bucket (PROTOCOL.md §33.1). */
export class SavedRecords implements RecordEvents {
  private readonly entries = new Map<string, Entry>();
  private file: RecordFile | undefined = undefined;
  private bucket: RecordBucket | undefined = undefined;
  private isComplete = false;
  private isWriting = false;
  private owesWrite = false;
  private isSharing = false;
  private isClosed = false;
  private readonly waiting = new Set<() => void>();
  private readonly nextWrite = new Timer({ onTimer: () => void this.write() });
  private readonly nextShare = new Timer({ onTimer: () => void this.share() });

  /** @param onChange Called when a record has a new version, and when that version is stored. */
  constructor(
    protected readonly core: Core,
    private readonly onChange: (id: string) => void,
  ) {}

  storeIn(file: RecordFile): void {
    for (const record of file.read()) this.merge(record);
    for (const entry of this.entries.values()) entry.written = entry.record.version;
    this.file = file;
  }

  shareThrough(bucket: RecordBucket): void {
    this.bucket = bucket;
    bucket.watch(this);
  }

  get isShared(): boolean {
    return this.bucket !== undefined;
  }

  get isInMemory(): boolean {
    return (this.file ?? this.bucket) === undefined;
  }

  get(id: string): SavedRecord | undefined {
    return this.entries.get(id)?.record;
  }

  /** Keeps a record unless the same or a higher version is known. A record with version 0 stays on this node. */
  merge({ id, version, data }: SavedRecord): void {
    const known = this.entries.get(id);
    if (known === undefined) {
      if (!this.makeRoom()) return;
      this.entries.set(id, new Entry({ id, version, data }));
    } else {
      const isNewer = version > known.record.version || (known.record.version === 0 && data !== known.record.data);
      if (!isNewer) return;
      known.record = { id, version, data };
    }
    void this.write();
    void this.share();
    this.onChange(id);
  }

  /**
   * Takes the records that a runner has sent, and returns the answer for each.
   * @param room The size that the data in the whole answer may still have. The runner asks for the rest again.
   * @param refreshes Whether this node keeps the records in the bucket.
   */
  exchange(reported: readonly payload.SavedRecord[], room: { bytes: number }, refreshes = true): payload.SavedRecord[] {
    return reported.map((given) => {
      const { id } = given;
      const entry = this.isOfRunner(id) && isRecord(given) ? this.ask(id) : undefined;
      // A runner must not wait for a record that cannot be kept.
      if (entry === undefined) return { id, version: given.version, data: '', stored: given.version };
      if (refreshes) this.keepInBucket(entry);
      if (given.data !== '' && given.version > entry.record.version) this.accept(given);
      const { version, data } = entry.record;
      const isSent = version > given.version && room.bytes > 0;
      if (isSent) room.bytes -= data.length;
      return {
        id,
        version,
        data: isSent ? data : '',
        stored: this.storedOf(entry),
        ...(entry.seen > 0 && { shared: entry.seen }),
      };
    });
  }

  /** Marks a record that no runner asks for as used, if it exists. */
  keep(id: string): void {
    const entry = this.entries.get(id);
    if (entry === undefined) return;
    entry.askedAt = this.core.now();
    this.keepInBucket(entry);
  }

  /** Resolves when the current version of a record is stored or cannot be. The result says whether all nodes can see it. */
  stored(id: string): Promise<boolean> {
    const entry = this.entries.get(id);
    if (entry === undefined) return Promise.resolve(false);
    const { version } = entry.record;
    return new Promise((resolve) => {
      const check = () => {
        if (this.storedOf(entry) < version && !this.isClosed) return;
        this.waiting.delete(check);
        resolve(this.bucket === undefined || entry.shared >= version);
      };
      this.waiting.add(check);
      check();
    });
  }

  close(): void {
    this.isClosed = true;
    this.core.context.timers.stop(this.nextWrite);
    this.core.context.timers.stop(this.nextShare);
    this.progressed([]);
  }

  protected isOfRunner(id: string): boolean {
    return RUNNER_ID.test(id);
  }

  /** Takes a newer version from a runner. */
  protected accept(record: SavedRecord): void {
    this.merge(record);
  }

  /** The length of the data of all records. */
  protected get size(): number {
    return [...this.entries.values()].reduce((sum, { record }) => sum + record.data.length, 0);
  }

  /** Drops the oldest record that no runner has asked for lately. Returns false if there is none. */
  protected dropUnused(): boolean {
    const unused = [...this.entries.values()].filter(({ askedAt }) => this.core.now() - askedAt > USED_FOR);
    const [oldest] = unused.sort((a, b) => a.record.version - b.record.version);
    return oldest !== undefined && this.entries.delete(oldest.record.id);
  }

  private ask(id: string): Entry | undefined {
    const now = this.core.now();
    // The empty record tells a later trial that the token is in use.
    if (now - (this.entries.get(id)?.askedAt ?? Number.NEGATIVE_INFINITY) > USED_FOR)
      this.merge(this.file?.readTrial(id) ?? { id, version: 0, data: '' });
    const entry = this.entries.get(id);
    if (entry === undefined) return undefined;
    entry.askedAt = now;
    return entry;
  }

  /** Writes a record again before the bucket can drop it. */
  private keepInBucket(entry: Entry): void {
    if (entry.shared === 0 || this.bucket?.isOld?.(entry.record.id) !== true) return;
    entry.offered = Math.max(entry.offered, entry.shared);
    entry.shared = 0;
    void this.share();
  }

  private makeRoom(): boolean {
    if (this.entries.size < MAX_RECORDS || this.dropUnused()) return true;
    this.core.failures.note('limit', `sources use more than ${MAX_RECORDS} saved records`);
    return false;
  }

  private storedOf({ record, written, shared, offered }: Entry): number {
    const inBucket = this.isComplete ? Math.max(shared, offered) : record.version;
    return Math.min(this.file === undefined ? record.version : written, inBucket);
  }

  private progressed(entries: readonly Entry[]): void {
    for (const { record } of entries) this.onChange(record.id);
    for (const check of [...this.waiting]) check();
  }

  private retry(timer: Timer, delay: number): void {
    if (!this.isClosed) this.core.context.timers.start(timer, delay);
  }

  // ---- The file ----

  private async write(): Promise<void> {
    const { file } = this;
    this.owesWrite = file !== undefined;
    if (file === undefined || this.isWriting) return;
    this.isWriting = true;
    while (this.owesWrite) {
      this.owesWrite = false;
      const all = [...this.entries.values()].map((entry) => ({ entry, record: entry.record }));
      await file.write(all.map(({ record }) => record)).catch(() => this.retry(this.nextWrite, RETRY_AFTER));
      const changed = all.filter(({ entry, record }) => entry.written < record.version);
      for (const { entry, record } of changed) entry.written = record.version;
      this.progressed(changed.map(({ entry }) => entry));
    }
    this.isWriting = false;
  }

  // ---- The bucket ----

  onRecord(record: SavedRecord): void {
    // The entry must know that the bucket has this version before the next record to share is chosen.
    const { isSharing } = this;
    this.isSharing = true;
    this.merge(record);
    this.isSharing = isSharing;
    const entry = this.entries.get(record.id);
    // A version below the highest is the late write of another node, which this node corrects.
    if (entry !== undefined) {
      entry.shared = entry.seen = record.version;
      this.onChange(record.id);
    }
    void this.share();
  }

  onComplete(): void {
    this.isComplete = true;
    void this.share();
  }

  onReset(): void {
    this.isComplete = false;
    for (const entry of this.entries.values()) entry.shared = entry.seen = 0;
    this.progressed([]);
  }

  private async share(): Promise<void> {
    if (!this.isComplete || this.isSharing || this.nextShare.active || this.isClosed) return;
    const unshared = [...this.entries.values()].filter(({ record, shared }) => record.version > shared);
    // A refresh token is small, and its runner is waiting.
    const [entry] = unshared.sort((a, b) => a.record.data.length - b.record.data.length);
    if (entry === undefined) return;
    const { record } = entry;
    this.isSharing = true;
    try {
      await this.bucket!.put(record);
      entry.shared = Math.max(entry.shared, record.version);
      entry.offered = record.version;
      this.retry(this.nextShare, record.data.length / SHARING_RATE);
    } catch (error) {
      const problem = `cannot share the saved state of sources: ${(error as Error).message}`;
      this.core.failures.note('cluster', problem);
      for (const each of unshared) each.offered = each.record.version;
      this.retry(this.nextShare, RETRY_AFTER);
    }
    this.isSharing = false;
    this.progressed(unshared);
  }
}
