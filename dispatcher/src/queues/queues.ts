import {
  type Clock,
  type FaultListener,
  type Flusher,
  type Log,
  reportFault,
  Timer,
  type Timers,
  TrunklineError,
  type Uptime,
} from '@trunkline/proto/internal';
import type { FailureName } from '../core/failure-causes.js';
import { Failures } from '../core/failures.js';
import type { Allocator } from '../core/slabs.js';
import { MemoryBudget } from '../memory/budget.js';
import { automaticCodeOf } from '../options/dead-letter-codes.js';
import type { MessageFilter } from '../options/tables/queues.js';
import { automaticDeclaration, DeadLetterMover } from './dead-letter-mover.js';
import { Declaration, type QueueDeclaration } from './declaration.js';
import { DeletionLog } from './deletion-log.js';
import type { Group } from './groups/group.js';
import type { Confirm, Publisher, PublishRefusal } from './publish/publisher.js';
import { Queue } from './queue.js';
import { QueueCounters } from './queue-counters.js';
import { QueueDirectory, type QueueEntry } from './queue-directory.js';
import type { DeadLetter, QueueHost } from './queue-host.js';
import { QueueTime } from './queue-time.js';
import { gapsRecord } from './recorded-gaps.js';
import { servicesRecord } from './recorded-services.js';
import type { AttributeWriter } from './redrive/dead-letter-attributes.js';
import { Backups } from './storage/backups.js';
import { Committer, queueRecord, removedRecord, TIME_RECORD } from './storage/committer.js';
import { RecordList, type RecordSet } from './storage/record-set.js';
import { Restorer } from './storage/restorer.js';
import { type Damage, POSITION_RECORD, RESTORE_RECORD, type Store, type StoreContents } from './storage/store.js';
import { isAmqpForm, type NativeReader } from './storage/stored-message.js';

const AWAY_FROM_HOME =
  'only this node serves the queue, because "cluster.home" names another: drain it, delete it and declare it again';

/** Interval for detecting a change of the system date or a system suspend, in ms. */
const TIME_CHECK = 10_000;

export interface QueuesOptions {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly flusher: Flusher;
  readonly log: Log;
  readonly failures?: Failures | undefined;
  /** Receives internal errors. If omitted, they are thrown. */
  readonly onFault?: FaultListener | undefined;
  /** The memory budget of the process. If omitted, memory is unlimited. */
  readonly memory?: MemoryBudget | undefined;
  /** Allocates message buffers. If omitted, they are zero-filled first. */
  readonly allocator?: Allocator | undefined;
  /** The store for disk queues. Without a store, only in-memory queues are available. */
  readonly store?: Store | undefined;
  /** Whether restored queues wait for `start`. Otherwise they start as soon as the store is open. */
  readonly manualStart?: boolean | undefined;
  /** The copy that backups read on a standby node, which has no store of its own. */
  readonly standbyCopy?: Pick<Store, 'snapshot'> | undefined;
  /** Returns the system date in ms since the Unix epoch. */
  readonly date: () => number;
  /** Returns the system uptime. If omitted, downtime is measured by the system date alone. */
  readonly uptime?: (() => Uptime) | undefined;
  /**
   * Compiles a filter expression.
   * @throws TrunklineError FILTER_INVALID if the expression is invalid.
   */
  readonly compile: (filter: string) => MessageFilter;
  /** Converts AMQP-format messages for filters and native consumers. If omitted, messages are passed on as stored. */
  readonly readNative?: NativeReader | undefined;
  /** Changes the attributes of AMQP-format dead letters. If omitted, they are converted to the native format. */
  readonly writeAmqp?: AttributeWriter | undefined;
}

const MAX_LOGGED_NAMES = 10;

/** Observes queues being added and removed. Methods are called synchronously and must not throw. */
export interface QueuesListener {
  declared(entry: QueueEntry): void;
  /** Clients can no longer reach the queue under its name, because it was deleted, orphaned or renamed. */
  removed(entry: QueueEntry): void;
  /** The queue was deleted, whether it was served or orphaned. */
  deleted?(entry: QueueEntry): void;
  /** The restored queues have started. */
  started?(): void;
}

/** The queue engine: manages all queues by service code, and the store that they share. */
export class Queues implements QueueHost {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly log: Log;
  readonly failures: Failures;
  readonly store: Store | undefined = undefined;
  readonly memory: MemoryBudget;
  readonly committer: Committer;
  readonly backups: Backups;
  /** Parts of the store that could not be read when it was opened. */
  readonly damages: Damage[] = [];
  /**
   * The summed counters of the temporary queues that have been deleted. Many such queues are deleted before any scrape
   * sees them.
   */
  readonly deletedTemporary = new QueueCounters();
  restoreId: Uint8Array = new Uint8Array(0);
  listener: QueuesListener | undefined = undefined;
  private readonly entries = new QueueDirectory();
  /** Stored records that belong to other modules, such as the AMQP broker. */
  private foreign: RecordSet = new RecordList();
  private readonly mover = new DeadLetterMover(this);
  private nextId = 1;
  private phase: 'restoring' | 'running' = 'running';
  private readonly queueTime: QueueTime;
  private readonly deletions: DeletionLog;
  private readonly timeTimer = new Timer({ onTimer: () => this.checkTime() });

  constructor(private readonly options: QueuesOptions) {
    const { clock, timers, log, store, flusher } = options;
    this.clock = clock;
    this.timers = timers;
    this.log = log;
    this.failures = options.failures ?? new Failures(clock);
    this.store = store;
    this.deletions = new DeletionLog(log, timers);
    this.memory = options.memory ?? new MemoryBudget(options, log);
    this.memory.measureStates = () => this.stateBytes();
    this.queueTime = new QueueTime(options);
    this.committer = new Committer({
      store,
      clock,
      flusher,
      timers,
      log,
      time: this.queueTime,
      fault: (error) => this.fault(error),
      takeRecords: (queue) => this.recordsOf(queue),
    });
    this.backups = new Backups(options, this.committer);
  }

  // ---- QueueHost ----

  get isRestoring(): boolean {
    return this.phase === 'restoring';
  }

  fault(error: unknown): void {
    reportFault(this.options.onFault, error);
  }

  noteFailure(cause: FailureName, queue: Queue, count: number, detail = ''): void {
    this.failures.note(cause, detail, this.entries.of(queue)?.declaration.code, count);
  }

  noteDeleted(queue: Queue, count: number, cause: string, group?: string, reason?: string): void {
    this.deletions.add(this.entries.of(queue)?.declaration, count, cause, group, reason);
  }

  warn(queue: Queue, fields: object, text: string): void {
    const { name, code } = this.entries.of(queue)?.declaration ?? {};
    this.log.warn({ queue: name, code, ...fields }, text);
  }

  allocate(bytes: number): Uint8Array {
    return this.options.allocator?.allocate(bytes) ?? new Uint8Array(bytes);
  }

  time(): number {
    return this.queueTime.now();
  }

  dateOf(time: number): number {
    return this.queueTime.dateOf(time);
  }

  record(key: string, value: Uint8Array | null): void {
    this.committer.record(key, value);
  }

  refusal(): PublishRefusal | undefined {
    return this.committer.refusal;
  }

  get readNative(): NativeReader | undefined {
    return this.options.readNative;
  }

  get writeAmqp(): AttributeWriter | undefined {
    return this.options.writeAmqp;
  }

  compile(filter: string): MessageFilter {
    const compiled = this.options.compile(filter);
    const { readNative } = this;
    if (readNative === undefined) return compiled;
    return {
      ...compiled,
      matches: (bytes, at) =>
        isAmqpForm(bytes, at) ? compiled.matches(readNative(bytes, at), 0) : compiled.matches(bytes, at),
    };
  }

  queueChanged(queue: Queue, urgent: boolean): void {
    this.committer.queueChanged(queue, urgent);
  }

  paced(change: () => void): void {
    this.committer.paced(change);
  }

  groupChanged(group: Group, urgent: boolean): void {
    this.committer.groupChanged(group, urgent);
  }

  groupSkipped(group: Group): void {
    this.committer.skipped.add(group);
  }

  publisherChanged(queue: Queue, publisher: Publisher): void {
    // Do not recreate the publisher records of a deleted queue.
    if (queue.durable && !queue.closed) this.committer.publisherChanged(queue, publisher);
  }

  publisherForgotten(queue: Queue, publisher: Publisher): void {
    if (queue.durable) this.committer.forgetPublisher(queue, publisher);
  }

  deadLetter(queue: Queue, dead: DeadLetter, confirm: Confirm): void {
    this.mover.move(this.entries.of(queue)!, dead, confirm);
  }

  // ---- Store ----

  /**
   * Opens the store and restores its queues.
   * @throws TrunklineError STORE_DAMAGED, STORE_LOCKED or STORE_FAILED if the store cannot be opened.
   */
  async open(): Promise<void> {
    if (this.store !== undefined) this.restore(await this.store.open(), true);
  }

  /**
   * Restores the queues of a store that has been opened.
   * @param servesDeclared False if another cluster node is the home of the queues that are declared at run time. They
   * are then orphaned.
   * @param drainsDeclared Whether such a queue is served nevertheless if it holds messages. An empty one is not,
   * because it would hide a queue that has been declared again at the home.
   */
  restore(contents: StoreContents, servesDeclared: boolean, drainsDeclared = false): void {
    this.phase = 'restoring';
    const restorer = new Restorer(this, contents, (damage) => this.addDamage(damage));
    const { time } = restorer;
    if (time !== undefined) restorer.decoded(TIME_RECORD, () => this.queueTime.restore(time));
    for (const damage of contents.damages) this.addDamage(damage);
    const all = restorer.restore(this.queueTime.maxLag);
    const kept = new Map(drainsDeclared ? all.map(({ declaration, queue }) => [declaration.code, queue.depth]) : []);
    for (const restored of all) {
      const { queue, declaration } = restored;
      const isDeclared = declaration.by === 'admin' || declaration.by === 'amqp';
      const isDraining =
        isDeclared &&
        !servesDeclared &&
        drainsDeclared &&
        queue.depth + (kept.get(automaticCodeOf(declaration.code)) ?? 0) > 0;
      this.enter({ ...restored, served: (isDeclared && servesDeclared) || isDraining, recorded: true });
      if (isDraining) this.log.warn({ queue: declaration.code }, AWAY_FROM_HOME);
    }
    for (const entry of this.entries) this.alignAutomatic(entry);
    this.foreign = restorer.foreign;
    this.restoreId = Uint8Array.from(this.takeRecords(RESTORE_RECORD).get(RESTORE_RECORD) ?? []);
    for (const key of restorer.orphans) this.committer.record(key, null);
    // A copy that is opened as an ordinary store diverges from the log, so it must never pass for a copy again.
    if (this.takeRecords(POSITION_RECORD).size > 0) {
      this.committer.record(POSITION_RECORD, null);
      this.log.warn({}, 'the store was a copy of replicated queues, and is no longer replicated');
    }
    this.nextId = restorer.nextId;
    const messages = [...this.entries].reduce((sum, { queue }) => sum + queue.depth, 0);
    this.log.info({ queues: this.entries.size, messages }, 'store open');
    if (this.options.manualStart !== true) this.start();
  }

  /** Starts delivery, expiry and retention in the restored queues. The configuration and the AMQP rules come first. */
  start(): void {
    if (!this.isRestoring) return;
    this.phase = 'running';
    for (const entry of this.entries) if (entry.outdated) this.storeDeclaration(entry);
    for (const { queue } of this.entries) queue.start();
    this.listener?.started?.();
  }

  private checkTime(): void {
    this.timers.start(this.timeTimer, TIME_CHECK);
    if (this.queueTime.addSleep()) for (const { queue } of this.entries) queue.arm();
    this.queueTime.noteDate();
    this.storeTime();
  }

  /**
   * Saves the queue clock again after the system date has changed, so that a restart does not miscalculate the
   * downtime.
   */
  private storeTime(): void {
    const record = this.store !== undefined && this.queueTime.isOutdated ? this.queueTime.takeRecord() : undefined;
    if (record !== undefined) this.committer.record(TIME_RECORD, record);
  }

  private addDamage(damage: Damage): void {
    this.damages.push(damage);
    this.log.error({ ...damage }, 'part of the store cannot be read');
  }

  /** Yields the store records to write for a queue: its metadata, and the changes to its removed messages and their IDs. */
  private *recordsOf(queue: Queue): Generator<readonly [key: string, record: Uint8Array | null]> {
    const entry = this.entries.of(queue);
    if (entry === undefined) throw new TrunklineError('STATE_INVALID', 'cannot store a queue that is not registered');
    yield [queueRecord(queue.id), entry.declaration.encode(queue, entry.orphaned)];
    for (const [page, record] of queue.removed.takeChanges()) yield [removedRecord(queue.id, page), record];
    yield* queue.takeIdChanges();
  }

  /**
   * Returns the records with the given key prefix that were loaded at startup. Other modules, such as the AMQP broker,
   * use this to keep their state in the queue store. Their prefix must not collide with the queue engine's keys.
   */
  takeRecordSet(prefix: string): RecordSet {
    return this.foreign.take(prefix);
  }

  /** The records of other modules that were loaded at startup, and that no module has taken. */
  get untakenRecords(): Iterable<readonly [key: string, value: Uint8Array]> {
    return this.foreign;
  }

  /** Like `takeRecordSet`, but returns a Map. */
  takeRecords(prefix: string): Map<string, Uint8Array> {
    return new Map(this.takeRecordSet(prefix));
  }

  private enter(entry: QueueEntry): void {
    this.entries.add(entry);
    entry.queue.followsRabbitMq = entry.declaration.by === 'amqp';
    entry.queue.groupSet.serveAmqp(entry.declaration.servesAmqp);
    if (!this.timeTimer.active) this.timers.start(this.timeTimer, TIME_CHECK);
  }

  // ---- Queue management ----

  /** Returns the active queue with the given code. */
  find(code: number): Queue | undefined {
    return this.entry(code)?.queue;
  }

  entry(code: number): QueueEntry | undefined {
    const entry = this.entries.find(code);
    return entry?.served ? entry : undefined;
  }

  /** Returns the active queue with the given AMQP virtual host and name. */
  named(vhost: string, name: string): QueueEntry | undefined {
    const entry = this.entries.named(vhost, name);
    return entry?.served ? entry : undefined;
  }

  /** Returns a code from the range that no queue uses. */
  freeCode(from: number, to: number): number | undefined {
    return this.entries.freeCode(from, to);
  }

  *all(): Generator<QueueEntry> {
    for (const entry of this.entries) if (entry.served) yield entry;
  }

  /** Like `entry`, but also finds an orphaned queue: one that was configured, and is no longer served. */
  stored(code: number): QueueEntry | undefined {
    return this.entries.find(code);
  }

  /** Like `all`, but includes the orphaned queues. */
  *allStored(): Generator<QueueEntry> {
    yield* this.entries;
  }

  /** Returns a queue's automatic dead letter queue, which exists once it has kept a failed message. */
  automaticOf(code: number): QueueEntry | undefined {
    return this.entries.find(automaticCodeOf(code));
  }

  /** Like `automaticOf`, but creates the queue if necessary. */
  openAutomatic(origin: QueueEntry): Queue {
    const known = this.automaticOf(origin.declaration.code);
    return (known ?? this.create(automaticDeclaration(origin.declaration), origin.served)).queue;
  }

  /** Counts the messages that are deleted with a queue, including those in its automatic dead letter queue. */
  storedCount({ queue, declaration }: QueueEntry): number {
    return queue.depth + (this.automaticOf(declaration.code)?.queue.depth ?? 0);
  }

  /** Gives an automatic dead letter queue the name, limits and availability of its origin. */
  private alignAutomatic(origin: QueueEntry): void {
    const entry = this.automaticOf(origin.declaration.code);
    if (entry === undefined) return;
    entry.served = origin.served;
    const declaration = automaticDeclaration(origin.declaration);
    if (entry.declaration.equals(declaration) || entry.queue.durable !== origin.queue.durable) return;
    this.entries.redeclare(entry, declaration);
    entry.queue.reconfigure(declaration.options);
    this.storeDeclaration(entry);
  }

  private stateBytes(): number {
    let bytes = 0;
    for (const { queue } of this.allStored())
      for (const { states } of queue.groupSet.all()) bytes += states.memoryBytes;
    return bytes;
  }

  /**
   * Validates declarations without changing anything.
   * @throws TrunklineError OPTION_INVALID if a declaration cannot be applied.
   */
  checkConfiguration(declarations: readonly QueueDeclaration[]): void {
    for (const declaration of declarations) this.check(declaration, true);
  }

  /** Makes a queue that an operator declared a configured one, so that `configure` can orphan it. */
  adopt(code: number): void {
    const entry = this.stored(code);
    if (entry?.declaration.by === 'admin')
      this.entries.redeclare(entry, new Declaration(entry.declaration, 'configuration'));
  }

  /** Applies the configured queues. A queue that is no longer among them is orphaned, unless it has nothing to keep. */
  configure(declarations: readonly QueueDeclaration[]): void {
    const reason = 'the queue was removed from the configuration';
    const wanted = new Map(declarations.map((declaration) => [declaration.code, declaration]));
    const configured = [...this.all()].filter(({ declaration }) => declaration.by === 'configuration');
    for (const entry of configured.filter(({ declaration }) => !wanted.has(declaration.code))) {
      if (entry.queue.durable || this.storedCount(entry) > 0) {
        entry.served = false;
        this.alignAutomatic(entry);
        entry.queue.groupSet.endMembers(reason);
        this.listener?.removed(entry);
      } else this.forget(entry, reason);
    }
    for (const entry of this.entries) {
      if (entry.orphaned || entry.declaration.by !== 'configuration' || wanted.has(entry.declaration.code)) continue;
      entry.orphaned = true;
      this.storeDeclaration(entry);
    }
    // Renamed queues give up their AMQP names first, because other queues may take these names.
    for (const entry of configured) {
      const next = wanted.get(entry.declaration.code);
      if (next === undefined || entry.declaration.hasSameName(next)) continue;
      entry.served = false;
      this.listener?.removed(entry);
    }
    for (const declaration of declarations) this.put(new Declaration(declaration, 'configuration'));
  }

  /** @throws TrunklineError OPTION_INVALID if `declare` would reject the declaration. */
  checkDeclaration(declared: QueueDeclaration): void {
    const existing = this.entry(declared.code);
    if (existing !== undefined && existing.declaration.by !== 'admin') throw declaredElsewhereError(existing);
    this.check(declared);
  }

  /**
   * Declares a queue at run time, or updates its options. The declaration survives restarts.
   * @throws TrunklineError OPTION_INVALID, LIMIT_EXCEEDED, STORE_FULL or STORE_FAILED.
   */
  async declare(declared: QueueDeclaration): Promise<Queue> {
    this.checkDeclaration(declared);
    const queue = this.put(new Declaration(declared, 'admin'));
    await this.committer.flushed();
    return queue;
  }

  /**
   * Declares a queue for an AMQP client without waiting for the store. A disk queue is durable once `committer.flushed`
   * resolves.
   * @throws TrunklineError OPTION_INVALID if the code is in use or the declaration is invalid.
   */
  add(declared: QueueDeclaration): Queue {
    const existing = this.entry(declared.code);
    if (existing !== undefined) throw declaredElsewhereError(existing);
    return this.put(new Declaration(declared, 'amqp'));
  }

  private put(declaration: Declaration): Queue {
    const { code, options } = declaration;
    this.check(declaration);
    const known = this.entries.find(code);
    if (known !== undefined && known.queue.options.storage === options.storage) {
      this.redeclare(known, declaration);
      return known.queue;
    }
    if (known !== undefined) this.forget(known, 'the queue was redeclared');
    const entry = this.create(declaration, true);
    // The dead letters may have outlived a damaged record of their queue.
    this.alignAutomatic(entry);
    entry.queue.groupSet.openDeclared();
    this.listener?.declared(entry);
    return entry.queue;
  }

  private create(declaration: Declaration, served: boolean): QueueEntry {
    const entry = { queue: new Queue(this, this.nextId++, declaration.options), declaration, served, recorded: false };
    this.enter(entry);
    this.storeDeclaration(entry);
    return entry;
  }

  private redeclare(entry: QueueEntry, declaration: Declaration): void {
    const { served, orphaned } = entry;
    const renamed = !entry.declaration.hasSameName(declaration);
    const changed = !entry.declaration.equals(declaration);
    if (served && renamed) this.listener?.removed(entry);
    this.entries.redeclare(entry, declaration);
    entry.served = true;
    entry.queue.groupSet.serveAmqp(declaration.servesAmqp);
    if (orphaned) entry.orphaned = false;
    this.alignAutomatic(entry);
    if (changed) entry.queue.reconfigure(declaration.options);
    if (changed || orphaned) this.storeDeclaration(entry);
    if (!served || renamed) this.listener?.declared(entry);
  }

  /**
   * @param replacesConfigured Whether all configured queues are being replaced, which frees their AMQP names.
   * @throws TrunklineError OPTION_INVALID if the declaration cannot be applied.
   */
  private check({ code, options, amqp }: QueueDeclaration, replacesConfigured = false): void {
    const known = this.stored(code);
    if (
      known !== undefined &&
      known.queue.options.storage !== options.storage &&
      (known.served || this.storedCount(known) > 0)
    ) {
      throw new TrunklineError('OPTION_INVALID', `the storage of queue ${code} cannot be changed: delete it first`);
    }
    const other = amqp && this.named(amqp.vhost, amqp.name);
    if (other !== undefined && other !== known && !(replacesConfigured && other.declaration.by === 'configuration')) {
      const name = `${JSON.stringify(amqp?.name)} in the virtual host ${JSON.stringify(amqp?.vhost)}`;
      throw new TrunklineError(
        'OPTION_INVALID',
        `queue ${code} cannot be named ${name}: queue ${other.declaration.code} has that name`,
      );
    }
    if (options.storage === 'disk' && this.store === undefined) {
      const cause = `queue ${code} is on disk, but the dispatcher was started without a dataDirectory`;
      throw new TrunklineError('OPTION_INVALID', `${cause}: restart it with one`);
    }
    if (options.deadLetter === code) {
      throw new TrunklineError('OPTION_INVALID', `queue ${code} cannot be its own dead letter queue`);
    }
  }

  /** Stores a queue's declaration. An in-memory queue is stored only if an operator declared it. */
  private storeDeclaration(entry: QueueEntry): void {
    const { queue, declaration, recorded } = entry;
    if (this.store === undefined) return;
    entry.recorded = queue.durable || declaration.by === 'admin';
    if (entry.recorded) for (const [key, record] of this.recordsOf(queue)) this.committer.record(key, record);
    else if (recorded) this.committer.record(queueRecord(queue.id), null);
  }

  /** Deletes a run-time or orphaned queue, including its messages. Throws the same errors as `declare`. */
  async delete(code: number): Promise<boolean> {
    if (!this.remove(code, 'the queue was deleted')) return false;
    await this.committer.flushed();
    return true;
  }

  /**
   * Like `delete`, but does not wait for the store.
   * @throws TrunklineError OPTION_INVALID if the queue is declared in the configuration.
   */
  remove(code: number, reason: string): boolean {
    const entry = this.stored(code);
    if (entry === undefined) return false;
    if (entry.served && entry.declaration.by === 'configuration') throw declaredElsewhereError(entry);
    this.forget(entry, reason);
    return true;
  }

  /**
   * Deletes an empty queue whose code passes to a different queue, with its groups and message IDs. Bindings belong to
   * the AMQP name, which may move to another code, so they stay.
   */
  vacate(code: number): void {
    this.forget(this.stored(code)!, 'a different queue has taken the code', true);
  }

  private forget(entry: QueueEntry, reason: string, keepsBindings = false): void {
    const { queue, served, recorded } = entry;
    queue.noteDeleting(reason);
    this.entries.delete(entry);
    const groups = [...queue.groups.values()];
    queue.close(reason);
    this.remove(automaticCodeOf(entry.declaration.code), reason);
    if (entry.lifetime === 'temporary') this.deletedTemporary.add(queue.counters);
    if (served) this.listener?.removed(entry);
    if (!keepsBindings) this.listener?.deleted?.(entry);
    if (this.store === undefined) return;
    const { id } = queue;
    if (recorded) this.committer.record(queueRecord(id), null);
    if (!queue.durable) return;
    if (queue.gaps !== undefined) this.committer.record(gapsRecord(id), null);
    if (queue.recordedServices !== undefined) this.committer.record(servicesRecord(id), null);
    for (const page of queue.removed.storedPages()) this.committer.record(removedRecord(id, page), null);
    for (const group of groups) this.committer.deleteGroup(group);
    for (const publisher of queue.publishBuffer.publishers.values()) this.committer.forgetPublisher(queue, publisher);
    this.committer.dropMessages(id);
  }

  /**
   * Deletes a consumer group and its stored position.
   * @throws TrunklineError OPTION_INVALID for a declared group or that of the AMQP consumers, STORE_FULL or STORE_FAILED if the
   * deletion cannot be stored.
   */
  async deleteGroup(queue: Queue, name: string): Promise<boolean> {
    const group = queue.groups.get(name);
    if (group === undefined) return false;
    queue.groupSet.delete(name);
    if (queue.durable) this.committer.deleteGroup(group);
    await this.committer.flushed();
    return true;
  }

  /** Number of unacknowledged deliveries in all queues. */
  get inFlightCount(): number {
    let sum = 0;
    for (const { queue } of this.all()) for (const group of queue.allGroups()) sum += group.inFlightCount;
    return sum;
  }

  /** Asks all consumers for the messages that they have not started. Deliveries must have been stopped before. */
  recallPrefetched(): void {
    for (const { queue } of this.all()) {
      for (const { members } of queue.allGroups()) for (const member of members) member.askToHandBack();
    }
  }

  /** Releases the memory of all queues without changing the store, for a process that outlives its queues. */
  discard(reason: string): void {
    this.deletions.close();
    this.timers.stop(this.timeTimer);
    this.committer.close();
    this.backups.close();
    for (const entry of [...this.entries]) {
      this.entries.delete(entry);
      entry.queue.close(reason);
    }
  }

  /** Commits pending changes and closes the store. Never rejects. */
  async close(): Promise<void> {
    this.timers.stop(this.timeTimer);
    this.storeTime();
    this.committer.skipped.flush();
    await this.committer.settled();
    this.committer.close();
    this.backups.close();
    for (const { queue } of this.entries) queue.stopTimers();
    this.logDiscarded();
    await this.store?.close();
  }

  private logDiscarded(): void {
    const discarded = [...this.entries].filter(
      ({ declaration, queue }) => declaration.options.storage === 'memory' && queue.depth > 0,
    );
    for (const { queue } of discarded)
      queue.noteDeleting('the queue is in memory, and its dispatcher has stopped serving it');
    this.deletions.close();
    if (discarded.length === 0) return;
    const messages = discarded.reduce((sum, { queue }) => sum + queue.depth, 0);
    const names = discarded.slice(0, MAX_LOGGED_NAMES).map(({ declaration }) => declaration.name);
    this.log.warn({ messages, queues: discarded.length, names }, 'the messages of in-memory queues are discarded');
  }
}

function declaredElsewhereError({ declaration: { code, by } }: QueueEntry): TrunklineError {
  const text = {
    configuration: 'in the configuration',
    admin: 'by an operator',
    amqp: 'by an AMQP client',
    dispatcher: 'by the dispatcher',
  }[by];
  return new TrunklineError('OPTION_INVALID', `queue ${code} is declared ${text}`);
}
