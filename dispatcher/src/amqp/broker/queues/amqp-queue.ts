import { MAX_DELAY, Timer } from '@trunkline/proto';
import {
  type Confirm,
  MIB,
  type QueueEntry,
  type QueueOptions,
  type Queues,
  queueDefaults,
} from '../../../queues/index.js';
import { AmqpError } from '../../codec/reply.js';
import { EMPTY_TABLE, type FieldTable } from '../../codec/table.js';
import { encodeQueueTerms, queueTermsRecord, type StoredQueueTerms } from '../definitions/records.js';
import { type BrokerUser, placeOf, type QueueOwner } from '../names.js';
import type { Binding, QueueDestination } from '../routing/exchange.js';
import type { VirtualHost } from '../virtual-host.js';
import { LengthLimit } from './length-limit.js';
import { PriorityLevel } from './priority-level.js';
import { inequivalent, QueueArguments } from './queue-arguments.js';
import type { QueueConsumer } from './queue-consumer.js';

/** The largest message that RabbitMQ takes unless it is told otherwise, and room for what stands around it. */
const MAX_MESSAGE = 129 * MIB;

export interface QueueProperties {
  readonly name: string;
  readonly durable: boolean;
  readonly autoDelete: boolean;
  readonly args: QueueArguments;
  /** The connection that an exclusive queue belongs to. */
  readonly owner: QueueOwner | undefined;
}

/** Messages that go to a queue together, back to back as the store keeps them. */
export interface PublishedMessages {
  readonly buffer: Uint8Array;
  readonly start: number;
  readonly end: number;
  readonly count: number;
  readonly number: number;
  readonly priority: number;
}

/**
 * A queue as AMQP clients know it: a name, rules and consumers before one queue of the engine, or before one for each priority
 * that was ever used.
 */
export class AmqpQueue implements QueueDestination {
  readonly kind = 'queue';
  readonly name: string;
  readonly durable: boolean;
  readonly autoDelete: boolean;
  /** What was declared, and what policies say beside it. */
  args: QueueArguments;
  readonly owner: QueueOwner | undefined = undefined;
  readonly bindings = new Set<Binding>();
  readonly consumers = new Set<QueueConsumer>();
  /** The highest priority stands first. */
  readonly levels: PriorityLevel[] = [];
  closed = false;
  private lastUse: number;
  limit: LengthLimit | undefined = undefined;
  private readonly expiry = new Timer({ onTimer: () => this.checkUse() });

  private constructor(
    readonly host: VirtualHost,
    { name, durable, autoDelete, args, owner }: QueueProperties,
    /** Whether the configuration declares the queue. Clients use it as it is, and cannot delete it. */
    readonly configured: boolean,
  ) {
    this.name = name;
    this.durable = durable;
    this.autoDelete = autoDelete;
    this.args = configured ? args : args.under(host.policies.definitionFor('queue', name));
    this.owner = owner;
    this.limit = LengthLimit.isNeeded(this.args) ? new LengthLimit(this) : undefined;
    this.lastUse = this.engine.clock.now();
    owner?.owned.add(this);
    if (this.args.expires !== undefined) this.checkUse();
  }

  private get engine(): Queues {
    return this.host.context.queues;
  }

  get place(): string {
    return placeOf('queue', this.name, this.host.name);
  }

  // ---- beginning and end ----

  /** @throws AmqpError PRECONDITION_FAILED */
  static create(host: VirtualHost, properties: QueueProperties): AmqpQueue {
    const queue = new AmqpQueue(host, properties, false);
    queue.addLevel(0);
    queue.store();
    return queue;
  }

  /** A queue that the store has, with what clients had declared of it. */
  static restore(
    host: VirtualHost,
    entry: QueueEntry,
    { name, autoDelete, args, levels }: StoredQueueTerms,
  ): AmqpQueue {
    const properties = { name, autoDelete, durable: true, owner: undefined };
    const queue = new AmqpQueue(host, { ...properties, args: QueueArguments.read(args, name) }, false);
    queue.attach(0, entry);
    for (const [priority, code] of levels) {
      const level = queue.engine.entry(code);
      if (level !== undefined) queue.attach(priority, level);
    }
    return queue;
  }

  /** A queue of the configuration that has a name in the virtual host. */
  static adopt(host: VirtualHost, entry: QueueEntry, name: string): AmqpQueue {
    const durable = entry.declaration.options.storage === 'disk';
    const args = QueueArguments.read(EMPTY_TABLE, name);
    const queue = new AmqpQueue(host, { name, durable, autoDelete: false, args, owner: undefined }, true);
    queue.attach(0, entry);
    return queue;
  }

  private addLevel(priority: number): PriorityLevel {
    const { name, host, durable } = this;
    const code = host.context.takeCode(this.place);
    const label = priority === 0 ? name : `${name} (priority ${priority})`;
    const amqp = priority === 0 ? { vhost: host.name, name } : undefined;
    // without a data directory a durable queue is as durable as everything else
    const storage = durable && this.engine.store !== undefined ? 'disk' : 'memory';
    this.engine.add({ code, name: label, options: this.optionsFor(storage), amqp });
    return this.attach(priority, this.engine.entry(code)!);
  }

  private optionsFor(storage: QueueOptions['storage']): QueueOptions {
    const { messageTtl } = this;
    return { ...queueDefaults, storage, ackTimeout: 0, maxBytes: 0, maxMessage: MAX_MESSAGE, messageTtl };
  }

  /** As the engine has it: 0 is none. A ttl of 0 still lets a consumer have the message that waits for it. */
  get messageTtl(): number {
    const { messageTtl } = this.args;
    return messageTtl === undefined ? 0 : Math.max(1, messageTtl);
  }

  private attach(priority: number, { queue, declaration }: QueueEntry): PriorityLevel {
    const level = new PriorityLevel(this, priority, declaration.code, queue);
    this.host.context.owners.set(declaration.code, this);
    const at = this.levels.findIndex((other) => other.priority < priority);
    this.levels.splice(at < 0 ? this.levels.length : at, 0, level);
    for (const consumer of this.consumers) consumer.join(level);
    return level;
  }

  /** Stores what clients declared. The engine stores the rest. */
  private store(): void {
    const { levels, name, autoDelete, durable, args, host } = this;
    if (!durable || this.configured) return;
    const { main } = this;
    if (main === undefined) return;
    const others = levels.filter((level) => level !== main).map(({ priority, code }) => [priority, code] as const);
    const terms = { vhost: host.name, name, autoDelete, args: args.table, levels: new Map(others) };
    host.context.record(queueTermsRecord(main.code), encodeQueueTerms(terms));
  }

  /** Deletes the messages and ends the consumers. The virtual host has forgotten the queue. */
  close(): void {
    this.closed = true;
    this.engine.timers.stop(this.expiry);
    const { context } = this.host;
    for (const { priority, code } of this.levels) {
      if (priority === 0 && this.durable && !this.configured) context.record(queueTermsRecord(code), null);
      context.owners.delete(code);
      if (!this.configured) this.engine.remove(code, 'the queue was deleted');
    }
    this.owner?.owned.delete(this);
    for (const consumer of [...this.consumers]) consumer.ended();
  }

  /** An operator has deleted a queue of the engine. Without the main one there is nothing left. */
  lost(code: number): void {
    const at = this.levels.findIndex((level) => level.code === code);
    const [level] = at < 0 ? [] : this.levels.splice(at, 1);
    this.host.context.owners.delete(code);
    if (level?.priority === 0) this.host.removeQueue(this);
    else this.store();
  }

  // ---- rules ----

  /** The policies of the virtual host have changed. Those for a queue of the configuration stand there. */
  applyPolicies(): void {
    const args = this.args.under(this.host.policies.definitionFor('queue', this.name));
    if (this.configured || args === this.args) return;
    this.args = args;
    this.limit = LengthLimit.isNeeded(args) ? new LengthLimit(this) : undefined;
    for (const level of this.levels) level.applyArguments();
    this.engine.timers.stop(this.expiry);
    this.lastUse = this.engine.clock.now();
    if (args.expires !== undefined) this.checkUse();
  }

  /** @throws AmqpError RESOURCE_LOCKED: the queue belongs to another connection */
  checkAccess({ connection }: BrokerUser): void {
    if (this.owner !== undefined && this.owner !== connection) throw this.locked();
  }

  private locked(): AmqpError {
    const why = 'It could be originally declared on another connection or the exclusive property value does not match';
    const text = `cannot obtain exclusive access to locked ${this.place}. ${why} that of the original declaration.`;
    return new AmqpError('RESOURCE_LOCKED', text);
  }

  /** Whether another declaration is the same. @throws AmqpError PRECONDITION_FAILED, RESOURCE_LOCKED */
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
    // of a queue of the configuration clients know no more than the name
    if (this.configured) return;
    if (autoDelete !== given.autoDelete) {
      throw inequivalent('auto_delete', `'${autoDelete}'`, `'${given.autoDelete}'`, place);
    }
    this.args.checkSame(given.args, place);
  }

  // ---- use, for x-expires ----

  /** The queue is declared or read: it does not expire before its time is over again. */
  touch(): void {
    if (this.args.expires !== undefined) this.lastUse = this.engine.clock.now();
  }

  private checkUse(): void {
    if (this.consumers.size > 0) this.touch();
    const left = this.lastUse + this.args.expires! - this.engine.clock.now();
    if (left <= 0) this.host.removeQueue(this);
    else this.engine.timers.start(this.expiry, Math.min(MAX_DELAY, left));
  }

  // ---- messages ----

  /** Ready ones. */
  get messageCount(): number {
    return this.levels.reduce((sum, { readyCount }) => sum + readyCount, 0);
  }

  /** Those that consumers have and did not acknowledge. */
  get inFlightCount(): number {
    return this.levels.reduce((sum, { inFlightCount }) => sum + inFlightCount, 0);
  }

  get consumerCount(): number {
    return this.main?.consumerCount ?? 0;
  }

  /** Deletes the messages that wait for a consumer, and returns how many there were. */
  purge(): number {
    return this.levels.reduce((sum, level) => sum + level.drop(Number.POSITIVE_INFINITY, 'purged'), 0);
  }

  publish(messages: PublishedMessages, confirm: Confirm): void {
    const priority = Math.min(messages.priority, this.args.maxPriority);
    const level = this.levels.find((known) => known.priority === priority) ?? this.addPriority(priority);
    if (this.limit === undefined || this.limit.dropsOldest) level.publish(messages, confirm);
    else this.limit.publish(level, messages, confirm);
  }

  private addPriority(priority: number): PriorityLevel {
    const level = this.addLevel(priority);
    this.store();
    return level;
  }

  /** Whether a queue with a higher priority has something for consumers: lower ones wait for it. */
  isOutranked(level: PriorityLevel): boolean {
    for (const other of this.levels) {
      if (other === level) return false;
      if (other.readyCount > 0 && !other.paused) return true;
    }
    return false;
  }

  /** Nothing waits any more with this priority: it is the turn of the lower ones. */
  drained(level: PriorityLevel): void {
    for (const other of this.levels) if (other.priority < level.priority) other.wake();
  }

  // ---- consumers ----

  private get main(): PriorityLevel | undefined {
    return this.levels.find(({ priority }) => priority === 0);
  }

  /** Whether an operator has paused the queue's consumers: the main priority says it for all. */
  get paused(): boolean {
    return this.main?.paused === true;
  }

  pauseChanged(level: PriorityLevel, paused: boolean): void {
    for (const other of this.levels) {
      if (other === level) continue;
      if (level.priority === 0) other.pause(paused);
      else other.wake();
    }
  }

  /** @throws AmqpError ACCESS_REFUSED: there is a consumer that wants to be the only one, or this one does */
  add(consumer: QueueConsumer): void {
    const { consumers } = this;
    const [first] = consumers;
    if (first !== undefined && (consumer.exclusive || first.exclusive)) {
      throw new AmqpError('ACCESS_REFUSED', `${this.place} in exclusive use`);
    }
    consumers.add(consumer);
    for (const level of this.levels) consumer.join(level);
  }

  /** The consumer was cancelled or is gone. A queue that deletes itself does so with its last one. */
  remove(consumer: QueueConsumer): void {
    const wasActive = this.args.singleActiveConsumer && this.isActive(consumer);
    if (!this.consumers.delete(consumer)) return;
    this.touch();
    if (this.closed) return;
    if (this.autoDelete && this.consumers.size === 0) this.host.removeQueue(this);
    else if (wasActive) for (const level of this.levels) level.wake();
  }

  /** Whether the consumer gets messages at all: with `x-single-active-consumer` only the oldest one does. */
  isActive(consumer: QueueConsumer): boolean {
    if (!this.args.singleActiveConsumer) return true;
    const [first] = this.consumers;
    return first === consumer;
  }
}
