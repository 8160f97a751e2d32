import type { Clock, Log, Timers } from '@trunkline/proto/internal';
import { deadLetterCodeOf } from '../options/dead-letter-codes.js';
import type { QueueSettings } from '../options/tables/queues.js';
import type { QueueState } from './declaration.js';
import type { Group } from './groups/group.js';
import { type IdOrigin, IdOrigins } from './publish/id-origins.js';
import { MessageIds } from './publish/message-ids.js';
import { type PublishBatch, PublishBuffer } from './publish/publish-buffer.js';
import type { Confirm, PublishLimit, PublishRefusal } from './publish/publisher.js';
import { QueueCounters } from './queue-counters.js';
import { QueueGroups } from './queue-groups.js';
import type { DeadLetter, QueueHost } from './queue-host.js';
import { type Range, Ranges } from './ranges.js';
import { RecordedGaps } from './recorded-gaps.js';
import { RecordedServices } from './recorded-services.js';
import { ChunkSizes } from './storage/chunk-sizes.js';
import { ChunkSource } from './storage/chunk-source.js';
import { Compactor } from './storage/compactor.js';
import { PendingCommit } from './storage/pending-commit.js';
import { Reclaimer } from './storage/reclaimer.js';
import { RemovedMessages } from './storage/removed-messages.js';
import { type QueueSize, Retention, sizeLimitOf } from './storage/retention.js';
import { SizeMeter } from './storage/size-meter.js';
import { UnwantedMessages } from './unwanted-messages.js';

/** A smaller queue leaves deleted messages in its oldest chunk, which saves it a timer and a read. */
const COMPACT_HEAD_FROM = 16 * 1024;

/**
 * A log of messages, stored once and read by any number of consumer groups. Sequence numbers start at 1 and have no
 * gaps. A queue knows nothing about service codes or sessions.
 */
export class Queue {
  /**
   * Messages that were removed from the middle of the queue, either by an operator or because all consumer groups
   * finished with them.
   */
  readonly removed: RemovedMessages;
  readonly groupSet: QueueGroups;
  readonly counters = new QueueCounters();
  readonly pending = new PendingCommit();
  /** If set, receives the queue's dead letters in place of the dead letter queue named in the options. */
  onDeadLetter: ((message: DeadLetter, confirm: Confirm) => void) | undefined = undefined;
  /**
   * Whether the queue may have a dead letter exchange that no AMQP broker has attached since the restart. Its expired and
   * failed messages then stay in the store.
   */
  awaitsBroker = false;
  /** Set if an AMQP client has declared the queue, which then keeps failed messages only with a dead letter exchange. */
  followsRabbitMq = false;
  lengthLimit: PublishLimit | undefined = undefined;
  readonly publishBuffer: PublishBuffer;
  readonly chunkSizes = new ChunkSizes();
  readonly chunks: ChunkSource;
  private readonly retention: Retention;
  /** Created on first use, because most queues delete messages only at their head. */
  private lazyReclaimer: Reclaimer | undefined = undefined;
  private lazyCompactor: Compactor | undefined = undefined;
  private lazyMeter: SizeMeter | undefined = undefined;
  private ids: MessageIds | undefined = undefined;
  private origins: IdOrigins | undefined = undefined;
  /** Created when a group first skips a message. */
  private unwanted: UnwantedMessages | undefined = undefined;
  private recordedGaps: RecordedGaps | undefined = undefined;
  private services: RecordedServices | undefined = undefined;
  private isRestored = false;
  private storedFloor = 0;
  private lastStored = 0;
  private lastAssigned = 0;
  private lastDeleted = 0;
  private withdrawnCount = 0;
  private firstArriving = Number.POSITIVE_INFINITY;
  private isClosed = false;
  private isStopped = false;
  private damageReason: string | undefined = undefined;

  constructor(
    readonly host: QueueHost,
    readonly id: number,
    private currentOptions: QueueSettings,
  ) {
    this.publishBuffer = new PublishBuffer(this);
    this.chunks = new ChunkSource(this);
    this.removed = new RemovedMessages(this.durable);
    this.groupSet = new QueueGroups(this);
    this.retention = new Retention(this);
    this.retention.watch();
  }

  get options(): QueueSettings {
    return this.currentOptions;
  }

  /** Sequence number of the last stored message. */
  get last(): number {
    return this.lastStored;
  }

  /** The last sequence number assigned. The newest of these messages may still be in unfinished commits. */
  get assigned(): number {
    return this.lastAssigned;
  }

  /** Messages up to this sequence number are deleted. */
  get floor(): number {
    return this.lastDeleted;
  }

  /** Number of messages that `remove` has ever deleted. No group misses them. */
  get withdrawn(): number {
    return this.withdrawnCount;
  }

  /** Messages from this sequence number on are being offered to consumers for the first time. */
  get arriving(): number {
    return this.firstArriving;
  }

  /** The floor that the store had recorded when the queue was restored. A higher `floor` means that it has lost messages. */
  get restoredFloor(): number {
    return this.storedFloor;
  }

  /** Whether an earlier process, or another node, has served the queue. */
  get wasRestored(): boolean {
    return this.isRestored;
  }

  /** Undefined unless a recording into this queue has had a gap. */
  get gaps(): RecordedGaps | undefined {
    return this.recordedGaps;
  }

  ensureGaps(): RecordedGaps {
    this.recordedGaps ??= new RecordedGaps(this);
    return this.recordedGaps;
  }

  /** Undefined unless a service has recorded into this queue. */
  get recordedServices(): RecordedServices | undefined {
    return this.services;
  }

  ensureRecordedServices(): RecordedServices {
    this.services ??= new RecordedServices(this);
    return this.services;
  }

  get closed(): boolean {
    return this.isClosed;
  }

  /**
   * Description of store damage that makes the queue reject publishes, or undefined. Purging the queue clears the
   * damage.
   */
  get damage(): string | undefined {
    return this.damageReason;
  }

  /** The deduplication window for message IDs. Created on first use, so that other queues pay nothing for it. */
  get messageIds(): MessageIds {
    this.ids ??= new MessageIds(this);
    return this.ids;
  }

  get idOrigins(): IdOrigins {
    this.origins ??= new IdOrigins(this);
    return this.origins;
  }

  /** Returns the publish that has used up the ID of a message, if it has one. */
  idOriginOf(sequence: number): IdOrigin | undefined {
    return this.origins?.of(sequence) ?? (this.ids?.holds(sequence) ? { queue: this, sequence } : undefined);
  }

  get reclaimer(): Reclaimer {
    this.lazyReclaimer ??= new Reclaimer(this);
    if (this.isStopped) this.lazyReclaimer.stop();
    return this.lazyReclaimer;
  }

  get compactor(): Compactor {
    this.lazyCompactor ??= new Compactor(this);
    if (this.isStopped) this.lazyCompactor.stop();
    return this.lazyCompactor;
  }

  get sizeMeter(): SizeMeter {
    this.lazyMeter ??= new SizeMeter(this, () => {
      this.retention.measured();
      this.publishBuffer.resume();
    });
    if (this.isStopped) this.lazyMeter.stop();
    return this.lazyMeter;
  }

  get durable(): boolean {
    return this.options.storage === 'disk';
  }

  get timers(): Timers {
    return this.host.timers;
  }

  get clock(): Clock {
    return this.host.clock;
  }

  get log(): Log {
    return this.host.log;
  }

  time(): number {
    return this.host.time();
  }

  /** Returns the acknowledgement deadline for a message delivered now, on the monotonic clock. */
  deadline(): number {
    const { ackTimeout } = this.options;
    return ackTimeout === 0 ? Number.POSITIVE_INFINITY : Math.floor(this.clock.now()) + ackTimeout;
  }

  /** Whether the user has named a dead letter destination. Without one, expired messages are dropped. */
  get hasDeadLetters(): boolean {
    return deadLetterCodeOf(this.options) !== 0 || this.onDeadLetter !== undefined || this.awaitsBroker;
  }

  /** Whether failed messages have a destination, which may be the automatic dead letter queue. */
  get keepsFailed(): boolean {
    return this.hasDeadLetters || (this.options.deadLetter === 0 && !this.followsRabbitMq);
  }

  get depth(): number {
    return this.last - this.floor - this.removed.size;
  }

  get bytes(): number {
    return this.chunkSizes.bytes;
  }

  /** Whether messages of this size must wait for memory. A durable queue releases their memory by storing them. */
  lacksMemory(bytes: number): boolean {
    return !this.durable && !this.closed && !this.host.memory.admits(this.bytes + this.publishBuffer.bytes + bytes);
  }

  get freed(): number {
    return this.chunkSizes.freed;
  }

  /** Returns the first sequence number at or after `sequence` whose message has not been removed. */
  firstFrom(sequence: number): number {
    const gone = this.removed.size === 0 ? undefined : this.removed.rangeOf(sequence);
    return gone === undefined ? sequence : gone.last + 1;
  }

  /** Reschedules the consumer groups' timers after the clock for delays and TTLs has jumped forward. */
  arm(): void {
    for (const group of this.allGroups()) group.arm();
  }

  /** Applies changed options, enforcing any lower limits immediately. */
  reconfigure(options: QueueSettings): void {
    const previous = this.options;
    const before = sizeLimitOf(previous);
    this.currentOptions = options;
    this.groupSet.openDeclared();
    for (const group of this.allGroups()) group.reconfigured(previous);
    this.ids?.sweep();
    this.groupsChanged();
    this.retention.enforceBounds();
    const limit = sizeLimitOf(this.options);
    if (limit.messages < before.messages || limit.bytes < before.bytes) this.retention.shrink();
    for (const group of this.allGroups()) {
      group.arm(this.deadline());
      group.pump();
    }
  }

  /** Initializes the queue from its stored metadata and its range of stored messages. */
  restore(state: QueueState, stored: { first: number; last: number; bytes: number } | undefined): void {
    this.isRestored = true;
    this.withdrawnCount = state.withdrawn ?? 0;
    this.lastStored = Math.max(state.last, stored?.last ?? 0);
    this.lastAssigned = this.last;
    this.lastDeleted = Math.max(state.floor, stored === undefined ? this.last : stored.first - 1);
    for (const { first, last } of state.removed) this.removed.add(first, last);
    // The store may have freed removed messages just above the floor, which is no loss.
    this.storedFloor = this.removed.rangeOf(state.floor + 1)?.last ?? state.floor;
    if (this.floor > 0) this.removed.remove(1, this.floor);
    if (stored === undefined) return;
    this.retention.restored();
    const freed = Math.min(state.freed ?? 0, stored.bytes);
    const removed = { count: this.removed.countIn(stored.first, stored.last), bytes: freed };
    this.chunkSizes.append(stored.first, stored.last, stored.bytes - freed, stored.last > stored.first, removed);
    if (this.chunkSizes.unmeasured(this.floor) !== undefined) this.sizeMeter.schedule();
  }

  /** Catches up with the deadlines that have passed during the downtime. See `Queues.start`. */
  start(): void {
    this.retention.started();
    if (this.isStopped) return;
    this.ids?.sweep();
    this.lazyReclaimer?.start();
    if (this.lazyMeter !== undefined) this.retention.measured();
    for (const group of this.allGroups()) {
      if (group.waitingCount > 0 || group.members.length > 0) group.arm(this.clock.now());
    }
  }

  /** Records that part of the queue is unreadable in the store. The remaining messages can still be consumed. */
  restoreDamage(last: number, message: string): void {
    this.damageReason ??= message;
    this.lastDeleted = this.storedFloor;
    this.lastStored = Math.max(this.last, last);
    this.lastAssigned = this.last;
  }

  // ---- Storage ----

  /** Records that a batch ending at sequence number `last` has entered a commit. */
  assignUpTo(last: number): void {
    this.lastAssigned = last;
    this.ids?.writeAssigned();
  }

  /** Confirms and delivers a batch that has been stored. Batches must be reported in commit order. */
  stored({ chunk, runs }: PublishBatch): void {
    this.lastStored = chunk.last;
    this.counters.published += chunk.last - chunk.first + 1;
    this.chunkSizes.append(chunk.first, chunk.last, chunk.size);
    if (!this.closed) this.chunks.cache.push(chunk);
    // The store keeps a queue's newest chunk until it has a successor.
    if (this.removed.last === chunk.first - 1) this.reclaimer.removed(chunk.first - 1, chunk.first - 1);
    this.publishBuffer.stored(runs);
    this.groupSet.endDetached();
    this.retention.enforceBounds();
    this.firstArriving = chunk.first;
    for (const group of this.allGroups()) group.pump();
    this.firstArriving = Number.POSITIVE_INFINITY;
    // A message with a TTL of 0 expires now if no consumer took it on arrival.
    for (const group of this.allGroups()) if (group.rules.expireHead) group.pump();
  }

  /** Rolls back a batch whose commit failed. All later batches fail too. */
  failed({ chunk, runs }: PublishBatch, refusal: PublishRefusal): void {
    this.lastAssigned = Math.min(this.assigned, chunk.first - 1);
    this.publishBuffer.failed(runs, refusal);
  }

  // ---- Groups ----

  /** The named consumer groups, by name. */
  get groups(): Map<string, Group> {
    return this.groupSet.named;
  }

  get privateGroups(): ReadonlySet<Group> {
    return this.groupSet.privateGroups;
  }

  allGroups(): Generator<Group> {
    return this.groupSet.all();
  }

  // ---- Deletion ----

  /** Logs the unprocessed messages of a range that is about to be deleted. */
  noteDeleting(cause: string, first = 1, last = this.last): void {
    const [only] = this.groups.size === 1 && first === 1 && last === this.last ? this.groups.values() : [];
    // The dead letters that have been sent are not lost, unless another group needs them.
    const sent = only?.pendingDeadLetters ? only.deadLetterer.sentCount : 0;
    const count = this.groupSet.countUnprocessed(first, Math.min(last, this.last));
    this.host.noteDeleted(this, Math.max(0, count - sent), cause);
  }

  /** Called before a named group skips a message. See `UnwantedMessages`. */
  noteSkipped(group: Group, bytes: Uint8Array, at: number, sequence: number): void {
    this.unwanted ??= new UnwantedMessages(this);
    this.unwanted.skipped(group, bytes, at, sequence);
  }

  /** Called when a group does anything else with messages than to skip them. */
  noteTaken(first: number, last: number): void {
    this.unwanted?.forget(first, last);
  }

  /** Deletes the messages that every group has consumed. */
  trimConsumed(): void {
    const consumed = this.groupSet.consumedUpTo();
    if (consumed > this.floor) this.raiseFloor(consumed);
  }

  /** Deletes the oldest settled messages, even if `retain` covers them. See `Retention.makeRoom`. */
  makeRoom(size: QueueSize): boolean {
    return this.retention.makeRoom(size);
  }

  /** Whether deliveries must wait for the first check of `maxAge` after a restart. */
  holdsDeliveries(): boolean {
    return this.retention.holdsDeliveries();
  }

  /** Examines which messages can be deleted, after a restart or a change of the groups or options. */
  groupsChanged(): void {
    if (this.isStopped) return;
    this.retention.watch();
    if (this.depth === 0) return;
    // Without `retain`, only a group that has read past an unfinished message can have left deletable ones behind.
    const hasPassed = [...this.groups.values()].some(({ states }) => states.hasPages);
    if (this.groups.size > 0 && (hasPassed || this.groupSet.consumedUpTo() > this.floor)) this.reclaimer.examineAll();
  }

  /** Returns the ranges whose chunks the next commit deletes. */
  takeFrees(): readonly Range[] {
    return this.lazyReclaimer?.takeFrees() ?? [];
  }

  /** Returns the ranges that the next commit cuts out of their chunks. */
  takeCuts(): readonly Range[] {
    return this.lazyCompactor?.takeCuts() ?? [];
  }

  /** Returns the chunks that the next commit splits. */
  takeSplits(): readonly Range[] {
    return this.lazyCompactor?.takeSplits() ?? [];
  }

  /** Deletes messages that no group needs, anywhere in the queue. None of them may be deleted already. */
  discard(first: number, last: number): void {
    if (first === this.floor + 1) {
      this.raiseFloor(last);
      return;
    }
    this.unwanted?.deleted(first, last);
    this.removed.add(first, last);
    this.chunkSizes.free(first, last, this.chunks.notedSizes);
    this.reclaimer.removed(first, last);
  }

  /** Frees the space of the removed messages at the head of the queue. */
  trimRemoved(): void {
    if (this.removed.has(this.floor + 1)) this.raiseFloor(this.floor);
  }

  /**
   * Deletes the messages up to sequence number `to`, and reports the loss to consumer groups that had not finished with
   * them.
   */
  raiseFloor(to: number, reason = 'retention'): void {
    const upTo = this.firstFrom(to + 1) - 1;
    this.lastDeleted = upTo;
    this.unwanted?.deleted(1, upTo);
    for (const group of this.allGroups()) if (group.position < upTo) group.skipTo(0, upTo, reason);
    if (this.removed.size > 0) this.removed.remove(1, upTo);
    this.chunks.cache.trim(upTo);
    if (this.chunkSizes.isWorthTrimming(upTo)) this.trimChunks();
    // A restart derives the floor from the stored positions, which lag for groups that skip.
    else if (this.unwanted !== undefined) this.changed(false);
    if (upTo < this.last) this.sizeMeter.schedule();
    else this.chunks.notedSizes?.evict();
    if (upTo < this.last && this.durable && this.bytes + this.freed >= COMPACT_HEAD_FROM) this.compactor.floorRaised();
  }

  /** Frees the space of the deleted messages at the head of the queue. */
  trimChunks(): void {
    this.chunkSizes.trim(this.floor, this.removed);
    this.pending.add('trim');
    this.changed(false);
  }

  /** Schedules a write of the queue's metadata record. */
  changed(urgent = true): void {
    this.pending.add();
    if (this.durable) this.host.queueChanged(this, urgent);
  }

  // ---- Administration ----

  /** Deletes all messages and returns their number. */
  purge(): number {
    const count = this.depth;
    this.noteDeleting('the queue was purged');
    this.releaseIds(1, this.last);
    this.unwanted?.forget(1, this.last);
    this.raiseFloor(this.last, 'purged');
    for (const group of this.allGroups()) for (const member of group.members) member.purged();
    if (this.damage !== undefined) {
      this.damageReason = undefined;
      this.pending.add('drop');
    }
    this.changed();
    return count;
  }

  /**
   * Removes one message for all consumer groups. A consumer that has already started the message can still acknowledge
   * it.
   * @param hasMoved Whether the message lives on in another queue, and therefore keeps its ID.
   */
  remove(sequence: number, hasMoved = false): boolean {
    if (sequence <= this.floor || sequence > this.last || this.removed.has(sequence)) return false;
    if (!hasMoved) this.releaseIds(sequence, sequence);
    this.withdrawnCount++;
    this.unwanted?.forget(sequence, sequence);
    this.removed.add(sequence, sequence);
    this.chunkSizes.free(sequence, sequence);
    this.reclaimer.removed(sequence, sequence);
    for (const group of this.allGroups()) {
      if (sequence < group.next && !group.isDone(sequence)) group.removed(sequence);
    }
    this.changed();
    return true;
  }

  /** Frees the IDs of the stored messages in a range that an operator is about to delete. */
  releaseIds(first: number, last: number): void {
    const { ids, origins } = this;
    if ((!ids?.size && origins === undefined) || last <= this.floor) return;
    const stored = new Ranges();
    for (const hole of this.removed.holes(Math.max(first, this.floor + 1), last)) stored.add(hole.first, hole.last);
    // Without `retain`, a processed message is as good as deleted, and a repeated publish must not run it again.
    if (this.options.retain === 0)
      for (const done of this.groupSet.settledIn([...stored])) stored.remove(done.first, done.last);
    for (const range of stored) {
      ids?.release(range);
      origins?.release(range);
    }
  }

  /** Returns the ID records that `releaseIds` has changed, for the commit that stores the deletion. */
  takeIdChanges(): Iterable<readonly [key: string, record: Uint8Array]> {
    return this.ids?.takeChanges() ?? [];
  }

  stopTimers(): void {
    this.ids?.stop();
    this.origins?.stop();
    this.isStopped = true;
    this.retention.stop();
    this.lazyReclaimer?.stop();
    this.lazyCompactor?.stop();
    this.lazyMeter?.stop();
    this.chunks.stop();
    this.groupSet.stopTimers();
    this.publishBuffer.resume();
  }

  /** Closes the queue, ends its consumers and rejects the messages that have not been stored yet. */
  close(reason: string): void {
    this.isClosed = true;
    this.ids?.clear();
    this.origins?.clear();
    this.isStopped = true;
    this.retention.stop();
    this.lazyReclaimer?.stop();
    this.lazyCompactor?.stop();
    this.lazyMeter?.stop();
    this.chunks.stop();
    this.groupSet.end(reason);
    this.chunks.cache.clear();
    this.publishBuffer.refuse({ code: 'UNKNOWN_SERVICE', message: reason, retryable: false });
    this.publishBuffer.resume();
  }
}
