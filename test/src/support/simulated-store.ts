import {
  type Chunk,
  type Commit,
  type Damage,
  MemoryImage,
  type Store,
  type StoreContents,
  StoreDamage,
} from '@trunkline/dispatcher/internal/stores';
import { type Random, TrunklineError } from '@trunkline/proto/internal';

/** Latency and capacity of a simulated disk. Tests may change the values at any time. */
export interface DiskBehaviour {
  /** Range of the duration of one flush, in milliseconds. */
  flush: readonly [min: number, max: number];
  /** Range of the duration of one read, in milliseconds. */
  read: readonly [min: number, max: number];
  /** Capacity in bytes. As with the real store, a commit that appends no messages always fits. */
  capacity: number;
}

interface Pending {
  readonly commit: Commit;
  readonly resolve: () => void;
  readonly reject: (error: Error) => void;
  readonly store: SimulatedStore;
}

/** Copies a commit, so that later changes to the caller's buffers do not affect the disk. */
function frozen(commit: Commit): Commit {
  const put = new Map<string, Uint8Array | null>();
  for (const [key, value] of commit.put) put.set(key, value?.slice() ?? null);
  const append = commit.append.map((chunk) => ({ ...chunk, bytes: chunk.bytes.slice() }));
  const { trim, drop, free = [], cut = [], split = [] } = commit;
  return { append, put, trim: [...trim], drop: [...drop], free: [...free], cut: [...cut], split: [...split] };
}

/**
 * A simulated disk that survives process crashes. Commits are flushed in order. A crash keeps all flushed commits and a
 * random prefix of the pending commits.
 */
export class SimulatedDisk {
  readonly behaviour: DiskBehaviour = { flush: [0, 2], read: [0, 2], capacity: Number.POSITIVE_INFINITY };
  image = new MemoryImage();
  private damages: Damage[] = [];
  private pending: Pending[] = [];
  private flushing = false;
  private holder: SimulatedStore | undefined;
  private readsToFail = 0;
  private commitsToFail = 0;
  /** Number of completed commits. */
  flushed = 0;

  constructor(
    private readonly random: Random,
    /** Schedules a callback on the virtual clock. */
    private readonly after: (milliseconds: number, run: () => void) => void,
  ) {}

  /** Returns a store for one process. The store can be opened once. */
  attach(): SimulatedStore {
    return new SimulatedStore(this);
  }

  /**
   * Simulates a crash of the process that holds the store. Pending operations never settle.
   * @param reached The number of pending commits that survive.
   */
  crash(reached = Math.floor(this.random.next() * (this.pending.length + 1))): void {
    for (const { commit } of this.pending.slice(0, reached)) {
      if (!this.fits(commit)) break;
      this.image.apply(commit);
    }
    this.pending = [];
    this.flushing = false;
    this.holder = undefined;
  }

  /** Erases the disk. Call this only while no process holds the store. */
  wipe(): void {
    this.image = new MemoryImage();
  }

  /** Marks a range of sequence numbers as permanently unreadable. */
  damage(queue: number, first: number, last: number): void {
    const message = `queue ${queue}: messages ${first} to ${last} cannot be read`;
    this.damages.push({ queue, first, last, message });
  }

  /** Makes the next `count` reads fail with an I/O error. */
  failReads(count: number): void {
    this.readsToFail = count;
  }

  /** Makes the next `count` commits fail with an I/O error. */
  failCommits(count: number): void {
    this.commitsToFail = count;
  }

  /** @internal */
  open(store: SimulatedStore): StoreContents {
    if (this.holder !== undefined) throw new TrunklineError('STORE_LOCKED', 'the store is locked by another process');
    this.holder = store;
    return { records: new Map(this.image.records), queues: this.image.stored(), damages: [] };
  }

  /** @internal */
  commit(store: SimulatedStore, commit: Commit): Promise<void> {
    return new Promise((resolve, reject) => {
      this.pending.push({ commit: frozen(commit), resolve, reject, store });
      this.flush();
    });
  }

  /** @internal */
  read(store: SimulatedStore, ...request: Parameters<Store['read']>): Promise<Chunk[]> {
    return new Promise((resolve, reject) => {
      this.later(this.behaviour.read, store, () => {
        try {
          resolve(this.readNow(...request));
        } catch (error) {
          reject(error);
        }
      });
    });
  }

  /** @internal */
  usage(): { bytes: number; free: number | undefined } {
    const { bytes } = this.image;
    const { capacity } = this.behaviour;
    return { bytes, free: Number.isFinite(capacity) ? Math.max(0, capacity - bytes) : undefined };
  }

  /** @internal */
  async release(store: SimulatedStore): Promise<void> {
    while (this.holder === store && this.pending.length > 0) {
      await new Promise<void>((resolve) => this.later([1, 1], store, resolve));
    }
    if (this.holder === store) this.holder = undefined;
  }

  private readNow(...[queue, from, maxBytes, only]: Parameters<Store['read']>): Chunk[] {
    if (this.readsToFail > 0) {
      this.readsToFail--;
      throw new TrunklineError('STORE_FAILED', 'reading: the device fails');
    }
    const chunks = this.image.queues.get(queue)?.read(from, maxBytes, only) ?? [];
    const bad = (chunk: Chunk) =>
      this.damages.find(({ queue: q, first, last }) => q === queue && first <= chunk.last && last >= chunk.first);
    const index = chunks.findIndex((chunk) => bad(chunk) !== undefined);
    if (index === -1) return chunks.map((chunk) => ({ ...chunk, bytes: chunk.bytes.slice() }));
    if (index > 0) return chunks.slice(0, index);
    const { first, last } = chunks[0]!;
    throw new StoreDamage({ queue, first, last, message: bad(chunks[0]!)!.message });
  }

  private flush(): void {
    if (this.flushing || this.pending.length === 0) return;
    this.flushing = true;
    const [head] = this.pending;
    this.later(this.behaviour.flush, head!.store, () => {
      this.flushing = false;
      const fault = this.write(head!.commit);
      if (fault === undefined) {
        this.pending.shift();
        this.flushed++;
        head!.resolve();
        this.flush();
        return;
      }
      // A failed commit also fails all commits that were queued behind it.
      const failed = this.pending;
      this.pending = [];
      for (const { reject } of failed) reject(fault);
    });
  }

  private write(commit: Commit): Error | undefined {
    if (this.commitsToFail > 0) {
      this.commitsToFail--;
      return new TrunklineError('STORE_FAILED', 'storing: the device fails');
    }
    if (!this.fits(commit)) {
      return new TrunklineError('STORE_FULL', 'storing: the disk is full', { retryable: true });
    }
    try {
      this.image.apply(commit);
      return undefined;
    } catch (error) {
      return error as Error;
    }
  }

  private fits({ append }: Commit): boolean {
    const size = append.reduce((sum, { bytes }) => sum + bytes.byteLength, 0);
    return size === 0 || this.image.bytes + size <= this.behaviour.capacity;
  }

  private later([min, max]: readonly [number, number], store: SimulatedStore, run: () => void): void {
    this.after(min + this.random.next() * (max - min), () => {
      if (this.holder === store) run();
    });
  }
}

/** One process's handle to a simulated disk. */
export class SimulatedStore implements Store {
  private state: 'new' | 'open' | 'closed' = 'new';

  constructor(private readonly disk: SimulatedDisk) {}

  async open(): Promise<StoreContents> {
    if (this.state !== 'new') throw new TrunklineError('STORE_FAILED', 'the store has already been opened');
    const contents = this.disk.open(this);
    this.state = 'open';
    return contents;
  }

  async commit(commit: Commit): Promise<void> {
    this.check();
    await this.disk.commit(this, commit);
  }

  async read(...request: Parameters<Store['read']>): Promise<readonly Chunk[]> {
    this.check();
    return this.disk.read(this, ...request);
  }

  async usage(): Promise<{ readonly bytes: number; readonly free: number | undefined }> {
    this.check();
    return this.disk.usage();
  }

  async close(): Promise<void> {
    if (this.state !== 'open') return;
    this.state = 'closed';
    await this.disk.release(this);
  }

  private check(): void {
    if (this.state !== 'open') throw new TrunklineError('STORE_FAILED', 'the store is not open');
  }
}
