import type { Lease, LeaseEvents, LeaseStore } from '../../../dispatcher/dist/cluster/ports.js';
import type { RecordBucket, RecordEvents, SavedRecord } from '../../../dispatcher/dist/sources/records.js';
import { isResultsId } from '../../../dispatcher/dist/sources/records.js';
import type { SimProcess, SimulatedRuntime } from '../support/simulated-runtime.js';
import { ClaimTable, SimClaimStore } from './claim-table.js';

/** Timeout for a lease write, in milliseconds. */
const WRITE_TIMEOUT = 300;
/** Interval at which absent nodes are reported, in milliseconds. */
const ABSENCE_INTERVAL = 50;

interface Entry {
  readonly node: string;
  readonly revision: number;
  readonly lease: Lease | undefined;
  /** Saved state of a source, in which case `node` is its key. */
  readonly record?: SavedRecord;
}

/** A simulated lease store: one ordered log of changes that reaches each node with a delay. */
export class LeaseLog {
  readonly entries: Entry[] = [];
  /** The claims of command keys, which nodes reach over the same connection. */
  readonly claims = new ClaimTable(() => this.world.now);
  /** Number of times that the store was wiped. */
  wipes = 0;
  private readonly readers = new Map<string, SimLeaseStore>();

  constructor(
    readonly world: SimulatedRuntime,
    /** Maximum one-way latency, in milliseconds. */
    private readonly delay: number,
  ) {}

  members(node: string, process: SimProcess): SimLeaseStore {
    const members = new SimLeaseStore(this, node, process);
    this.readers.set(node, members);
    return members;
  }

  connectionOf(node: string): SimLeaseStore {
    return this.readers.get(node)!;
  }

  /** Disconnects a node from the lease store until the connection is restored. The node detects the disconnect. */
  cut(node: string): void {
    this.readers.get(node)?.cut();
  }

  restore(node: string): void {
    this.readers.get(node)?.restore();
  }

  /** Deletes all leases without notice. A node finds out when it next writes or reconnects. */
  wipe(): void {
    this.entries.length = 0;
    this.wipes++;
  }

  /** Makes each node reload the leases when it next writes or reconnects, as if it may have missed changes. */
  loseWatches(): void {
    this.wipes++;
  }

  /** Whether a node that has held a lease is connected. */
  get hasMembers(): boolean {
    return [...this.readers.values()].some(({ isConnected, hasWritten }) => isConnected && hasWritten);
  }

  wait(): number {
    return this.world.dice.between(1, this.delay);
  }

  newest(node: string): Entry | undefined {
    return this.entries.findLast((entry) => entry.node === node);
  }

  /** Appends a change and returns its revision, or returns 0 if `previous` is not the node's latest revision. */
  append(node: string, lease: Lease | undefined, previous: number): number {
    const newest = this.newest(node);
    if ((newest?.lease === undefined ? 0 : newest.revision) !== previous) return 0;
    const revision = (this.entries.at(-1)?.revision ?? 0) + 1;
    const what = lease === undefined ? 'gone' : `share ${lease.share} acted ${lease.acted} term ${lease.term}`;
    this.world.trace(`lease ${revision}: ${node} ${what}`);
    this.entries.push({ node, revision, lease });
    for (const reader of this.readers.values()) reader.pump();
    return revision;
  }

  appendRecord(record: SavedRecord): void {
    const revision = (this.entries.at(-1)?.revision ?? 0) + 1;
    this.entries.push({ node: `saved.${record.id}`, revision, lease: undefined, record });
    for (const reader of this.readers.values()) reader.pump();
  }

  isCut(node: string): boolean {
    return this.readers.get(node)?.isCut === true;
  }

  /** Simulates a power failure, after which the node's connection appears to stay open. */
  vanish(node: string): void {
    this.readers.get(node)!.vanished = true;
  }

  isAbsent(node: string): boolean {
    const reader = this.readers.get(node);
    return reader === undefined || (!reader.isConnected && !reader.vanished);
  }
}

/** One node's connection to the simulated lease store. */
export class SimLeaseStore implements LeaseStore {
  readonly claims: SimClaimStore;
  readonly records = this.bucket('records');
  readonly results = this.bucket('results');
  private readonly watchers: { records?: RecordEvents; results?: RecordEvents } = {};
  vanished = false;
  private events: LeaseEvents | undefined = undefined;
  isCut = false;
  hasWritten = false;
  /** Number of wipes of the store that the node knows of. */
  private wipes = 0;
  private hasLoaded = false;
  private closed = false;
  /** Index of the next log entry to deliver to the node. */
  private next = 0;
  private lastAt = 0;

  constructor(
    private readonly log: LeaseLog,
    private readonly node: string,
    private readonly process: SimProcess,
  ) {
    const link = { isConnected: () => this.isConnected, wait: () => log.wait() };
    this.claims = new SimClaimStore(log.claims, log.world, process, link);
  }

  get isConnected(): boolean {
    return this.process.alive && !this.isCut && !this.closed;
  }

  private bucket(name: 'records' | 'results'): RecordBucket {
    return {
      watch: (events) => {
        this.watchers[name] = events;
      },
      put: async (record) => {
        if (!this.isConnected) throw new Error('no connection to the lease store');
        this.log.appendRecord(record);
      },
    };
  }

  private report(record: SavedRecord): void {
    this.watchers[isResultsId(record.id) ? 'results' : 'records']?.onRecord(record);
  }

  open(events: LeaseEvents): void {
    this.events = events;
    this.arrive(() => this.connect(events));
  }

  private connect(events: LeaseEvents): void {
    events.onConnected();
    if (this.hasLoaded) {
      this.reloadIfWiped();
      return;
    }
    this.hasLoaded = true;
    this.load(events);
    this.reportAbsent();
  }

  private load(events: LeaseEvents): void {
    const { entries, wipes, hasMembers } = this.log;
    const leases = new Map<string, Entry>();
    for (const entry of entries) leases.set(entry.node, entry);
    this.next = entries.length;
    this.wipes = wipes;
    const newest = [...leases.values()].sort((a, b) => a.revision - b.revision);
    for (const { node, revision, lease } of newest) if (lease !== undefined) events.onLease(node, revision, lease);
    for (const { record } of newest) if (record !== undefined) this.report(record);
    for (const watcher of Object.values(this.watchers)) watcher.onComplete();
    events.onComplete(entries.length === 0 && hasMembers && !this.hasWritten);
    this.pump();
  }

  private reloadIfWiped(): void {
    if (this.wipes === this.log.wipes) return;
    for (const watcher of Object.values(this.watchers)) watcher.onReset();
    this.events!.onReset();
    this.load(this.events!);
  }

  /** Schedules a callback on the node, after all events that are already in flight. */
  private arrive(run: () => void): void {
    const { world } = this.log;
    this.lastAt = Math.max(this.lastAt, world.now + this.log.wait());
    world.later(this.lastAt - world.now, () => this.isConnected && run(), this.process);
  }

  /** Delivers pending log entries. Called after an append or a reconnect. */
  pump(): void {
    if (this.events === undefined || !this.isConnected) return;
    this.arrive(() => {
      const entry = this.log.entries[this.next];
      if (entry === undefined || this.wipes !== this.log.wipes) return;
      this.next++;
      if (entry.record === undefined) this.events!.onLease(entry.node, entry.revision, entry.lease);
      else this.report(entry.record);
      this.pump();
    });
  }

  private reportAbsent(): void {
    const { world, entries } = this.log;
    if (!this.process.alive || this.closed) return;
    if (this.isConnected) {
      for (const node of new Set(entries.flatMap((entry) => (entry.record ? [] : entry.node)))) {
        if (this.log.isAbsent(node)) this.events!.onAbsent(node);
      }
    }
    world.later(ABSENCE_INTERVAL, () => this.reportAbsent(), this.process);
  }

  cut(): void {
    if (this.isCut) return;
    this.isCut = true;
    this.log.world.later(0, () => this.isCut && this.events?.onDisconnected(), this.process);
  }

  restore(): void {
    if (!this.isCut) return;
    this.isCut = false;
    this.arrive(() => this.events && this.connect(this.events));
    this.pump();
  }

  write(lease: Lease, previous: number): Promise<number> {
    return this.change(lease, previous).then((revision) => {
      if (revision === 0) throw new Error('the revision is outdated');
      this.hasWritten = true;
      return revision;
    });
  }

  async remove(node: string, revision: number): Promise<void> {
    await this.change({ node }, revision).catch(() => undefined);
  }

  /** Simulates a write as a request and a reply, either of which can be lost. */
  private change(what: Lease | { readonly node: string }, previous: number): Promise<number> {
    const { log, process, wipes } = this;
    const { world } = log;
    return new Promise((resolve, reject) => {
      world.later(WRITE_TIMEOUT, () => reject(new Error('the lease write timed out')), process);
      if (!this.isConnected) return;
      world.later(log.wait(), () => {
        if (!this.isConnected) return;
        if (wipes !== log.wipes) {
          this.arrive(() => this.reloadIfWiped());
          return;
        }
        const revision = log.append(what.node, 'incarnation' in what ? what : undefined, previous);
        world.later(log.wait(), () => this.isConnected && resolve(revision), process);
      });
    });
  }

  async close(): Promise<void> {
    this.closed = true;
  }
}
