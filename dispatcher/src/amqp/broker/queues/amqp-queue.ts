import { MAX_DELAY, Timer } from '@trunkline/proto/internal';
import { MIB } from '../../../options/units.js';
import {
  type Confirm,
  LazySet,
  type Member,
  type PublishRefusal,
  type QueueEntry,
  type QueueOptions,
  type Queues,
  queueDefaults,
  type Range,
} from '../../../queues/index.js';
import type { SharedMessages } from '../../../queues/storage/shared-chunk.js';
import { AmqpError } from '../../codec/reply.js';
import { EMPTY_TABLE, type FieldTable } from '../../codec/table.js';
import { encodeQueueTerms, queueTermsRecord, type StoredQueueTerms } from '../definitions/records.js';
import { type BrokerUser, describeResource, GENERATED_PREFIX, type QueueOwner } from '../names.js';
import type { Binding, QueueDestination } from '../routing/exchange.js';
import type { VirtualHost } from '../virtual-host.js';
import { overflowQueues } from './dead-letters.js';
import { engineOptions } from './engine-options.js';
import { IgnoredSettings } from './ignored-settings.js';
import { LengthLimit } from './length-limit.js';
import { EXPIRY_CHECK, isDeadLettering } from './pending-expiry.js';
import { PriorityLevel } from './priority-level.js';
import { inequivalent, QueueArguments } from './queue-arguments.js';
import type { QueueConsumer } from './queue-consumer.js';

/** Maximum stored message size: RabbitMQ's default limit of 128 MiB, plus 1 MiB for headers and properties. */
const MAX_MESSAGE = 129 * MIB;
const DELETED: PublishRefusal = { code: 'UNKNOWN_SERVICE', message: 'the queue was deleted', retryable: false };

export interface QueueProperties {
  readonly name: string;
  readonly durable: boolean;
  readonly autoDelete: boolean;
  readonly args: QueueArguments;
  /** The connection that owns the queue, if the queue is exclusive. */
  readonly owner: QueueOwner | undefined;
}

/** Consecutive messages in the stored format that are appended to a queue together. */
export interface PublishedMessages {
  readonly buffer: Uint8Array;
  readonly start: number;
  readonly end: number;
  readonly count: number;
  readonly number: number;
  readonly priority: number;
  /** Set if the messages go to several queues, which then reference the bytes instead of copying them. */
  readonly shared?: SharedMessages;
}

/**
 * An AMQP queue with its name, arguments and consumers. Its messages are stored in internal Trunkline queues, one for
 * each message priority in use.
 */
export class AmqpQueue implements QueueDestination {
  readonly kind = 'queue';
  readonly name: string;
  readonly durable: boolean;
  readonly autoDelete: boolean;
  /** The declared arguments, combined with the matching policies. */
  args: QueueArguments;
  readonly owner: QueueOwner | undefined = undefined;
  readonly bindings = new Set<Binding>();
  readonly consumers = new LazySet<QueueConsumer>();
  /** One internal queue for each message priority in use, highest priority first. */
  levels: PriorityLevel[] = [];
  closed = false;
  /** Whether deliveries are suspended until all messages of one requeue are back in the queue. */
  isRequeuing = false;
  /** Whether the queue's length limits are suspended while several messages are being requeued. */
  defersLimits = false;
  /** Whether the log already reports that no service code was free for a message priority. */
  private lacksCode = false;
  private lastUse: number;
  limit: LengthLimit | undefined = undefined;
  private expiry: Timer | undefined = undefined;
  /** Set for a configured queue. */
  private ignored: IgnoredSettings | undefined = undefined;

  private constructor(
    readonly host: VirtualHost,
    { name, durable, autoDelete, args, owner }: QueueProperties,
    /**
     * Whether the queue is defined in the configuration. AMQP clients can use such a queue, but cannot change or delete
     * it.
     */
    readonly configured: boolean,
  ) {
    this.name = name;
    this.durable = durable;
    this.autoDelete = autoDelete;
    this.args = configured ? args : args.under(host.policies.definitionFor(args.type, name));
    this.owner = owner;
    this.limit = LengthLimit.isNeeded(this.args) ? new LengthLimit(this) : undefined;
    this.lastUse = this.engine.clock.now();
    owner?.owned.add(this);
    if (this.args.expires !== undefined) this.checkUse();
  }

  private get engine(): Queues {
    return this.host.context.queues;
  }

  /** Without a data directory, a durable queue is kept in memory like all other state. */
  get isInMemory(): boolean {
    return !this.durable || this.engine.store === undefined;
  }

  get place(): string {
    return describeResource('queue', this.name, this.host.name);
  }

  // ---- Lifecycle ----

  /** @throws AmqpError PRECONDITION_FAILED */
  static create(host: VirtualHost, properties: QueueProperties): AmqpQueue {
    const queue = new AmqpQueue(host, properties, false);
    try {
      queue.addLevel(0);
      queue.store();
    } catch (error) {
      queue.close();
      throw error;
    }
    return queue;
  }

  /** Restores a client-declared queue from the store. */
  static restore(
    host: VirtualHost,
    entry: QueueEntry,
    { name, autoDelete, args, levels }: StoredQueueTerms,
  ): AmqpQueue {
    const properties = { name, durable: true, autoDelete, args: QueueArguments.stored(args), owner: undefined };
    const queue = new AmqpQueue(host, properties, false);
    queue.attach(0, entry);
    for (const [priority, code] of levels) {
      const level = queue.engine.entry(code);
      if (level !== undefined) queue.attach(priority, level);
    }
    return queue;
  }

  /** Makes a queue from the configuration file available to AMQP clients under the given name. */
  static adopt(host: VirtualHost, entry: QueueEntry, name: string): AmqpQueue {
    const durable = entry.declaration.options.storage === 'disk';
    const args = QueueArguments.read(EMPTY_TABLE, name);
    const queue = new AmqpQueue(host, { name, durable, autoDelete: false, args, owner: undefined }, true);
    queue.ignored = new IgnoredSettings(host, name);
    queue.ignored.checkPolicies();
    queue.attach(0, entry);
    return queue;
  }

  private addLevel(priority: number): PriorityLevel {
    const { name, host } = this;
    const code = host.context.takeCode(this.place);
    const label = priority === 0 ? name : `${name} (priority ${priority})`;
    const amqp = priority === 0 ? { vhost: host.name, name } : undefined;
    const storage = this.isInMemory ? 'memory' : 'disk';
    this.engine.add({ code, name: label, options: this.optionsFor(storage), amqp });
    return this.attach(priority, this.engine.entry(code)!);
  }

  private optionsFor(storage: QueueOptions['storage']): QueueOptions {
    const unlimited = { ackTimeout: 0, maxBytes: 0, maxMessage: MAX_MESSAGE };
    return { ...queueDefaults, ...unlimited, storage, retry: 'immediate', ...engineOptions(this.args) };
  }

  private attach(priority: number, entry: QueueEntry): PriorityLevel {
    const { queue, declaration } = entry;
    if (this.owner !== undefined || this.name.startsWith(GENERATED_PREFIX)) entry.lifetime = 'temporary';
    else if (this.autoDelete || this.args.expires !== undefined) entry.lifetime = 'autoDelete';
    if (this.owner !== undefined) entry.exclusive = true;
    const level = new PriorityLevel(this, priority, declaration.code, queue);
    this.host.context.owners.set(declaration.code, this);
    const at = this.levels.findIndex((other) => other.priority < priority);
    // Unlike `splice`, `toSpliced` reserves no spare capacity.
    this.levels = this.levels.toSpliced(at < 0 ? this.levels.length : at, 0, level);
    for (const consumer of this.consumers) consumer.join(level);
    return level;
  }

  /** Persists the AMQP declaration of a durable queue. Its messages are persisted separately. */
  private store(): void {
    const { levels, name, autoDelete, durable, args, host } = this;
    if (!durable || this.configured) return;
    const { main } = this;
    if (main === undefined) return;
    const others = levels.filter((level) => level !== main).map(({ priority, code }) => [priority, code] as const);
    const terms = { vhost: host.name, name, autoDelete, args: args.table, levels: new Map(others) };
    host.context.record(queueTermsRecord(main.code), encodeQueueTerms(terms));
  }

  /** Deletes the messages and cancels the consumers. Called after the queue is removed from its virtual host. */
  close(reason = 'the queue was deleted'): void {
    this.closed = true;
    this.stopExpiry();
    const { context } = this.host;
    for (const { priority, code } of this.levels) {
      if (priority === 0 && this.durable && !this.configured) context.record(queueTermsRecord(code), null);
      context.owners.delete(code);
      if (!this.configured) this.engine.remove(code, reason);
    }
    this.owner?.owned.delete(this);
    for (const consumer of [...this.consumers]) consumer.ended();
  }

  /**
   * Called when an operator deletes the internal queue that stores one priority of this AMQP queue. If that priority is
   * 0, the whole AMQP queue is deleted.
   */
  lost(code: number): void {
    const at = this.levels.findIndex((level) => level.code === code);
    const [level] = at < 0 ? [] : this.levels.splice(at, 1);
    this.host.context.owners.delete(code);
    if (level?.priority === 0) this.host.removeQueue(this);
    else this.store();
  }

  // ---- Policies and declaration checks ----

  /**
   * Reapplies the virtual host's policies after they change. Policies do not affect queues defined in the
   * configuration.
   */
  applyPolicies(): void {
    this.ignored?.checkPolicies();
    const args = this.args.under(this.host.policies.definitionFor(this.args.type, this.name));
    if (this.configured || args === this.args) return;
    this.args = args;
    this.limit = LengthLimit.isNeeded(args) ? new LengthLimit(this) : undefined;
    for (const level of this.levels) level.applyArguments();
    this.stopExpiry();
    this.lastUse = this.engine.clock.now();
    if (args.expires !== undefined) this.checkUse();
  }

  /** @throws AmqpError RESOURCE_LOCKED if the queue is exclusive to another connection. */
  checkAccess({ connection }: BrokerUser): void {
    if (this.owner !== undefined && this.owner !== connection) throw this.locked();
  }

  private locked(): AmqpError {
    const why = 'It could be originally declared on another connection or the exclusive property value does not match';
    const text = `cannot obtain exclusive access to locked ${this.place}. ${why} that of the original declaration.`;
    return new AmqpError('RESOURCE_LOCKED', text);
  }

  /**
   * Checks that a redeclaration is equivalent to the existing queue.
   * @throws AmqpError PRECONDITION_FAILED, RESOURCE_LOCKED
   */
  checkSame(
    given: {
      readonly durable: boolean;
      readonly exclusive: boolean;
      readonly autoDelete: boolean;
      readonly args: FieldTable;
    },
    { connection }: BrokerUser,
  ): void {
    const { place, durable, autoDelete } = this;
    if (this.owner !== (given.exclusive ? connection : undefined)) throw this.locked();
    if (durable !== given.durable) throw inequivalent('durable', `'${durable}'`, `'${given.durable}'`, place);
    this.ignored?.checkDeclaration(given);
    // Accept any arguments when a client redeclares a queue that is defined in the configuration file, because the
    // client cannot know the configured values.
    if (this.configured) return;
    if (autoDelete !== given.autoDelete) {
      throw inequivalent('auto_delete', `'${autoDelete}'`, `'${given.autoDelete}'`, place);
    }
    this.args.checkSame(given.args, place);
  }

  // ---- Expiry of unused queues (x-expires) ----

  /** Restarts the `x-expires` timeout. Called when the queue is read or redeclared, even passively. */
  touch(): void {
    if (this.args.expires !== undefined) this.lastUse = this.engine.clock.now();
  }

  stopExpiry(): void {
    if (this.expiry !== undefined) this.engine.timers.stop(this.expiry);
  }

  private checkUse(): void {
    const now = this.engine.clock.now();
    if (this.consumers.size > 0 || this.engine.isRestoring) this.lastUse = now;
    const left = this.lastUse + this.args.expires! - now;
    this.expiry ??= new Timer({ onTimer: () => this.checkUse() });
    if (left > 0) this.engine.timers.start(this.expiry, Math.min(MAX_DELAY, left));
    else if (isDeadLettering(this)) this.engine.timers.start(this.expiry, EXPIRY_CHECK);
    else this.host.removeQueue(this, 'the queue was deleted by x-expires');
  }

  // ---- Messages ----

  /** Number of messages ready for delivery. */
  get messageCount(): number {
    return this.levels.reduce((sum, { readyCount }) => sum + readyCount, 0);
  }

  /** Number of accepted messages that have not been stored yet. */
  get bufferedCount(): number {
    return this.levels.reduce((sum, { queue }) => sum + queue.publishBuffer.count, 0);
  }

  /** Whether the queue drops or rejects messages that no consumer has room for. */
  get isBounded(): boolean {
    const { maxLength, maxLengthBytes, messageTtl } = this.args;
    return maxLength !== undefined || maxLengthBytes !== undefined || messageTtl === 0;
  }

  /** Resolves when the messages accepted so far have been stored or rejected, and offered to consumers. */
  async whenSettled(): Promise<void> {
    await Promise.all(
      this.levels.map(({ queue }) => new Promise<void>((done) => queue.publishBuffer.whenSettled(done))),
    );
  }

  /**
   * Resolves when a new consumer can receive the backlog, so that the channel's next method cannot overtake those
   * deliveries. A durable queue must first record that the messages may have been delivered.
   */
  async whenDeliverable(): Promise<void> {
    if (!this.levels.some((level) => level.needsReservation)) return;
    // If the store is failing, the consumer starts anyway and receives its messages after the store has recovered.
    await this.engine.committer.flushed().catch(() => undefined);
  }

  /** Number of delivered but unacknowledged messages. */
  get inFlightCount(): number {
    return this.levels.reduce((sum, { inFlightCount }) => sum + inFlightCount, 0);
  }

  get consumerCount(): number {
    return this.main?.consumerCount ?? 0;
  }

  /** Whether the publishes that the length limit rejects become dead letters. */
  get deadLettersOverflow(): boolean {
    return this.args.overflow === 'reject-publish-dlx' && this.args.deadLetterExchange !== undefined;
  }

  /** Logs messages that are lost without a dead letter. */
  noteDeleted(count: number, cause: string): void {
    const { main } = this;
    if (main !== undefined) this.engine.noteDeleted(main.queue, count, cause);
  }

  /** Deletes all ready messages, and returns their number. */
  purge(): number {
    return this.levels.reduce((sum, level) => sum + level.drop(Number.POSITIVE_INFINITY, 'purged'), 0);
  }

  /** Whether messages of this size must wait for memory, in this queue or in a queue that it would pass them on to. */
  lacksMemory(bytes: number): boolean {
    if (!this.engine.memory.isFull || this.closed) return false;
    const lacks = ({ levels }: AmqpQueue) => levels.some(({ queue }) => queue.lacksMemory(bytes));
    return this.args.overflow === 'reject-publish-dlx' ? overflowQueues(this).some(lacks) : lacks(this);
  }

  publish(messages: PublishedMessages, confirm: Confirm): void {
    if (this.closed) {
      confirm.refused(messages.number, messages.count, DELETED);
      return;
    }
    const priority = Math.min(messages.priority, this.args.maxPriority);
    const level = this.levels.find((known) => known.priority === priority) ?? this.addPriority(priority);
    level.publish(messages, confirm);
  }

  /**
   * Adds the internal queue for a message priority. If no service code is free, returns the next lower priority in use,
   * because publishers without confirms and dead-lettering queues could not be told that a message was rejected.
   */
  private addPriority(priority: number): PriorityLevel {
    try {
      const level = this.addLevel(priority);
      this.store();
      return level;
    } catch (error) {
      if (!(error instanceof AmqpError)) throw error;
      const text = 'all service codes in amqp.codes are in use, so messages are queued with a lower priority';
      this.host.context.log[this.lacksCode ? 'debug' : 'warn']({ failure: 'limit', queue: this.place, priority }, text);
      this.lacksCode = true;
      return this.levels.find((known) => known.priority < priority)!;
    }
  }

  /**
   * Returns messages to the head of the queue. As in RabbitMQ, a length limit applies before their redelivery, so a full
   * `drop-head` queue drops them.
   */
  requeue(member: Member, ranges: readonly Range[]): void {
    if (this.isBounded) AmqpQueue.requeueTogether([this], () => member.nack(ranges, 0, 'requeued'));
    else member.nack(ranges, 0, 'requeued');
  }

  /**
   * Suspends deliveries from the queues while a callback requeues messages. As a result, length limits apply first, the
   * messages are redelivered in queue order, and none goes to a consumer that the callback cancels.
   */
  static requeueTogether(queues: readonly AmqpQueue[], work: () => void): void {
    const suspended = [...new Set(queues)].filter(({ isRequeuing }) => !isRequeuing);
    for (const queue of suspended) {
      queue.isRequeuing = true;
      queue.defersLimits = true;
    }
    try {
      work();
    } finally {
      for (const queue of suspended) queue.endRequeue();
    }
  }

  private endRequeue(): void {
    const levels = this.closed ? [] : this.levels;
    this.defersLimits = false;
    // Run the delivery loop while deliveries are still suspended, so that it only enforces the length limits.
    if (this.isBounded) for (const level of levels) level.wake();
    this.isRequeuing = false;
    for (const level of levels) level.wake();
  }

  /** Whether a higher priority level has ready messages, which must be delivered before those of `level`. */
  isOutranked(level: PriorityLevel): boolean {
    for (const other of this.levels) {
      if (other === level) return false;
      if (other.readyCount > 0 && !other.paused) return true;
    }
    return false;
  }

  /** Resumes delivery of lower-priority messages once the given priority has no ready messages left. */
  drained(level: PriorityLevel): void {
    for (const other of this.levels) if (other.priority < level.priority) other.wake();
  }

  // ---- Consumers ----

  private get main(): PriorityLevel | undefined {
    return this.levels.find(({ priority }) => priority === 0);
  }

  /** Whether an operator has paused delivery from the queue. Pausing priority 0 pauses all priorities. */
  get paused(): boolean {
    return this.main?.paused === true;
  }

  pauseChanged(level: PriorityLevel, paused: boolean): void {
    // A lower priority would overtake one that is still paused.
    if (level.priority === 0) for (const other of this.levels) other.consumers().setPaused(paused);
    for (const other of this.levels) other.wake();
  }

  /**
   * @throws AmqpError ACCESS_REFUSED if the queue already has a consumer and either consumer is exclusive, or for an
   * exclusive consumer of a queue with `x-single-active-consumer`.
   */
  add(consumer: QueueConsumer): void {
    const { consumers } = this;
    const [first] = consumers;
    if (first?.exclusive || (consumer.exclusive && (first !== undefined || this.args.singleActiveConsumer))) {
      throw new AmqpError('ACCESS_REFUSED', `${this.place} in exclusive use`);
    }
    consumers.add(consumer);
    for (const level of this.levels) consumer.join(level);
  }

  /** Removes a cancelled or disconnected consumer. An auto-delete queue is deleted with its last consumer. */
  remove(consumer: QueueConsumer): void {
    const wasActive = this.args.singleActiveConsumer && this.isActive(consumer);
    if (!this.consumers.delete(consumer)) return;
    this.touch();
    if (this.closed) return;
    if (this.autoDelete && this.consumers.size === 0)
      this.host.removeQueue(this, 'the queue was deleted with its last consumer (auto-delete)');
    else if (wasActive) this.activateNext();
  }

  /** Makes the oldest consumer of the highest priority the single active consumer, by moving it to the front. */
  private activateNext(): void {
    const sorted = [...this.consumers].sort((one, other) => other.terms.priority - one.terms.priority);
    for (const consumer of sorted) {
      this.consumers.delete(consumer);
      this.consumers.add(consumer);
    }
    for (const level of this.levels) level.wake();
  }

  /** Whether a consumer may receive messages. With `x-single-active-consumer`, only the first consumer is active. */
  isActive(consumer: QueueConsumer): boolean {
    if (!this.args.singleActiveConsumer) return true;
    const [first] = this.consumers;
    return first === consumer;
  }
}
