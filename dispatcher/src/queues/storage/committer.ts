import {
  type Clock,
  type Flushable,
  type Flusher,
  type Log,
  readU32,
  Timer,
  type Timers,
  TrunklineError,
} from '@trunkline/proto/internal';
import { MIB } from '../../options/units.js';
import type { Group } from '../groups/group.js';
import type { GroupCommit } from '../groups/group-storage.js';
import type { CommitBudget, PublishBatch } from '../publish/publish-buffer.js';
import type { Publisher, PublishRefusal } from '../publish/publisher.js';
import type { Queue } from '../queue.js';
import type { QueueTime } from '../queue-time.js';
import type { Range } from '../ranges.js';
import { CommitOrder } from './commit-order.js';
import { MemoryCommitter } from './memory-committer.js';
import { SkippedPositions } from './skipped-positions.js';
import { type Commit, ORDERED_CHUNK_BYTES, type Store } from './store.js';
import { StoreHealth } from './store-health.js';

/** Size limits of one commit. */
const COMMIT_BYTES = MIB;
const COMMIT_MESSAGES = 2048;
/** After a commit has found the disk full, the next ones have half its size, and grow again by this factor. */
const REGROWTH = 1.05;
const MIN_COMMIT_BYTES = 16 * 1024;
const MAX_IN_FLIGHT = 2;
/** Delay before retrying a failed store, in ms. */
export const STORE_RETRY = 500;
/** Maximum time for which a non-urgent record waits to join another commit, in ms. */
const LAZY_COMMIT_DELAY = 50;
/** Minimum time from one commit to the next if only paced changes ask for it, in ms. */
const PACED_INTERVAL = 10;
export const TIME_RECORD = 'time';

export function queueRecord(id: number): string {
  return `queue/${id}`;
}

export function groupRecord(id: number, name: string): string {
  return `group/${id}/${name}`;
}

/** Returns the store key for one block of a queue's list of removed messages. */
export function removedRecord(id: number, page: number): string {
  return `removed/${id}/${page}`;
}

/** Returns the store key for one page of a consumer group's message states. */
export function pageRecord(id: number, name: string, page: number): string {
  return `page/${id}/${page}/${name}`;
}

export function publisherRecord(id: number, publisher: string): string {
  return `publisher/${id}/${publisher}`;
}

/** Returns the store key for the older part of a publisher's deduplication state. */
export function publishedRecord(id: number, publisher: string): string {
  return `published/${id}/${publisher}`;
}

export interface CommitterOptions {
  readonly store: Store | undefined;
  readonly clock: Clock;
  readonly flusher: Flusher;
  readonly timers: Timers;
  readonly log: Log;
  readonly time: QueueTime;
  fault(error: unknown): void;
  /** Returns the queue's changed records for the next commit. */
  takeRecords(queue: Queue): Iterable<readonly [key: string, record: Uint8Array | null]>;
}

/** The message deletions included in a commit. */
interface ChangedQueues {
  readonly trimmed: readonly Queue[];
  /** Queues whose messages the commit deletes entirely. */
  readonly emptied: readonly Queue[];
  /** Ranges in the middle of queues whose chunks the commit deletes. */
  readonly freed: readonly (Range & { readonly queue: Queue })[];
  /** Ranges that the commit cuts out of their chunks. */
  readonly cut: readonly (Range & { readonly queue: Queue })[];
  readonly split: NonNullable<Commit['split']>;
}

/** An in-flight commit, with everything that must be notified or rolled back when the commit finishes. */
interface InFlightCommit {
  readonly batches: readonly PublishBatch[];
  readonly groups: ReadonlyMap<Group, GroupCommit>;
  readonly publishers: ReadonlyMap<Publisher, Queue>;
  readonly records: ReadonlyMap<string, Uint8Array | null>;
  readonly changed: ChangedQueues;
  readonly drops: readonly number[];
  readonly done: readonly ((error?: TrunklineError) => void)[];
}

/**
 * Group commit: batches all changes made while earlier commits are in flight into the next commit. Messages for
 * in-memory queues are stored at the end of the event-loop iteration.
 */
export class Committer implements Flushable {
  /** The error returned to publishers while the store is failing. */
  refusal: PublishRefusal | undefined = undefined;
  commits = 0;
  readonly health: StoreHealth;
  readonly skipped: SkippedPositions;
  private readonly inMemory: MemoryCommitter;
  /** Durable queues with changes for the next commit. */
  private readonly queues = new CommitOrder();
  /** Queues whose buffered messages wait for the store to recover. */
  private readonly stalled = new Set<Queue>();
  private readonly groups = new Set<Group>();
  private publishers = new Map<Publisher, Queue>();
  private records = new Map<string, Uint8Array | null>();
  /**
   * Records from failed commits. The next commit writes them again, unless a newer version of the record is pending.
   */
  private readonly failedRecords = new Map<string, Uint8Array | null>();
  private drops: number[] = [];
  private done: ((error?: TrunklineError) => void)[] = [];
  private urgent = false;
  private scheduled = false;
  private inFlight = 0;
  /** On a nearly full disk, only small commits fit, and the dead letters in them are what frees space. */
  private fittingBytes = Number.POSITIVE_INFINITY;
  /** The error of a failed commit. No new commit starts until the other in-flight commits have finished too. */
  private failed: TrunklineError | undefined = undefined;
  /**
   * True if a store failure has suspended all commits until the next retry. If false, commits without messages are
   * attempted even while the store is failing.
   */
  private blocked = false;
  /** Error code of the last logged failure. Suppresses repeated log lines until the store recovers. */
  private loggedFailure: string | undefined = undefined;
  private closed = false;
  private readonly retry = new Timer({ onTimer: () => this.retryStore() });
  private readonly lazyTimer = new Timer({ onTimer: () => this.schedule() });
  private isPacing = false;
  /** The time from which a paced change starts a commit at once. */
  private pacedFrom = Number.NEGATIVE_INFINITY;
  private settledListeners: (() => void)[] = [];
  private readonly changedRecords: Queue[] = [];

  constructor(private readonly options: CommitterOptions) {
    const { clock, timers } = options;
    this.inMemory = new MemoryCommitter(clock, timers, new MemoryCommitter(clock, timers));
    this.health = new StoreHealth(options.store, clock, timers);
    this.skipped = new SkippedPositions(clock, timers, (group) => this.groupChanged(group, false));
  }

  queueChanged(queue: Queue, urgent: boolean): void {
    (queue.durable ? this.queues : this.inMemory).add(queue);
    if (urgent) this.schedule();
    else this.scheduleLazily();
  }

  /** Writes a queue's records in the commit that is being assembled, or else in the next one, whatever its size. */
  includeRecords(queue: Queue): void {
    queue.pending.add();
    if (this.changedRecords.at(-1) !== queue) this.changedRecords.push(queue);
  }

  groupChanged(group: Group, urgent: boolean): void {
    this.groups.add(group);
    if (urgent) this.schedule();
    else this.scheduleLazily();
  }

  publisherChanged(queue: Queue, publisher: Publisher): void {
    this.publishers.set(publisher, queue);
  }

  /** Deletes a publisher's stored records. */
  forgetPublisher(queue: Queue, publisher: Publisher): void {
    this.publishers.delete(publisher);
    this.record(publisherRecord(queue.id, publisher.id), null);
    if (publisher.ranges.hasOlder) this.record(publishedRecord(queue.id, publisher.id), null);
  }

  /** Writes a record in the next commit. A `null` value deletes the record. */
  record(key: string, value: Uint8Array | null): void {
    this.records.set(key, value);
    this.schedule();
  }

  /** Deletes the stored records of a deleted consumer group. */
  deleteGroup({ queue, name, states }: Group): void {
    this.record(groupRecord(queue.id, name), null);
    for (const page of states.storedPages()) this.record(pageRecord(queue.id, name, page), null);
  }

  /** Deletes all stored messages of a deleted queue. */
  dropMessages(queue: number): void {
    this.drops.push(queue);
    this.schedule();
  }

  /**
   * Resolves when all changes so far are durable.
   * @throws TrunklineError STORE_FULL or STORE_FAILED if the commit fails.
   */
  flushed(): Promise<void> {
    if (this.options.store === undefined) return Promise.resolve();
    if (this.closed) return Promise.reject(closedError());
    return new Promise((resolve, reject) => {
      this.done.push((error) => (error === undefined ? resolve() : reject(error)));
      this.schedule();
    });
  }

  /** Resolves when all changes are durable, or when the store has stopped accepting commits. */
  settled(): Promise<void> {
    if (this.groups.size + this.queues.size > 0) this.schedule();
    if (!this.scheduled && this.inFlight === 0 && !this.hasWork()) return Promise.resolve();
    if (this.blocked) return Promise.resolve();
    return new Promise((resolve) => this.settledListeners.push(resolve));
  }

  /** Makes changes that no client is waiting for. A steady flow of them shares its commits, instead of causing a flush each. */
  paced(change: () => void): void {
    const { isPacing } = this;
    this.isPacing = true;
    try {
      change();
    } finally {
      this.isPacing = isPacing;
    }
  }

  private schedule(): void {
    const { clock, timers } = this.options;
    const wait = this.isPacing && !this.urgent && !this.closed ? this.pacedFrom - clock.now() : 0;
    if (wait > 0) timers.start(this.lazyTimer, wait);
    else this.urgent = true;
    if (this.scheduled || this.closed) return;
    this.scheduled = true;
    this.options.flusher.add(this);
  }

  private scheduleLazily(): void {
    if (!this.urgent && !this.lazyTimer.active && !this.closed)
      this.options.timers.start(this.lazyTimer, LAZY_COMMIT_DELAY);
  }

  flush(): void {
    this.scheduled = false;
    this.inMemory.run();
    while (this.hasWork() && this.inFlight < MAX_IN_FLIGHT && this.failed === undefined && !this.blocked) this.commit();
    if (this.blocked || (this.inFlight === 0 && !this.hasWork()))
      for (const resolve of this.settledListeners.splice(0)) resolve();
  }

  private hasWork(): boolean {
    if (this.options.store === undefined) return false;
    const { queues, groups, records, drops, done } = this;
    // Clear `urgent` when there is nothing to commit, so that the next non-urgent change starts the timer for a delayed
    // commit.
    if (queues.size + groups.size + records.size + drops.length + done.length === 0) this.urgent = false;
    return this.urgent;
  }

  private commit(): void {
    const { store } = this.options;
    if (store === undefined) return;
    this.urgent = false;
    // The waiting changes join this commit. Their timer would give later ones a commit that a publish must wait for.
    this.options.timers.stop(this.lazyTimer);
    this.pacedFrom = this.options.clock.now() + PACED_INTERVAL;
    const budget = { bytes: Math.min(store.commitBytes ?? COMMIT_BYTES, this.fittingBytes), messages: COMMIT_MESSAGES };
    const batches = this.takeBatches(budget);
    const changed = this.takeQueueRecords();
    const groups = this.prepareGroups();
    const { records, publishers, drops, done } = this;
    this.records = new Map();
    this.publishers = new Map();
    this.drops = [];
    this.done = [];
    const put = new Map(records);
    for (const [{ id, ranges }, queue] of publishers) {
      const { newer, older } = ranges.takeChanges();
      put.set(publisherRecord(queue.id, id), newer);
      if (older !== undefined) put.set(publishedRecord(queue.id, id), older);
    }
    for (const [{ queue, name }, { head, pages }] of groups) {
      put.set(groupRecord(queue.id, name), head);
      for (const [page, record] of pages) put.set(pageRecord(queue.id, name, page), record);
    }
    const time = this.options.time.takeRecord();
    if (time !== undefined) put.set(TIME_RECORD, time);
    const commit: Commit = {
      append: appendsOf(batches),
      put,
      trim: changed.trimmed.map(({ id, floor }) => ({ queue: id, upTo: floor })),
      drop: [...drops, ...changed.emptied.map(({ id }) => id)],
      free: changed.freed.map(({ queue, first, last }) => ({ queue: queue.id, first, last })),
      cut: changed.cut.map(({ queue, first, last }) => ({ queue: queue.id, first, last })),
      split: changed.split,
    };
    const inFlight = { batches, groups, publishers, records, changed, drops, done };
    this.inFlight++;
    this.commits++;
    write(store, commit).then(
      () => this.commitStored(inFlight),
      (error: unknown) => this.commitFailed(inFlight, error),
    );
  }

  /** Notifies each participant of a commit, even if an earlier one throws. */
  private notifyEach<T>(participants: Iterable<T>, notify: (participant: T) => void): void {
    for (const participant of participants) {
      try {
        notify(participant);
      } catch (error) {
        this.options.fault(error);
      }
    }
  }

  private takeBatches(budget: CommitBudget): PublishBatch[] {
    const batches: PublishBatch[] = [];
    const more: Queue[] = [];
    while (this.queues.size > 0 && budget.bytes > 0 && budget.messages > 0) {
      const queue = this.queues.take()!;
      // If all of a queue's messages are about to be deleted, leave its new messages for a later commit. A commit
      // applies deletions after appends, so it would delete the new messages too.
      const canAppend = this.refusal === undefined && queue.pending.deletion !== 'drop';
      const batch = canAppend ? queue.publishBuffer.takeBatch(budget) : undefined;
      if (queue.publishBuffer.hasPending && this.refusal !== undefined) this.stalled.add(queue);
      else if (queue.publishBuffer.hasPending) more.push(queue);
      if (queue.pending.hasRecord) this.changedRecords.push(queue);
      if (batch === undefined) continue;
      batches.push(batch);
      // Include the consumer groups in the same commit. A message can be delivered only after the group's stored state
      // marks it as possibly delivered.
      for (const group of queue.groups.values()) if (group.storage.lacksReservation) this.groups.add(group);
    }
    // Move queues with remaining messages to the end, so that no queue is starved.
    for (const queue of more) this.queues.add(queue);
    if (this.queues.size > 0) this.urgent = true;
    return batches;
  }

  /** Encodes the records of changed queues, and returns the deletions that the commit must perform. */
  private takeQueueRecords(): ChangedQueues {
    const trimmed: Queue[] = [];
    const emptied: Queue[] = [];
    const freed: (Range & { queue: Queue })[] = [];
    const cut: typeof freed = [];
    const split: (Range & { queue: number })[] = [];
    for (const queue of this.changedRecords.splice(0)) {
      if (queue.closed || !queue.pending.hasRecord) continue;
      const deletion = queue.pending.take();
      for (const [key, record] of this.options.takeRecords(queue)) this.records.set(key, record);
      if (deletion === 'drop') emptied.push(queue);
      else if (deletion === 'trim') trimmed.push(queue);
      for (const range of queue.takeFrees()) freed.push({ queue, ...range });
      for (const range of queue.takeCuts()) cut.push({ queue, ...range });
      for (const range of queue.takeSplits()) split.push({ queue: queue.id, ...range });
    }
    return { trimmed, emptied, freed, cut, split };
  }

  private prepareGroups(): Map<Group, GroupCommit> {
    const commits = new Map<Group, GroupCommit>();
    for (const group of this.groups) {
      this.skipped.delete(group);
      if (!group.closed) commits.set(group, group.storage.prepareCommit());
    }
    this.groups.clear();
    return commits;
  }

  private commitStored({ batches, groups, changed, done }: InFlightCommit): void {
    this.inFlight--;
    if (batches.length > 0) this.storeRecovered();
    // Tell the consumer groups about the commit before delivering the new messages. Otherwise the groups would request
    // an unnecessary second commit.
    this.notifyEach(groups.values(), (commit) => commit.flushed());
    this.notifyEach(batches, (batch) => batch.queue.stored(batch));
    this.notifyEach(changed.freed, (range) => range.queue.reclaimer.freed(range));
    for (const notify of done) notify();
    this.commitEnded();
  }

  private storeRecovered(): void {
    this.refusal = undefined;
    this.fittingBytes *= REGROWTH;
    if (this.loggedFailure !== undefined) this.options.log.info({}, 'the store accepts writes again');
    this.loggedFailure = undefined;
  }

  private commitFailed(inFlight: InFlightCommit, cause: unknown): void {
    const { batches, groups, publishers, records, changed, drops, done } = inFlight;
    this.inFlight--;
    const error =
      cause instanceof TrunklineError ? cause : new TrunklineError('STORE_FAILED', String(cause), { cause });
    if (error.code === 'STORE_FULL' && this.failed === undefined && batches.length > 0) {
      this.fittingBytes = Math.max(MIN_COMMIT_BYTES, batches.reduce((sum, { chunk }) => sum + chunk.size, 0) / 2);
    }
    this.failed ??= error;
    this.health.commitFailed(error);
    if (this.loggedFailure !== error.code) {
      this.loggedFailure = error.code;
      this.options.log.error(
        { failure: 'store', code: error.code, error: error.message },
        'failed to write to the store',
      );
    }
    const refusal = refusalOf(error);
    this.refusal = refusal;
    this.notifyEach([...batches].reverse(), (batch) => batch.queue.failed(batch, refusal));
    for (const { queue } of [...batches].reverse()) if (queue.publishBuffer.hasPending) this.stalled.add(queue);
    this.notifyEach(groups.values(), (commit) => commit.failed());
    for (const group of groups.keys()) if (!group.closed) this.groups.add(group);
    for (const { ranges } of publishers.keys()) ranges.notStored();
    this.options.time.notStored();
    for (const [key, value] of records) this.failedRecords.set(key, value);
    for (const queue of changed.trimmed) queue.pending.add('trim');
    for (const queue of changed.emptied) queue.pending.add('drop');
    for (const { queue, first, last } of changed.freed) queue.reclaimer.removed(Math.max(first, queue.floor + 1), last);
    for (const { queue, first, last } of changed.cut) queue.compactor.cut({ first, last });
    for (const queue of new Set([...changed.trimmed, ...changed.emptied, ...changed.freed.map(({ queue }) => queue)])) {
      queue.pending.add();
      this.queues.add(queue);
    }
    this.drops.unshift(...drops);
    this.urgent = true;
    for (const notify of done) notify(error);
    // Even a commit without messages failed, so suspend all commits until the retry.
    if (batches.length === 0) this.blocked = true;
    this.commitEnded();
  }

  private commitEnded(): void {
    if (this.failed !== undefined && this.inFlight === 0) {
      const { refusal } = this;
      if (this.failed.code !== 'STORE_FULL') this.blocked = true;
      this.failed = undefined;
      this.records = new Map([...this.failedRecords, ...this.records]);
      this.failedRecords.clear();
      // Reject buffered publishes now instead of letting them time out.
      if (refusal !== undefined) this.notifyEach(this.queues, (queue) => queue.publishBuffer.refuse(refusal));
      if (!this.closed) this.options.timers.start(this.retry, STORE_RETRY);
    }
    if (!this.scheduled && !this.closed) {
      this.scheduled = true;
      this.options.flusher.add(this);
    }
  }

  /** Accepts publishes again after a failure. The next commit shows whether the store has recovered. */
  private retryStore(): void {
    this.refusal = undefined;
    this.blocked = false;
    for (const queue of this.stalled) this.queues.add(queue);
    this.stalled.clear();
    this.schedule();
  }

  close(): void {
    this.options.timers.stop(this.retry);
    this.options.timers.stop(this.lazyTimer);
    this.inMemory.close();
    this.skipped.close();
    this.closed = true;
    this.blocked = true;
    for (const notify of this.done.splice(0)) notify(closedError());
  }
}

/** Starts a commit. An exception from the store fails the commit like a rejection. */
function write(store: Store, commit: Commit): Promise<void> {
  try {
    return store.commit(commit);
  } catch (error) {
    return Promise.reject(error);
  }
}

function appendsOf(batches: readonly PublishBatch[]): Commit['append'] {
  const chunks: Commit['append'][number][] = [];
  for (const { queue, chunk } of batches) {
    const { bytes } = chunk.open(queue.host);
    const maxBytes = queue.options.order === 'key' ? ORDERED_CHUNK_BYTES : bytes.length;
    let { first } = chunk;
    let start = 0;
    for (let sequence = first, at = 0; bytes.length - start > maxBytes && sequence <= chunk.last; sequence++) {
      const end = at + readU32(bytes, at);
      if (end - start > maxBytes && sequence > first) {
        chunks.push({ queue: queue.id, first, last: sequence - 1, bytes: bytes.subarray(start, at) });
        first = sequence;
        start = at;
      }
      at = end;
    }
    chunks.push({ queue: queue.id, first, last: chunk.last, bytes: start === 0 ? bytes : bytes.subarray(start) });
  }
  return chunks;
}

const closedError = () => new TrunklineError('STORE_FAILED', 'the store was closed', { retryable: true });

function refusalOf(error: TrunklineError): PublishRefusal {
  const code = error.code === 'STORE_FULL' ? 'STORE_FULL' : 'STORE_FAILED';
  return { code, message: error.message, retryable: true };
}
